package topology

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Tracking changes what a stream remembers of its clients: the offsets of consumers, and the last ids of named publishers. No lock may be
// held. Errors are *refusal.Error unless the log fails.
type Tracking struct {
	Caller *Caller
	Stream *queue.Queue
}

func (t Tracking) logged() *queue.StreamState { return t.Stream.AsStream().State() }

// log appends a change to the stream's state, and applies it.
func (t Tracking) log(change *queue.StreamState) error {
	h, batch := t.Caller.Host, segment.Batch{Vital: true} // vital like any declaration
	h.AppendStream(&batch, t.Stream, change, h.of.cfg.Now())
	return h.of.cfg.Term.AppendIf(&batch, nil, func(segment.LSN) { h.ChangeStream(t.Stream, change) })
}

// Extend logs that the stream may have bundles and stored offsets from now on. Older versions refuse that record.
func (t Tracking) Extend() error {
	if t.logged().Extended {
		return nil
	}
	return t.log(&queue.StreamState{Extended: true})
}

// AdmitPublisher refuses a publisher's name that the stream does not know, if there is no room for it. Forgetting another publisher would
// store its resent messages twice. An application that makes a new name at each start must leave its host a tenth of the memory.
func (t Tracking) AdmitPublisher(reference string) error {
	h, known := t.Caller.Host, t.logged().Sequences.Len()
	if used, limit := h.Memory.Objects.Usage(); known >= queue.MaxPublishers || known >= state.FewPublishers && used >= limit-limit/10 {
		return refusal.AtLimit(refusal.Precondition, "stream '%s' has %d named publishers, and no room for another; "+
			"remove unused ones with 'millrace offset forget-publishers'", t.Stream.Name, known)
	}
	return h.Memory.CheckStoredOffset(t.Stream, reference)
}

// ForgetPublishers forgets all but the named publishers that have published last, and returns how many that were.
func (t Tracking) ForgetPublishers(keep int, dryRun bool) (int, error) {
	if err := t.check(access.Configure); err != nil {
		return 0, err
	}
	h, known := t.Caller.Host, t.logged().Sequences
	n := max(known.Len()-keep, 0)
	if n == 0 || dryRun {
		return n, nil
	}
	if err := t.log(&queue.StreamState{Sequences: known.Keeping(keep)}); err != nil {
		return 0, err
	}
	t.Caller.LogRemoval(state.RemovalNote{How: schema.ForgotPublishers, Name: t.Stream.Name, Count: n})
	return n, h.of.settle(true, h.of.cfg.Log().Last())
}

func (t Tracking) check(o access.Operation) error {
	return t.Caller.MayUse(o, access.Queue(t.Stream.Name))
}

// edit calls change with the state lock held, and returns when its changes are safe.
func (t Tracking) edit(change func(*queue.Stream) error) (err error) {
	h := t.Caller.Host
	h.LockQueues()
	if t.Stream.Deleted() {
		err = h.NoQueue(t.Stream.Name)
	} else {
		err = change(t.Stream.AsStream())
	}
	h.UnlockAndDispatch()
	if err != nil {
		return err
	}
	if err := h.of.cfg.AwaitJournal(); err != nil {
		return err
	}
	return h.of.settle(true, h.of.cfg.Log().Last())
}

// SetOffset creates or changes a consumer's position. It needs the read permission, with which a client could do the same.
func (t Tracking) SetOffset(p queue.Position, dryRun bool) error {
	if err := t.check(access.Read); err != nil {
		return err
	}
	known, longest := t.logged().Stored, math.MaxUint8+1
	if p.IsTag {
		known, longest = t.logged().Places, math.MaxUint8
	}
	if p.Name == "" || len(p.Name) > longest {
		return refusal.Errorf(refusal.Precondition, "the consumer's name needs 1 to %d bytes", longest)
	}
	detail := fmt.Sprintf("%q to %d", p.Name, p.Offset)
	if before, exists := known[p.Name]; exists {
		detail += fmt.Sprintf(", was %d", before)
	} else if err := t.Caller.Host.Memory.CheckStoredOffset(t.Stream, p.Name); err != nil {
		return err
	} else if !dryRun {
		if err := t.Extend(); err != nil {
			return err
		}
	}
	err := t.edit(func(stream *queue.Stream) error {
		switch {
		case p.Next() > stream.End():
			return refusal.Errorf(refusal.Precondition, "offset %d is beyond the end of stream '%s', whose next message gets offset %d",
				p.Offset, t.Stream.Name, stream.End())
		case stream.PositionInUse(p):
			return refusal.Errorf(refusal.Precondition, "consumer '%s' is subscribed, and would overwrite its offset; stop it first", p.Name)
		case !dryRun && !stream.SetPosition(p):
			return refusal.AtLimit(refusal.Precondition, "stream '%s' has the maximum of %d stored offsets; delete some first", t.Stream.Name, queue.MaxStoredOffsets)
		}
		return nil
	})
	if err == nil && !dryRun {
		t.Caller.LogRemoval(state.RemovalNote{How: schema.SetOffset, Name: t.Stream.Name, Count: 1, To: []string{detail}})
	}
	return err
}

// OffsetSelection selects positions of a stream.
type OffsetSelection struct {
	Name         string
	IsPrefix     bool
	Tags, Stored bool // the kinds
	Expired      bool // only positions whose next message retention has removed
}

func (s *OffsetSelection) matches(p queue.Position, first uint64) bool {
	return (p.Name == s.Name || s.IsPrefix && strings.HasPrefix(p.Name, s.Name)) && (p.IsTag && s.Tags || !p.IsTag && s.Stored) && (!s.Expired || p.Expired(first))
}

// DeletedOffsets has the deleted positions. It counts those that stay because their tags are subscribed, or the dry run did not show them.
type DeletedOffsets struct {
	Deleted        []queue.Position
	InUse, Skipped int
}

// DeleteOffsets deletes positions.
func (t Tracking) DeleteOffsets(s OffsetSelection, dryRun bool) (result DeletedOffsets, err error) {
	if err := t.check(access.Read); err != nil {
		return result, err
	}
	logged, bulk := t.logged(), t.Caller.BeginBulkDeletion(fmt.Sprintln("offsets", t.Stream.ID, s), dryRun)
	all := slices.DeleteFunc(logged.Positions(), func(p queue.Position) bool { return !s.matches(p, logged.Oldest()) || !bulk.Includes(p.Name) })
	matches := len(all)
	if err := t.edit(func(stream *queue.Stream) error {
		all = slices.DeleteFunc(all, stream.PositionInUse)
		for i := 0; i < len(all) && !dryRun; i++ {
			stream.DeletePosition(all[i])
		}
		return nil
	}); err != nil {
		return result, err
	}
	bulk.Finish()
	if len(all) > 0 && !dryRun {
		const named = 10 // an operator can set these again from the audit trail
		note := state.RemovalNote{How: schema.DeletedOffsets, Name: t.Stream.Name, Count: len(all)}
		for _, p := range all[:min(len(all), named)] {
			note.To = append(note.To, strconv.Quote(p.Name)+" was "+strconv.FormatUint(p.Offset, 10))
		}
		t.Caller.LogRemoval(note)
	}
	return DeletedOffsets{all, matches - len(all), bulk.Skipped}, nil
}
