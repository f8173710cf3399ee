package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
)

const extentName = "extent"

// extent says which records the log's files must cover. A log that has lost files at either end looks complete, and the index, which
// could tell, may be deleted at any time. So the extent has a file of its own, followed by a CRC-32. It is overwritten in place before the
// log retires anything. A missing or torn file proves nothing, and is written anew.
type extent struct {
	// ID and Copied are those of the member file, so the extent ends with the log that it describes.
	ID     memberID
	Copied uint64

	First   segment.LSN // the log begins here or earlier
	Reached segment.LSN // and ends here or later
}

func (f folder) loadExtent() (e extent) {
	data, _ := os.ReadFile(f.join(extentName))
	n, err := binary.Decode(data, binary.LittleEndian, &e)
	if err != nil || len(data) < n+crc32.Size || binary.LittleEndian.Uint32(data[n:]) != crc32.ChecksumIEEE(data[:n]) {
		return extent{}
	}
	return e
}

// saveExtent removes the file if it cannot be written: a full disk must not keep the log from retiring files.
func (f folder) saveExtent(e extent) error {
	file, err := os.OpenFile(f.join(extentName), os.O_WRONLY|os.O_CREATE, 0o640)
	if err == nil {
		data, _ := binary.Append(nil, binary.LittleEndian, e) // its size is fixed
		_, err = file.Write(binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
		err = errors.Join(err, f.sync(file), file.Close())
	}
	if err != nil {
		return errors.Join(os.RemoveAll(f.join(extentName)), groupdir.Sync(f.path))
	}
	return nil
}

// checkExtent implements wal.Member.Opened.
func (o *opening) checkExtent(first, last segment.LSN) error {
	r := o.replica
	r.mu.Lock()
	s := r.state
	r.mu.Unlock()
	e := r.node.folder.loadExtent()
	switch {
	case e.ID != s.ID || e.Copied != s.Copied:
	case first <= e.First && last >= e.Reached:
		o.extent = e
		return nil
	case s.Membership.Level >= group.LevelUpkeep: // before that, an earlier version may have retired the files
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
