package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Pins returns what the log keeps before its complete history, as of the last record. It lacks the losses since the last snapshot.
func (t *Topology) Pins() pins.Set { return t.pins }

// applyFloor applies a history floor. lsn is 0 in a snapshot.
func (t *Topology) applyFloor(f *schema.Fields, lsn segment.LSN) error {
	if lsn == 0 {
		t.pins = pins.Set{}
	}
	t.settled = max(t.settled, segment.LSN(f.OptionalInt(schema.SettledFrom)))
	change, err := pins.Decode(schema.Optional[string](f, pins.Field))
	if change != nil {
		t.pins.Apply(change)
	}
	return err
}

// NameDeletedHosts learns the names of deleted virtual hosts from the pinned deletions of their queues. Call it before AddPinnedQueues.
// payloadOf returns a record's payload, or nil.
func (t *Topology) NameDeletedHosts(payloadOf func(segment.LSN) []byte) {
	tried := make(map[uint32]bool)
	for _, l := range slices.Backward(t.pins.Losses) { // only a host's last deletions have its name
		if _, known := t.hostNames[l.VHost]; known || l.Name == "" || tried[l.VHost] {
			continue
		}
		tried[l.VHost] = true
		field, _, _ := amqp.RawTable(payloadOf(l.Record)).Lookup("vhost_name") // a malformed record has none
		if name, _ := field.Longstr(); len(name) > 0 {
			t.hostNames[l.VHost] = string(name)
		}
	}
}

// AddPinnedQueues adds the deleted queues whose messages the log keeps. Call it after applying a snapshot ahead of a compacted file.
// payloadOf returns a record's payload, or nil.
func (t *Topology) AddPinnedQueues(payloadOf func(segment.LSN) []byte) {
	add := func(id segment.QueueID, vhost uint32, name string, deleted pins.Edge) {
		host, known := t.hostNames[vhost]
		if known && t.queues[id] == nil {
			t.addQueue(Queue{ID: id, VHost: vhost, Host: host, Name: name, Durable: true, Declared: Moment{LSN: segment.LSN(id)}})
		}
		if q := t.queues[id]; q != nil {
			q.Deleted = Moment{deleted.Record, time.UnixMilli(deleted.Time)}
		}
	}
	for _, q := range t.pins.Queues {
		if known := t.queues[q.ID]; known == nil || !known.Exists() {
			if q.Deleted.Record == 0 { // the broker had not noticed yet
				q.Deleted = pins.Edge{Record: t.snapshot, Time: t.at.Time.UnixMilli()}
			}
			add(q.ID, q.VHost, q.Name, q.Deleted)
		}
	}
	for _, l := range t.pins.Losses {
		if l.Name == pins.Unnamed && t.queues[l.Queue] == nil {
			field, _, _ := amqp.RawTable(payloadOf(l.Record)).Lookup("name") // a malformed record has none
			name, _ := field.Longstr()
			l.Name = cmp.Or(string(name), l.Name)
		}
		if l.Name != "" {
			add(l.Queue, l.VHost, l.Name, pins.Edge{Record: l.Record, Time: l.Time})
		}
	}
}

// ApplyPinned is Apply for a topology record that compaction has kept for the audit trail. The topology comes from a later snapshot,
// and the record must not change it.
func (t *Topology) ApplyPinned(r segment.Record, when time.Time) error {
	t.deleted, t.snapshotEnded, t.at = t.deleted[:0], false, Moment{r.LSN(), when}
	table, err := amqp.RawTable(r.Payload()).Decode()
	if err != nil {
		return fmt.Errorf("topology record: %w", err)
	}
	f := &schema.Fields{Table: table}
	switch f.Text("op") {
	case schema.PutVHost:
		t.hostNames[uint32(f.Int("vhost"))] = f.Text("name")
	case schema.RestoreQueue:
		return t.change(f, r.LSN())
	case schema.DeleteQueue:
		if q := t.queues[segment.QueueID(f.OptionalInt("id"))]; q != nil {
			q.Deleted, q.DeletedBy = t.at, schema.Optional[string](f, "by")
			t.deleted = append(t.deleted, q)
		}
	}
	return fieldError(f)
}
