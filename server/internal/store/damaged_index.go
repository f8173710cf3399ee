package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/index"
)

// MarkIndexDamaged makes the checkpointer rebuild the index if err says that it is damaged. If the broker stops before that is done, the
// next start does it. Only queues that need the damaged part wait meanwhile. No message is lost, for the log has everything.
func (d *Data) MarkIndexDamaged(err error) {
	if !errors.Is(err, index.ErrCorrupt) || d.indexDamaged.Swap(true) {
		return
	}
	d.cfg.Logger.Error("the index is damaged; it is rebuilt from its readable part and the log", "why", err)
	path := index.RebuildMarker(filepath.Join(d.cfg.Data, "index"))
	if err := os.WriteFile(path, []byte(err.Error()+"\n"), 0o640); err != nil {
		d.cfg.Logger.Error("the index could not be marked as damaged; if the broker stops before the rebuild ends, delete the index folder", "error", err)
	}
}

// SetAside renames the folder of an index that cannot be used. Nothing is deleted that the broker does not understand.
func SetAside(dir string, why error) error {
	what := "damaged"
	if errors.Is(why, index.ErrOutdated) {
		what = "outdated"
	}
	if err := os.Rename(dir, AsideName(dir, what)); err != nil {
		return fmt.Errorf("set the %s index aside: %w", what, err)
	}
	return nil
}

// AsideName returns the new name for a folder that is set aside now.
func AsideName(dir, what string) string {
	return fmt.Sprintf("%s.%s-%s", dir, what, time.Now().UTC().Format("20060102T150405.000"))
}
