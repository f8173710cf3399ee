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

// MarkIndexDamaged makes the checkpointer rebuild the index if err reports corruption. If the broker stops first, the next start rebuilds
// it. Meanwhile only the queues that need the damaged part wait. No message is lost, because the log has them all.
func (s *Store) MarkIndexDamaged(err error) {
	if !errors.Is(err, index.ErrCorrupt) || s.indexDamaged.Swap(true) {
		return
	}
	s.cfg.Logger.Error("the index is damaged; rebuilding it from its readable part and the log", "why", err)
	path := index.RebuildMarker(s.cfg.indexDir())
	if err := os.WriteFile(path, []byte(err.Error()+"\n"), 0o640); err != nil {
		s.cfg.Logger.Error("the index could not be marked as damaged; if the broker stops before the rebuild ends, delete the index folder", "error", err)
	}
}

// moveIndex implements Config.MoveIndexTo.
func (s *Store) moveIndex() error {
	if s.cfg.MoveIndexTo == "" {
		return nil
	}
	if err := os.Rename(s.cfg.indexDir(), s.cfg.MoveIndexTo); err != nil {
		return fmt.Errorf("set the index aside: %w", err)
	}
	s.Recovery.Rebuilt = true
	return s.removeRebuildMarker()
}

// discardDamagedIndex sets the index aside if the previous run marked it as damaged.
func (s *Store) discardDamagedIndex() error {
	why, err := os.ReadFile(index.RebuildMarker(s.cfg.indexDir()))
	if err != nil {
		return ignoreNotExist(err)
	}
	if string(why) == spillMarker {
		return s.undoSpills()
	}
	s.cfg.Logger.Warn("the index was marked as damaged; rebuilding it from the log", "why", strings.TrimSpace(string(why)))
	if err := ignoreNotExist(s.setIndexAside(index.ErrCorrupt)); err != nil {
		return err
	}
	return s.removeRebuildMarker()
}

// openIndex opens the index, or an empty one if it is unusable.
func (s *Store) openIndex() (err error) {
	if s.Index, err = index.Open(s.indexConfig()); errors.Is(err, index.ErrCorrupt) {
		return s.resetIndex(err)
	}
	return err
}

func (s *Store) indexConfig() index.Config {
	return index.Config{Dir: s.cfg.indexDir(), Logger: s.cfg.Logger, FS: s.cfg.IndexFS, Reserve: true, Small: s.cfg.Temporary}
}

// resetIndex sets the index aside and opens an empty one.
func (s *Store) resetIndex(why error) (err error) {
	s.cfg.Logger.Warn("the index is unusable; rebuilding it from the log", "why", why)
	if s.Index != nil {
		if err := s.Index.Close(); err != nil {
			s.cfg.Logger.Warn("index not closed cleanly", "error", err)
		}
		s.Index = nil
	}
	if err = s.setIndexAside(why); err == nil {
		s.Index, err = index.Open(s.indexConfig())
	}
	return err
}

// setIndexAside renames the folder of an unusable index. The broker never deletes data that it does not understand.
func (s *Store) setIndexAside(why error) error {
	reason := "damaged"
	if errors.Is(why, index.ErrOutdated) {
		reason = "outdated"
	}
	s.Recovery.Rebuilt = true
	if err := os.Rename(s.cfg.indexDir(), AsideName(s.cfg.indexDir(), reason)); err != nil {
		return fmt.Errorf("set the %s index aside: %w", reason, err)
	}
	return nil
}

// AsideName returns the name for a folder that is set aside now.
func AsideName(dir, reason string) string {
	return fmt.Sprintf("%s.%s-%s", dir, reason, time.Now().UTC().Format("20060102T150405.000"))
}

func (s *Store) removeRebuildMarker() error {
	return ignoreNotExist(os.Remove(index.RebuildMarker(s.cfg.indexDir())))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
