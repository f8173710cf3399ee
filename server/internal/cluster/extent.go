package cluster

import (
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/sys/crcfile"
	"github.com/millrace-mq/millrace/segment"
)

const extentName = "extent"

// extentLevel is the stored feature level from which on no version can have retired files without moving the extent.
const extentLevel = 6

// extent says which records the log's files must cover. A log that has lost files at either end looks complete, and the index, which
// could tell, may be deleted at any time. So the extent has a file of its own. It is overwritten in place before the
// log retires anything. A missing or torn file proves nothing, and is written anew.
type extent struct {
	// ID and Copied are those of the member file, so the extent ends with the log that it describes.
	ID     memberID
	Copied uint64

	First   segment.LSN // the log begins here or earlier
	Reached segment.LSN // and ends here or later
}

// loadExtent returns the extent of a member's log, or zero if the file has none. It is binding from extentLevel on.
func (f folder) loadExtent(s *memberState) (e extent, binding bool) {
	if e = crcfile.Read[extent](f.join(extentName)); e.ID != s.ID || e.Copied != s.Copied {
		return extent{}, false
	}
	return e, s.Membership.Level >= extentLevel
}

// saveExtent removes the file if it cannot be written: a full disk must not keep the log from retiring files.
func (f folder) saveExtent(e extent) error {
	file, err := crcfile.Open(f.join(extentName))
	if err == nil {
		err = errors.Join(crcfile.Write(file, e), f.sync(file), file.Close())
	}
	if err != nil {
		return errors.Join(os.RemoveAll(f.join(extentName)), f.syncFolders(f.path))
	}
	return nil
}

// checkExtent implements wal.Member.Opened.
func (o *opening) checkExtent(first, last segment.LSN) error {
	r := o.replica
	r.mu.Lock()
	s := r.state
	r.mu.Unlock()
	e, binding := r.node.folder.loadExtent(&s)
	switch {
	case e == extent{}:
	case first <= e.First && last >= e.Reached:
		o.extent = e
		return nil
	case binding:
		return fmt.Errorf("log files are missing: the log has records %d to %d, and had %d to at least %d: %w",
			first, last, e.First, max(e.First, e.Reached), segment.ErrCorrupt)
	}
	o.extent = extent{ID: s.ID, Copied: s.Copied, First: first}
	return r.node.folder.saveExtent(o.extent)
}

// moveExtent implements wal.Member.Retiring.
func (o *opening) moveExtent(first, reached segment.LSN) error {
	next := o.extent
	if next.First, next.Reached = max(next.First, first), max(next.Reached, reached); next == o.extent {
		return nil
	}
	if err := o.replica.node.folder.saveExtent(next); err != nil {
		return err
	}
	o.extent = next
	return nil
}
