package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/index"
)

// MarkIndexDamaged makes the checkpointer rebuild the index if err says that it is damaged. If the broker stops before that is done, the
// next start does it. Only queues that need the damaged part wait meanwhile. No message is lost, for the log has everything.
func (d *Store) MarkIndexDamaged(err error) {
	if !errors.Is(err, index.ErrCorrupt) || d.indexDamaged.Swap(true) {
		return
	}
	d.cfg.Logger.Error("the index is damaged; it is rebuilt from its readable part and the log", "why", err)
	path := index.RebuildMarker(d.cfg.indexDir())
	if err := os.WriteFile(path, []byte(err.Error()+"\n"), 0o640); err != nil {
		d.cfg.Logger.Error("the index could not be marked as damaged; if the broker stops before the rebuild ends, delete the index folder", "error", err)
	}
}

// moveIndex implements Config.MoveIndexTo.
func (d *Store) moveIndex() error {
	if d.cfg.MoveIndexTo == "" {
		return nil
	}
	if err := os.Rename(d.cfg.indexDir(), d.cfg.MoveIndexTo); err != nil {
		return fmt.Errorf("set the index aside: %w", err)
	}
	d.Recovery.Rebuilt = true
	return d.removeRebuildMarker()
}

// discardDamagedIndex sets the index aside if the previous run marked it as damaged.
func (d *Store) discardDamagedIndex() error {
	why, err := os.ReadFile(index.RebuildMarker(d.cfg.indexDir()))
	if err != nil {
		return ignoreNotExist(err)
	}
	d.cfg.Logger.Warn("the index was found to be damaged and is made anew from the log", "why", strings.TrimSpace(string(why)))
	if err := ignoreNotExist(d.setIndexAside(index.ErrCorrupt)); err != nil {
		return err
	}
	return d.removeRebuildMarker()
}

// openIndex opens the index, or an empty one if it is unusable.
func (d *Store) openIndex() (err error) {
	if d.Index, err = index.Open(d.indexConfig()); errors.Is(err, index.ErrCorrupt) {
		return d.resetIndex(err)
	}
	return err
}

func (d *Store) indexConfig() index.Config {
	return index.Config{Dir: d.cfg.indexDir(), Logger: d.cfg.Logger, FS: d.cfg.IndexFS, Reserve: true}
}

// resetIndex sets the index aside and opens an empty one.
func (d *Store) resetIndex(why error) (err error) {
	d.cfg.Logger.Warn("the index cannot be used and is made anew from the log", "why", why)
	if d.Index != nil {
		if err := d.Index.Close(); err != nil {
			d.cfg.Logger.Warn("index not closed cleanly", "error", err)
		}
		d.Index = nil
	}
	if err = d.setIndexAside(why); err == nil {
		d.Index, err = index.Open(d.indexConfig())
	}
	return err
}

// setIndexAside renames the folder of an unusable index. The broker never deletes data that it does not understand.
func (d *Store) setIndexAside(why error) error {
	reason := "damaged"
	if errors.Is(why, index.ErrOutdated) {
		reason = "outdated"
	}
	d.Recovery.Rebuilt = true
	if err := os.Rename(d.cfg.indexDir(), AsideName(d.cfg.indexDir(), reason)); err != nil {
		return fmt.Errorf("set the %s index aside: %w", reason, err)
	}
	return nil
}

// AsideName returns the name for a folder that is set aside now.
func AsideName(dir, reason string) string {
	return fmt.Sprintf("%s.%s-%s", dir, reason, time.Now().UTC().Format("20060102T150405.000"))
}

func (d *Store) removeRebuildMarker() error {
	return ignoreNotExist(os.Remove(index.RebuildMarker(d.cfg.indexDir())))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
