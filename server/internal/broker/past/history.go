package past

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// MaxMessages is how many messages one restore may have. It is one batch of the log, applied with the state lock held.
const MaxMessages = 20_000_000

var errStopped = errors.New("broker is shutting down")

// History is what the log has of a virtual host.
type History struct {
	Log  *wal.Log
	Host *state.Host
	Stop <-chan struct{} // ends a search
	// Meter limits the memory of a search; nil is no limit.
	Meter *Meter
	// Damaged, if set, is called when a search meets damaged records. If it returns an error, that replaces the refusal.
	Damaged func(error) error
	// Replicated says that other nodes have copies of the log, which they compact by themselves.
	Replicated bool
	// Schedules is required for a seek or a backfill.
	Schedules *Schedules

	pinned pins.Edge         // see of
	skims  func(*wal.Cursor) // see skimming; may be nil
}

// Complete returns the record from which on the log has all that was written, and when that was. It is not below floor. A restore
// passes the history floor, because other nodes may lack older records; a reader that changes nothing may pass 0.
func Complete(log *wal.Log, floor segment.LSN) (from segment.LSN, since time.Time) {
	from = max(log.First(), floor, log.TotalsFrom(0).LastCompacted+1) // compaction has left only what was needed
	for f := range log.SegmentsBackward(from) {
		if !f.Compacted() {
			return from, f.MinTime
		}
	}
	return from, since
}

// complete is Complete for a restore.
func (h History) complete() segment.LSN {
	from, _ := Complete(h.Log, h.Host.History().Floor)
	return cmp.Or(h.pinned.Record, from)
}

// Begin is the record that a client means by a place in the log; an age counts back from now. Records before needed are of no
// interest. If others are gone, it is refused with a text that begins with what. floor is as for Complete.
func Begin(log *wal.Log, floor segment.LSN, positions state.Positions, asked policy.StreamOffset, now time.Time, needed segment.LSN, what string) (segment.LSN, error) {
	complete, since := Complete(log, floor)
	from, at := complete, asked.Time
	var missing string
	switch asked.Kind {
	case policy.FromNumber:
		if from = positions.Record(asked.Number); from > log.Last()+1 {
			return 0, refusal.Errorf(refusal.Precondition, "%s is %d, but the log ends at record %d", what, asked.Number, positions.Of(log.Last()))
		}
		if from < complete {
			missing = fmt.Sprintf("records %d to %d", max(from, 1), complete-1)
			if now := positions.Of(segment.LSN(asked.Number)); positions.Of(from) != asked.Number && asked.Number <= uint64(log.Last()) {
				what += fmt.Sprintf(" is a number from before a restore (today's record %d is at %d)", asked.Number, now)
			}
		}
	case policy.FromAge:
		at = now.Add(-asked.Age)
		fallthrough
	case policy.FromTime:
		if from = log.Find(at); from < complete || at.Before(since) {
			missing = fmt.Sprintf("records from %s to %d", timeText(at), complete-1)
		}
	}
	if missing != "" && complete > needed {
		return 0, refusal.Errorf(refusal.Precondition, "%s: %s are no longer in the log. %s; use 'first' to start there", what, missing, reach(log, floor))
	}
	return max(from, needed), nil
}

// reach tells people how far back the history goes.
func reach(log *wal.Log, floor segment.LSN) string {
	complete, since := Complete(log, floor)
	return fmt.Sprintf("The complete history starts at record %d (%s)", complete, timeText(since))
}

func (h History) reach() string { return reach(h.Log, h.Host.History().Floor) }

