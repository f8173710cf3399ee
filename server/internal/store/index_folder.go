package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// IndexFolder opens the index, and tracks whether its files can be trusted. If they cannot, a marker file tells the next start.
type IndexFolder struct {
	cfg   *Config
	state *state.State // holds the open index

	damaged  atomic.Bool // see MarkDamaged
	spilled  atomic.Bool // a replay has written to the index since the last checkpoint: see spill.go
	setAside bool        // this start has replaced the index by an empty one
}

func (f *IndexFolder) isDamaged() bool   { return f.damaged.Load() }
func (f *IndexFolder) markRepaired()     { f.damaged.Store(false) }
func (f *IndexFolder) isSpilled() bool   { return f.spilled.Load() }
func (f *IndexFolder) wasSetAside() bool { return f.setAside }

// MarkDamaged makes the checkpointer rebuild the index if err reports corruption. If the broker stops first, the next start rebuilds
// it. Meanwhile only the queues that need the damaged part wait. No message is lost, because the log has them all.
func (f *IndexFolder) MarkDamaged(err error) {
	if !errors.Is(err, index.ErrCorrupt) || f.damaged.Swap(true) {
		return
	}
	f.cfg.Logger.Error("the index is damaged; rebuilding it from its readable part and the log", "why", err)
	path := index.RebuildMarker(f.cfg.indexDir())
	if err := os.WriteFile(path, []byte(err.Error()+"\n"), 0o640); err != nil {
		f.cfg.Logger.Error("the index could not be marked as damaged; if the broker stops before the rebuild ends, delete the index folder", "error", err)
	}
}

// move implements Config.MoveIndexTo.
func (f *IndexFolder) move() error {
	if f.cfg.MoveIndexTo == "" {
		return nil
	}
	if err := os.Rename(f.cfg.indexDir(), f.cfg.MoveIndexTo); err != nil {
		return fmt.Errorf("set the index aside: %w", err)
	}
	f.setAside = true
	return f.removeRebuildMarker()
}

// discardDamaged sets the index aside if the previous run marked it as damaged.
func (f *IndexFolder) discardDamaged() error {
	why, err := os.ReadFile(index.RebuildMarker(f.cfg.indexDir()))
	if err != nil {
		return ignoreNotExist(err)
	}
	if string(why) == spillMarker {
		return f.undoSpills()
	}
	f.cfg.Logger.Warn("the index was marked as damaged; rebuilding it from the log", "why", strings.TrimSpace(string(why)))
	if err := ignoreNotExist(f.moveAside(index.ErrCorrupt)); err != nil {
		return err
	}
	return f.removeRebuildMarker()
}

// open opens the index, or an empty one if it is unusable.
func (f *IndexFolder) open() (err error) {
	if f.state.Index, err = index.Open(f.config()); errors.Is(err, index.ErrCorrupt) {
		return f.reset(err)
	}
	return err
}

func (f *IndexFolder) config() index.Config {
	return index.Config{Dir: f.cfg.indexDir(), Logger: f.cfg.Logger, FS: f.cfg.IndexFS, Reserve: true, Small: f.cfg.Temporary, Forgets: f.cfg.MaxHistoryTime > 0}
}

// reset sets the index aside and opens an empty one.
func (f *IndexFolder) reset(why error) (err error) {
	f.cfg.Logger.Warn("the index is unusable; rebuilding it from the log", "why", why)
	if f.state.Index != nil {
		if err := f.state.Index.Close(); err != nil {
			f.cfg.Logger.Warn("index not closed cleanly", "error", err)
		}
		f.state.Index = nil
	}
	if err = f.moveAside(why); err == nil {
		f.state.Index, err = index.Open(f.config())
	}
	return err
}

// moveAside renames the folder of an unusable index. The broker never deletes data that it does not understand.
func (f *IndexFolder) moveAside(why error) error {
	reason := "damaged"
	if errors.Is(why, index.ErrOutdated) {
		reason = "outdated"
	}
	f.setAside = true
	if err := os.Rename(f.cfg.indexDir(), AsideName(f.cfg.indexDir(), reason)); err != nil {
		return fmt.Errorf("set the %s index aside: %w", reason, err)
	}
	return nil
}

// AsideName returns the name for a folder that is set aside now.
func AsideName(dir, reason string) string {
	return fmt.Sprintf("%s.%s-%s", dir, reason, time.Now().UTC().Format("20060102T150405.000"))
}

func (f *IndexFolder) removeRebuildMarker() error {
	return ignoreNotExist(os.Remove(index.RebuildMarker(f.cfg.indexDir())))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// logFailure logs an index error at shutdown and returns nil: the log has everything, so the shutdown is still clean. An offline store
// returns the error, because it was opened to write the index.
func (f *IndexFolder) logFailure(what string, err error) error {
	if err == nil || f.cfg.Offline {
		return err
	}
	f.cfg.Logger.Warn(what, "error", err)
	return nil
}

// Reread retries failed index reads. Call it after each check for alarms and no more often, because a read from a failing disk is slow and
// holds the state lock. A damaged index must be rebuilt first.
func (f *IndexFolder) Reread() {
	if !f.state.Index.TakeReadFailed() {
		return
	}
	for _, h := range f.state.Hosts() {
		h.LockQueues()
		for _, q := range h.Queues.ByID {
			err := q.Err()
			if err == nil {
				continue
			}
			q.Reread()
			if q.Err() != nil {
				f.MarkDamaged(err)
			} else if !errors.Is(err, index.ErrCorrupt) {
				f.cfg.Logger.Warn("queue could not read its index", "queue", q.Name, "vhost", h.Name, "error", err)
			}
		}
		h.UnlockAndDispatch()
	}
}
