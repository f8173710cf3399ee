package broker_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// sendMixedBacklog fills several small files with live messages whose average size says little about any file.
func (c *client) sendMixedBacklog() {
	c.durable("backlog")
	for i := range 120 {
		body := make([]byte, 100+9900*(i/100))
		rand.Read(body)
		c.send("backlog", string(body))
	}
}

func TestCompactionLeavesLiveFilesOfMixedSizesAlone(t *testing.T) {
	t.Parallel()
	f := openWith(t, smallFiles)
	f.client().sendMixedBacklog()
	f.pass()
	want(t, "compactions", f.broker.CompactionStats().Runs, 0)
}

func TestOfflineCompactionEndsAndIsNotRepeated(t *testing.T) {
	t.Parallel()
	f := openWith(t, smallFiles)
	f.client().sendMixedBacklog()
	f.stop()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	first, err := broker.Compact(ctx, f.cfg)
	second, again := broker.Compact(ctx, f.cfg)
	if err := errors.Join(err, again); err != nil {
		t.Fatal(err)
	}
	// The second run may merge the last file with the segment that the first run began.
	if first.Survivors < 120 || first.Survivors > 150 || second.Survivors > 15 {
		t.Errorf("120 messages: %d records written, then %d", first.Survivors, second.Survivors)
	}
	f.start()
	want(t, "messages", f.client().ready("backlog"), 120)
}
