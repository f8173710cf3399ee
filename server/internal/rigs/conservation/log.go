package conservation

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// record is a copy of a log's record.
type record struct {
	segment.Record
	queues []segment.QueueID // of a publish
}

// logName names the log of a raft group. Broker 0 is the one under test, and its peers follow.
type logName struct{ broker, group int }

func openLog(dir string, group int) (*wal.Reader, error) {
	return wal.OpenReader(filepath.Join(groupdir.Path(dir, group), "log"))
}

// find returns the position of an LSN in a copied log, and whether the log has it.
func find(log []record, lsn segment.LSN) (at int, known bool) {
	return slices.BinarySearchFunc(log, lsn, func(c record, lsn segment.LSN) int { return cmp.Compare(c.LSN(), lsn) })
}

// is reports whether r is the same record. Compaction rewrites routes and an erasure rewrites messages, so the bytes may differ.
func (c record) is(r segment.Record) bool {
	return c.LSN() == r.LSN() && c.Time() == r.Time() && (c.Kind() == r.Kind() || c.IsRouted() && r.IsRouted())
}

// ReadLog copies the new records of a raft group from a data folder, in which a broker may be running. The folder may differ from call
// to call. Records that a new leader has replaced are replaced in the copy too.
func (l *Ledger) ReadLog(group int, dir string) error { return l.readLog(logName{group: group}, dir) }

func (l *Ledger) readLog(name logName, dir string) error {
	reader, err := openLog(dir, name.group)
	if err != nil {
		return err
	}
	defer reader.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	cursor := reader.Cursor(resumeAt(reader, l.logs[name]))
	defer cursor.Close()
	for cursor.Next() {
		r, log := cursor.Record(), l.logs[name]
		at, known := find(log, r.LSN())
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
		l.logs[name] = slices.Insert(log, at, c)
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

// readLogs reads all logs of the brokers, and returns how many records the ledger has then.
func (l *Ledger) readLogs(brokers []Broker) (records int, err error) {
	for i, b := range brokers {
		for group, dir := range b.Dirs {
			name := logName{i, group}
			if err := l.readLog(name, dir); err != nil {
				return 0, err
			}
			l.mu.Lock()
			records += len(l.logs[name])
			l.mu.Unlock()
		}
	}
	return records, nil
}

// eachMessage calls visit for the message of a publish record, or for each one of a bundle, until it fails.
func eachMessage(r record, visit func(*segment.Publish) error) (err error) {
	damage := new(message.Unbundler).Each(r.Record, func(one segment.Record) bool {
		var m segment.Publish
		if m, err = one.Publish(); err == nil {
			err = visit(&m)
		}
		return err == nil
	})
	return errors.Join(damage, err)
}