// undoReach is reach for an undo.
func (h History) undoReach() string {
	undo := h.Host.History().Pins.Undo
	if !undo.Covers(h.complete() - 1) {
		return h.reach()
	}
	return fmt.Sprintf("%s; purges, discards and deletions are kept since %s", h.reach(), timeText(time.UnixMilli(undo.Time)))
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// walk calls visit with the records of a range that the log has of the host, and with topology snapshots. queues are those of a publish.
// It leaves out the records of an earlier host with the same id.
func (h History) walk(from, to segment.LSN, visit func(r segment.Record, queues []segment.QueueID) error) error {
	absent, err := h.lastAbsence(from + 1)
	if err != nil {
		return err
	}
	from = max(from, absent)
	cursor := h.Log.Cursor(from)
	defer cursor.Close()
	if h.skims != nil {
		h.skims(cursor)
	}
	var queues []segment.QueueID
	one := func(r segment.Record) (err error) {
		if r.VHost() != h.Host.ID && r.Kind() != segment.KindTopologySnapshot {
			return nil
		}
		if queues = queues[:0]; r.IsRouted() {
			if queues, err = cursor.Queues(queues); err != nil {
				return err
			}
			segment.Received(queues)
		}
		return visit(r, queues)
	}
	for cursor.LSN() < to && cursor.Next() && cursor.LSN() <= to {
		select {
		case <-h.Stop:
			return errStopped
		default:
		}
		if err := cursor.Use(one); err != nil {
			return err
		}
	}
	if n := cursor.Skipped(); n > 0 {
		if h.Damaged != nil {
			if err := h.Damaged(fmt.Errorf("%d of the records %d to %d: %w", n, from, to, segment.ErrCorrupt)); err != nil {
				return err
			}
		}
		return refusal.Errorf(refusal.Precondition, "%d of the records %d to %d are damaged; see 'millrace log verify'", n, from, to)
	}
	return cursor.Err()
}

// messages is walk for publishes.
func (h History) messages(from, to segment.LSN, visit func(*published) error) error {
	return messagesOrErased(h, from, to, func(p *published) error {
		if p.erased {
			return nil
		}
		return visit(p)
	})
}

// messagesOrErased also visits erased messages, so that an undo need not report them as missing.
func messagesOrErased(h History, from, to segment.LSN, visit func(*published) error) error {
	var p published
	return h.walk(from, to, func(r segment.Record, queues []segment.QueueID) error {
		if r.Kind() == segment.KindErased {
			p = published{Restored: segment.Restored{LSN: r.LSN()}, queues: queues, erased: true}
			return visit(&p)
		}
		if r.Kind() != segment.KindPublish {
			return nil
		}
		m, err := message.AsRouted(r)
		if err != nil {
			return fmt.Errorf("record %d: %w", r.LSN(), err)
		}
		queued := state.QueueMessage(&m, m.Size(), false)
		p = published{message: m, queues: queues, unroutable: r.Flags()&segment.FlagUnroutable != 0, Restored: segment.Restored{
			LSN: r.LSN(), Size: queued.Size, Time: queued.Time, Expiration: queued.Expiration, Due: queued.Due, Transient: queued.Transient,
			Priority: queued.Priority, Prioritized: queued.Prioritized, Bundle: r.IsBundle(), More: bundle.More(r),
		}}
		parts, _ := r.Publish() // AsRouted has checked it
		p.overhead = state.Overhead(&parts)
		return visit(&p)
	})
}

// published is a message of the log, borrowed for a visit.
type published struct {
	segment.Restored
	message    message.Message
	queues     []segment.QueueID
	unroutable bool
	overhead   uint32
	erased     bool // then it has only its record number and its queues
}

func (p *published) addTo(found *state.Messages) error {
	if found.Records == MaxMessages {
		return refusal.Errorf(refusal.Precondition, "cannot restore more than %d messages at once; start at a later point, or use 'millrace replay'", MaxMessages)
	}
	found.Add(p.Restored)
	return nil
}

// changes calls visit with the host's changes of the topology in a record, be it a topology snapshot. It decodes only those that contain
// one of some texts.
func (h History) changes(r segment.Record, visit func(*state.Change), texts ...string) error {
	one := func(entry []byte) error {
		if !slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(entry, []byte(text)) }) {
			return nil
		}
		t, op, err := state.DecodeRecord(entry)
		if err != nil || op == schema.NoteUsed || schema.Operations[op].Scope == schema.Log || schema.Operations[op].Scope == schema.Broker {
			return err
		}
		c, err := state.DecodeChange(t)
		if err == nil && c.VHost == h.Host.ID {
			if c.Op == schema.DeclareQueue && c.Queue.ID == 0 {
				c.Queue.ID = segment.QueueID(r.LSN())
			}
			visit(&c)
		}
		return err
	}
	switch r.Kind() {
	case segment.KindTopology:
		return one(r.Payload())
	case segment.KindTopologySnapshot:
		return state.EachChange(r.Payload(), one)
	}
	return nil
}
