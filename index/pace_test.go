package index_test

import (
	"crypto/rand"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/dev/pacetest"
)

func TestCheckpointsAndTablesAreWrittenInSmallSteps(t *testing.T) {
	const objects, size = 64, 32 << 10
	cfg := index.Config{Dir: t.TempDir()}
	open := func() *index.Store {
		store, err := index.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return store
	}
	store := open()
	defer func() { store.Close() }()
	c := store.Checkpoint()
	for id := range uint64(objects) {
		value := make([]byte, size)
		rand.Read(value)
		c.PutObject(index.ObjectKey{Kind: 'x', ID: id}, value)
	}
	pacetest.WantSteps(t, cfg.Dir, 2*objects*size, func() { // once to Pebble's log, and once to a table
		if err := c.Commit(1); err != nil {
			t.Fatal(err)
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		store = open()
	})
}
