package logscan

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Edit describes a message that a user has changed during a retry.
type Edit struct {
	Record   segment.LSN `json:"record"`
	Original segment.LSN `json:"original"`
	User     string      `json:"user,omitempty"` // empty if the reader may not see the editor
	Changed  string      `json:"changed"`
}

// notedEdit returns the edit that made a record, or nil. The audit trail's note is in the same batch, so unlike a list of publishers it
// survives every crash. Only the record's own dead letters can come between the two.
func (r *Reader) notedEdit(lsn segment.LSN) *Edit {
	cursor := r.Log.Cursor(lsn)
	defer cursor.Close()
	var original segment.LSN
	for next := lsn; cursor.Next() && cursor.LSN() == next; next++ {
		record := cursor.Record()
		if next == lsn {
			original = originalOf(record)
		}
		if original != 0 && originalOf(record) == original && (next == lsn || record.Flags()&segment.FlagMoved == 0) {
			continue
		}
		if original == 0 || record.Kind() != segment.KindTopology {
			break
		}
		note, _ := amqp.RawTable(record.Payload()).Decode() // a malformed one notes nothing
		e := &Edit{Record: lsn, Original: original}
		if e.Changed, _ = note["edited"].(string); e.Changed == "" || note["op"] != schema.NoteRemoval {
			break
		}
		if r.SeesAllPublishers() {
			e.User, _ = note["by"].(string)
		}
		return e
	}
	return nil
}
