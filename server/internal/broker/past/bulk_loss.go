package past

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The kinds of a [BulkLoss].
const (
	HostDeletion     Kind = "delete-vhost"
	SessionDeletion  Kind = "delete-sessions"
	RetainedDeletion Kind = "delete-retained"
	PlanDeletion     Kind = "delete-objects" // of several queues, exchanges or bindings by one plan
)

// BulkLoss is one command that has deleted a virtual host, MQTT sessions, retained messages or several objects. Its last record stands for it.
type BulkLoss struct {
	Kind    Kind
	Records segment.Range
	Time    int64 // in ms
	// Deletions are those of a [PlanDeletion], in log order. The last may follow Records.
	Deletions []PlanRecord
}

// BulkLossAt returns the deletion of MQTT sessions or retained messages that a record stands for, or nil.
func BulkLossAt(h History, record segment.LSN) (found *BulkLoss, err error) {
	if !h.Log.HasAny(segment.Range{From: record, To: record}) {
		return nil, nil
	}
	err = h.walk(record, record, func(r segment.Record, _ []segment.QueueID) error {
		return h.changes(r, func(c *state.Change) {
			switch {
			case c.Note == nil:
			case c.Note.How == schema.DeletedSessions && c.Note.First != 0:
				found = &BulkLoss{Kind: SessionDeletion, Records: segment.Range{From: c.Note.First, To: record}, Time: r.Time()}
			case c.Note.How == schema.DeletedRetained && c.Removal != nil:
				found = &BulkLoss{Kind: RetainedDeletion, Records: segment.Range{From: record, To: record}, Time: r.Time()}
			}
		}, schema.NoteRemoval)
	})
	return found, err
}

// Parts returns the losses that make up l: deletions of queues, and purges of hidden queues. The purge of a delayed exchange's queue
// has that exchange in Exchanges; that of the retained messages has none.
func (l *BulkLoss) Parts(h History) (parts []*Loss, err error) {
	last := l.Records.To
	if n := len(l.Deletions); n > 0 {
		last = l.Deletions[n-1].LSN
	}
	err = h.skimming(0).walk(max(l.Records.From, h.Log.First()), last, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() != segment.KindTopology {
			return nil
		}
		return h.changes(r, func(change *state.Change) {
			c := newChronicle(change.Queue.Name)
			switch ofSession := change.Op == schema.DeleteQueue && schema.IsMQTTQueue(change.Queue.Name); {
			case l.Kind == PlanDeletion && (!l.hasDeletion(r.LSN()) || change.Op != schema.DeleteQueue):
			case change.Removal == nil || change.Routine && l.Kind != PlanDeletion || l.Kind == SessionDeletion && !ofSession:
			case change.Op == schema.DeleteQueue:
				c.applyToQueue(change, r)
				if c.losses[0].removal != nil {
					parts = append(parts, c.losses[0])
				}
			case change.Exchange.Name != "" || change.Note != nil && change.Note.How == schema.DeletedRetained:
				purge := c.add(Purge, r)
				if purge.Queue.ID, purge.removal = change.Queue.ID, change.Removal; change.Exchange.Name != "" {
					purge.Exchanges = append(purge.Exchanges, change.Exchange)
				}
				parts = append(parts, purge)
			}
		}, schema.DeleteQueue, schema.PurgeQueue, schema.NoteRemoval)
	})
	return parts, err
}

// LostHost is the deletion of a virtual host, as one group has logged it.
type LostHost struct {
	BulkLoss
	*state.HostDeletion
}

// maxLostHosts limits how many deleted hosts of one name a search keeps. Test suites may delete thousands a day.
const maxLostHosts = 16

// LostHosts returns the wanted deletions of the virtual hosts with the name of h.Host, newest first. Of each host it returns only the last.
func LostHosts(h History, wanted func(*LostHost) bool) (all []*LostHost, err error) {
	undo, complete := h.Host.History().Pins.Undo, h.complete()
	err = eachRecord(h, 0, func(r segment.Record) error {
		kept := r.LSN() >= complete || undo.Covers(r.LSN()) // other nodes have dropped the rest
		if r.Kind() != segment.KindTopology || !kept || !bytes.Contains(r.Payload(), []byte(schema.DeleteVHost)) {
			return nil
		}
		d, err := state.DecodeHostDeletion(r.Payload(), h.Host.Name)
		if d == nil {
			return err
		}
		all = slices.DeleteFunc(all, func(earlier *LostHost) bool { return earlier.VHost.ID == d.VHost.ID })
		l := &LostHost{BulkLoss{Kind: HostDeletion, Records: segment.Range{From: cmp.Or(d.First, r.LSN()), To: r.LSN()}, Time: r.Time()}, d}
		if wanted(l) {
			all = slices.Insert(all[:min(len(all), maxLostHosts-1)], 0, l)
		}
		return nil
	})
	if err == nil && len(all) == 0 {
		err = refusal.Errorf(refusal.NotFound, "the log has no deletion of virtual host '%s' that is left to undo. %s", h.Host.Name, h.undoReach())
	}
	return all, err
}

// eachRecord visits the records that an undo may rely on, from a record on. Unlike walk it includes those of the directory.
func eachRecord(h History, from segment.LSN, visit func(segment.Record) error) error {
	cursor := h.Log.Cursor(max(from, h.undoStarts(nil)[0]))
	defer cursor.Close()
	h.skimming(0).skims(cursor)
	for last := h.Log.Last(); cursor.LSN() < last && cursor.Next(); {
		select {
		case <-h.Stop:
			return errStopped
		default:
		}
		if err := cursor.Use(visit); err != nil {
			return fmt.Errorf("record %d: %w", cursor.LSN(), err)
		}
	}
	return cursor.Err()
}
