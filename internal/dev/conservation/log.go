package conservation

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// record is a copy of a log's record.
type record struct {
	segment.Record
	queues []segment.QueueID // of a publish
}

// is reports whether r is the same record. Compaction rewrites routes, so the bytes may differ.
func (c record) is(r segment.Record) bool {
	return c.LSN() == r.LSN() && c.Time() == r.Time() && c.Kind() == r.Kind()
}

// ReadLog copies the new records of a raft group from a data folder, in which a broker may be running. The folder may differ from call
// to call. Records that a new leader has replaced are replaced in the copy too.
func (l *Ledger) ReadLog(group int, dir string) error {
	reader, err := wal.OpenReader(filepath.Join(groupdir.Path(dir, group), "log"))
	if err != nil {
		return err
	}
	defer reader.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	cursor := reader.Cursor(resumeAt(reader, l.logs[group]))
	defer cursor.Close()
	for cursor.Next() {
		r, log := cursor.Record(), l.logs[group]
		at, known := slices.BinarySearchFunc(log, r.LSN(), func(c record, lsn segment.LSN) int { return cmp.Compare(c.LSN(), lsn) })
		if known && log[at].is(r) {
			continue
		}
		c := record{Record: slices.Clone(r)}
		if r.Kind() == segment.KindPublish {
			if c.queues, err = cursor.Queues(nil); err != nil {
				return err
			}
		}
		if known {
			log = log[:at]
		}
		l.logs[group] = slices.Insert(log, at, c)
	}
	return cursor.Err()
}

// resumeAt returns the record after the copy's last one, or 0 if the log does not have that last one.
func resumeAt(reader *wal.Reader, log []record) segment.LSN {
	if len(log) == 0 {
		return 0
	}
	last := log[len(log)-1]
	cursor := reader.Cursor(last.LSN())
	defer cursor.Close()
	if cursor.Next() && last.is(cursor.Record()) {
		return last.LSN() + 1
	}
	return 0
}

// readLogs reads the log of each group, and returns how many records the ledger has then.
func (l *Ledger) readLogs(dirs []string) (records int, err error) {
	for group, dir := range dirs {
		if err := l.ReadLog(group, dir); err != nil {
			return 0, err
		}
		l.mu.Lock()
		records += len(l.logs[group])
		l.mu.Unlock()
	}
	return records, nil
}
