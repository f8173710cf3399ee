package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// republishing is the state of a connection with which an operator sends past messages again. The connection's reader owns it.
//
// The audit trail gets one note before the first message, which survives a crash, and one with the count. A note in each batch would flood
// the trail, because a replay at its original pace has a batch for each message.
type republishing struct {
	note       state.RemovalNote // counts the messages that have arrived since the last note
	staged     int               // messages of the connection's batch that have a queue
	duplicates int
	bundle     message.Unbundler // for the originals
}

// BeginReplay makes the connection's publishes a replay. source names the queues that the messages come from. Only the connection's reader
// may call it.
func (c *Connection) BeginReplay(source string) {
	if c.replay == nil {
		c.replay = &republishing{note: state.RemovalNote{How: schema.Replayed, Name: fmt.Sprintf("%.255s", source)}}
	}
}

// PublishReplayed publishes a message of a replay: as its publisher did, or to an address if to is not nil. A full queue refuses it for all
// queues, and makes no dead letter of it. All later messages are refused too, so the confirms say exactly where to resume. Errors are
// *refusal.Error.
func (s *Session) PublishReplayed(p *message.Message, to *Transfer, original amqp.ReplayedRecord) (routed bool, err error) {
	c := s.connection
	if !s.Confirms.isEnabled() {
		return false, refusal.Errorf(refusal.Precondition, "a replay needs publisher confirms")
	}
	if s.declinesNext() {
		return true, nil
	}
	s.AllOrNone = true
	p.Link = c.verifiedLink(p, original)
	if to == nil {
		routed, err = s.Publish(p)
	} else {
		routed, err = s.PublishMoved(p, *to)
	}
	if err == nil && routed && !s.Confirms.Refused() {
		c.replay.staged++
		c.noteReplayBegun()
	}
	return routed, err
}

// ReplayedDuplicates returns how many messages of a replay were dropped as duplicates, for all their queues or for some. It completes the
// audit entry. The connection's batch must be empty.
func (c *Connection) ReplayedDuplicates() int {
	if c.replay == nil {
		return 0
	}
	c.EndReplay()
	return c.replay.duplicates
}

// noteReplayBegun starts the audit entry of a replay, unless it has one. No lock may be held.
func (c *Connection) noteReplayBegun() {
	if r := c.replay; r != nil && !r.note.Resumes {
		c.LogRemoval(r.note)
		r.note.Resumes = true
	}
}

// EndReplay adds the messages that have arrived to the audit entry of a replay, if there is one. Close does so too. No lock may be held.
func (c *Connection) EndReplay() {
	if r := c.replay; r != nil && r.note.Count > 0 {
		c.LogRemoval(r.note)
		r.note.Count = 0
	}
}

// count adds a committed batch to the totals and the audit entry. messages is the number of its routed messages.
func (r *republishing) count(batch *state.Batch, messages int) {
	dropped := min(batch.Duplicates(), messages)
	r.duplicates += dropped
	r.note.Count += messages - dropped
	r.note.To = appendNotedQueues(r.note.To, batch)
}

// EachReplayed calls visit with each message of the virtual host that was replayed in some records, its link and its queues. They are valid
// during the call. It returns wal.ErrGone if the log lacks one of the records.
func (vh *VHost) EachReplayed(ctx context.Context, within segment.Range, visit func(*message.Message, segment.Link, []segment.QueueID)) error {
	cursor := vh.broker.log.Cursor(within.From)
	defer cursor.Close()
	var queues []segment.QueueID
	one := func(record segment.Record) error {
		if record.Kind() != segment.KindPublish || record.VHost() != vh.ID {
			return nil
		}
		stored, _ := record.Publish() // a malformed one has no link
		link, _ := stored.Link()
		if link.Kind != segment.LinkReplay {
			return nil
		}
		m, err := message.Stored(record)
		if err == nil {
			queues, err = cursor.Queues(queues[:0])
		}
		if err == nil {
			visit(&m, link, queues)
		}
		return err
	}
	for next := within.From; next <= within.To; next++ {
		if !cursor.Next() || cursor.LSN() != next {
			return cmp.Or(cursor.Err(), wal.ErrGone)
		}
		if err := cmp.Or(context.Cause(ctx), cursor.Use(one)); err != nil {
			return err
		}
	}
	return nil
}

// appendNotedQueues adds the queues of a batch to those that an audit entry names.
func appendNotedQueues(names []string, batch *state.Batch) []string {
	for q := range batch.Queues {
		if len(names) < maxNotedQueues && !slices.Contains(names, q.Name) {
			names = append(names, q.Name)
		}
	}
	return names
}
