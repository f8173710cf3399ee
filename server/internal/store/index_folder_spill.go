package store

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/groupdir"
)

func (c *Config) beforeSpillDir() string { return filepath.Join(c.indexDir(), beforeSpill) }

// markSpilled saves the last checkpoint, and then makes the marker durable.
func (f *IndexFolder) markSpilled() error {
	if !f.spilled.Load() {
		if err := os.RemoveAll(f.cfg.beforeSpillDir()); err != nil {
			return err
		}
		if f.state.Index.Mark() > 0 {
			if _, err := f.state.Index.CopyTo(f.cfg.beforeSpillDir()); err != nil {
				return err
			}
		}
		if err := os.WriteFile(index.RebuildMarker(f.cfg.indexDir()), []byte(spillMarker), 0o640); err != nil {
			return errors.Join(err, f.removeRebuildMarker())
		}
		f.spilled.Store(true)
	}
	return groupdir.Sync(f.cfg.Data)
}

// unmarkSpilled is called after each checkpoint, before the log loses records that the saved checkpoint would need.
func (f *IndexFolder) unmarkSpilled() error {
	if !f.spilled.Load() {
		return nil
	}
	if !f.damaged.Load() { // otherwise the marker is that of the damage
		if err := cmp.Or(f.removeRebuildMarker(), groupdir.Sync(f.cfg.Data)); err != nil {
			return err
		}
	}
	f.spilled.Store(false)
	return os.RemoveAll(f.cfg.beforeSpillDir())
}

// undoSpills replaces the index by its saved checkpoint, or by none. If it is interrupted, the next start rebuilds the index.
func (f *IndexFolder) undoSpills() error {
	f.cfg.Logger.Info("the last replay of the log was not stored; it begins again")
	dir, spilled := f.cfg.indexDir(), f.cfg.indexDir()+".unfinished"
	if err := os.RemoveAll(spilled); err != nil {
		return err
	}
	for _, move := range [][2]string{{dir, spilled}, {filepath.Join(spilled, beforeSpill), dir}} {
		if err := ignoreNotExist(os.Rename(move[0], move[1])); err != nil {
			return err
		}
	}
	if err := cmp.Or(groupdir.Sync(f.cfg.Data), os.RemoveAll(spilled)); err != nil {
		return err
	}
	return f.removeRebuildMarker()
}
