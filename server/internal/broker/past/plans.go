package past

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// PlanRecord is a record of an applied plan that an undo takes.
type PlanRecord struct {
	LSN  segment.LSN
	Op   string
	Name string // of the queue, the exchange or the virtual host, if the record has one
}

// RecordsOfPlan returns the records within a range that have a plan's number and can be undone.
func RecordsOfPlan(log *wal.Log, plan int64, within segment.Range) (all []PlanRecord, err error) {
	cursor := log.Cursor(max(within.From, log.First()))
	defer cursor.Close()
	for err == nil && cursor.LSN() < within.To && cursor.Next() {
		err = cursor.Use(func(r segment.Record) error {
			if r.Kind() != segment.KindTopology || !bytes.Contains(r.Payload(), []byte(schema.Plan)) {
				return nil
			}
			t, op, err := state.DecodeRecord(r.Payload())
			if f := (&schema.Fields{Table: t}); err == nil && f.OptionalInt(schema.Plan) == plan && f.Undoable() {
				all = append(all, PlanRecord{r.LSN(), op, schema.Optional[string](f, "name")})
			}
			return err
		})
	}
	return all, cmp.Or(err, cursor.Err())
}

// PlanLossAt returns the deletions in the host by the plan whose note is in a record, or nil.
func PlanLossAt(h History, record segment.LSN) (*BulkLoss, error) {
	if !h.Log.HasAny(segment.Range{From: record, To: record}) {
		return nil, nil
	}
	l, f := &BulkLoss{Kind: PlanDeletion}, new(schema.Fields)
	view := h.Log.NewView()
	err := view.Read(record, func(r segment.Record) (err error) {
		if l.Time = r.Time(); r.Kind() == segment.KindTopology {
			f.Table, _, err = state.DecodeRecord(bytes.Clone(r.Payload()))
		}
		return err
	})
	view.Release()
	if err != nil || f.Table["op"] != schema.NotePlan {
		return nil, err
	}
	note, plan, last := f.PlanNote(), f.OptionalInt(schema.Plan), record
	if l.Records = (segment.Range{From: segment.LSN(note.First), To: record}); note.VHost != h.Host.Name {
		return nil, nil
	} else if note.Pending != nil {
		last = h.Log.Last()
	}
	err = h.skimming(0).walk(max(l.Records.From, h.Log.First()), last, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() != segment.KindTopology {
			return nil
		}
		return h.changes(r, func(c *state.Change) {
			i := slices.Index(note.Pending, c.Queue.Name)
			if c.Op == schema.DeleteQueue && i >= 0 && segment.LSN(c.Queue.ID) < record {
				note.Pending = slices.Delete(note.Pending, i, i+1)
			} else if c.By.Plan != plan || c.Op != schema.DeleteQueue && c.Op != schema.DeleteExchange && c.Op != schema.Unbind {
				return
			}
			l.Deletions = append(l.Deletions, PlanRecord{r.LSN(), c.Op, cmp.Or(c.Queue.Name, c.Exchange.Name, c.Binding.Source)})
		}, schema.DeleteQueue, schema.DeleteExchange, schema.Unbind)
	})
	if l.Deletions == nil {
		return nil, err
	}
	return l, err
}

// hasDeletion reports whether a record is among l.Deletions.
func (l *BulkLoss) hasDeletion(record segment.LSN) bool {
	_, found := slices.BinarySearchFunc(l.Deletions, record, func(d PlanRecord, lsn segment.LSN) int { return cmp.Compare(d.LSN, lsn) })
	return found
}
