package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// The index has no messages, but it has the topology and the names of streams' clients. Pebble keeps replaced values in its files for as
// long as it likes. With a bound on the history, each round therefore has them rewritten, unless the log has not grown.

// forgetting is the checkpointer's state for that.
type forgetting struct {
	wanted  atomic.Bool
	doneTo  atomic.Uint64 // the mark of the checkpoint after which it last succeeded
	failing bool          // owned by Run
}

// forgetTimeout bounds how long checkpoints wait for the rewrite. Pebble then finishes its present step in the background.
const forgetTimeout = 10 * time.Second

// wantForgetting asks for a checkpoint after which the index has no ended names.
func (c *Checkpointer) wantForgetting() {
	if uint64(c.store.Log.Last()) != c.forgetting.doneTo.Load() {
		c.forgetting.wanted.Store(true)
		c.Notice()
	}
}

// forget follows a checkpoint, so no rebuild still reads a folder that was set aside.
func (c *Checkpointer) forget() {
	s, f := c.store, &c.forgetting
	ctx, cancel := chans.Until(context.Background(), s.cfg.Stop)
	defer cancel()
	defer time.AfterFunc(forgetTimeout, cancel).Stop()
	err := errors.Join(s.Index.Forget(ctx), removeAside(s.cfg.indexDir()))
	if err == nil {
		f.doneTo.Store(c.last.Load())
	} else if !f.failing && !s.cfg.stopping() {
		s.cfg.Logger.Warn("ended names stay in this node's index for longer than --max-history-time; their removal will be retried", "error", err)
	}
	f.failing = err != nil
}

// removeAside removes the folders that [AsideName] has named after one.
func removeAside(dir string) error {
	entries, err := os.ReadDir(filepath.Dir(dir))
	for _, entry := range entries {
		for _, reason := range []string{"damaged", "outdated", "before"} {
			if entry.IsDir() && strings.HasPrefix(entry.Name(), filepath.Base(dir)+"."+reason+"-") {
				err = errors.Join(err, os.RemoveAll(filepath.Join(filepath.Dir(dir), entry.Name())))
			}
		}
	}
	return err
}
