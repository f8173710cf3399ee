package conservation

import (
	"fmt"
	"maps"

	"github.com/millrace-mq/millrace/segment"
)

// Backup is what the clients had done when a backup began. The backup must have all of it.
type Backup struct {
	confirmed   int
	republished map[string]int
}

// Backup marks the beginning of a backup.
func (l *Ledger) Backup() Backup {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Backup{len(l.confirmed), maps.Clone(l.republished)}
}

// Restore records that the broker under test returns to a backup, which has been restored to dir. The ledger must have read the old
// logs to their ends. The messages that were confirmed since the backup began may now be missing, but those that the restored logs have
// are checked like any other. No earlier restore may have gone back beyond this backup.
func (l *Ledger) Restore(b Backup, dir string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults++
	l.republished = maps.Clone(b.republished)
	for message, c := range l.confirmed {
		c.afterBackup = c.afterBackup || c.order >= b.confirmed
		l.confirmed[message] = c
	}
	for name, log := range l.logs {
		if name.broker > 0 {
			continue
		}
		kept, err := sharedPrefix(log, dir, name.group)
		if err != nil {
			return fmt.Errorf("the restored log of group %d: %w", name.group, err)
		}
		for _, r := range log[kept:] {
			if r.Kind() != segment.KindPublish {
				continue
			}
			err := eachMessage(r, func(m *segment.Publish) error {
				l.discarded[l.nameOf(m.Body)]++
				return nil
			})
			if err != nil {
				return fmt.Errorf("record %d: %w", r.LSN(), err)
			}
		}
		l.logs[name] = log[:kept]
	}
	return nil
}

// sharedPrefix returns the length of a copied log up to the last record that a data folder has too.
func sharedPrefix(log []record, dir string, group int) (length int, err error) {
	reader, err := openLog(dir, group)
	if err != nil {
		return 0, err
	}
	defer reader.Close()
	cursor := reader.Cursor(0)
	defer cursor.Close()
	for cursor.Next() {
		if at, known := find(log, cursor.Record().LSN()); known && log[at].is(cursor.Record()) {
			length = at + 1
		}
	}
	return length, cursor.Err()
}
