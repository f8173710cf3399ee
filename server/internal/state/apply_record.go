package state

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Apply makes what a record says, in a recovery or as a follower: what the state is past already changes nothing. queues
// are those of a publish. Topology snapshots are for [State.ApplyEntry]; of the kinds that are history it does nothing.
func (s *State) Apply(r segment.Record, queues []segment.QueueID) error {
	switch r.Kind() {
	case segment.KindTopology:
		if err := s.ApplyEntry(r.Payload(), r.LSN(), r.Time()); !unneeded(err) {
			return err
		}
	case segment.KindPublish:
		return s.applyPublish(r, queues)
	case segment.KindSettle:
		return s.applySettle(r)
	case segment.KindRestore:
		return s.applyRestore(r)
	case segment.KindHorizon:
		return s.applyHorizon(r)
	}
	return nil
}

// ApplyEntry makes a change of the topology or of access, at the time of its record.
func (s *State) ApplyEntry(payload []byte, lsn segment.LSN, at int64) error {
	s.Entries++
	t, op, err := s.records.decode(payload)
	if err != nil {
		return err
	}
	if access.Owns(op) {
		return s.replayAccess(t)
	}
	c, err := DecodeChange(t)
	if err != nil {
		return err
	}
	h := s.host(c.VHost)
	if h == nil && c.Op == NoteStream {
		return nil // it was written while the host was being deleted
	}
	if h == nil {
		return fmt.Errorf("%s in virtual host %d, which does not exist", c.Op, c.VHost)
	}
	return h.Apply(&c, lsn, at)
}

func (s *State) applyPublish(r segment.Record, queues []segment.QueueID) error {
	p, err := r.Publish()
	if err != nil {
		return err
	}
	h := s.host(r.VHost())
	if h == nil {
		s.countHomeless(queues)
		return nil
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return err
	}
	m := queue.Message{
		LSN: r.LSN(), Size: uint32(len(p.Body)),
		Transient: r.Flags()&segment.FlagTransient != 0 || header.DeliveryMode != amqp.Persistent,
		Priority:  header.Priority, Prioritized: header.Has(amqp.PropertyPriority),
		Time: r.Time(), Expiration: message.ExpirationOf(&header),
	}
	for _, id := range queues {
		if q := h.Queues.ByID[id]; q != nil {
			if q.Rules().Holds == queue.ForLater {
				m.Delay = message.DelayOf(&header)
			}
			q.Push(m)
		} else if !s.wasDeleted(id) {
			s.WithoutQueue++
		}
	}
	return nil
}

// wasDeleted reports whether a queue that is not there was deleted, as far as the replay has come.
func (s *State) wasDeleted(id segment.QueueID) bool {
	_, deleted := s.Deleted[id]
	return deleted || segment.LSN(id) < s.SnapshotLSN
}

// countHomeless counts a message of queues that are not there, unless they were deleted.
func (s *State) countHomeless(queues []segment.QueueID) {
	for _, id := range queues {
		if !s.wasDeleted(id) {
			s.WithoutQueue++
		}
	}
}

func (s *State) applySettle(r segment.Record) error {
	settled, err := r.Settle()
	if err != nil {
		return err
	}
	h := s.host(r.VHost())
	if h == nil || h.Queues.ByID[settled.Queue] == nil {
		return nil
	}
	if settled.Reason == segment.SettleReturn {
		return nil // how often is not counted again: the view may hold it already
	}
	q := h.Queues.ByID[settled.Queue]
	for span := range settled.Ranges() {
		q.Settled(span.From, span.To)
	}
	return nil
}

func (s *State) applyHorizon(r segment.Record) error {
	horizon, err := r.Horizon()
	if err != nil {
		return err
	}
	if h := s.host(r.VHost()); h != nil && h.Queues.ByID[horizon.Queue] != nil {
		h.Queues.ByID[horizon.Queue].ReplayHorizon(horizon.LSN)
	}
	return nil
}

// unneeded reports whether a change could not be applied because the view is already past it: the
// exchange or queue that it is about was deleted later.
func unneeded(err error) bool {
	var noExchange router.NoExchange
	var noQueue router.NoQueue
	var mismatch router.Mismatch
	return errors.As(err, &noExchange) || errors.As(err, &noQueue) || errors.As(err, &mismatch)
}

// newQueue makes a queue that is being declared over what the index has of it: of all its levels, where its
// messages have priorities. horizon is what a topology snapshot says. It may be of long ago, so it counts only if the index has nothing.
func (s *State) newQueue(d queue.Declaration, horizon segment.LSN, agenda *queue.Agenda) (*queue.Queue, error) {
	if base := s.Loaded[d.ID]; base != nil {
		return queue.New(d, base, agenda), nil
	}
	var levels map[byte]*index.Queue
	if s.Replaying {
		var err error
		if levels, err = s.Index.LoadLevels(d.ID); err != nil && !errors.Is(err, index.ErrNoQueue) {
			return nil, err
		}
	}
	base := levels[0]
	if base == nil {
		base = s.Index.NewQueue(d.ID)
	}
	q := queue.New(d, base, agenda)
	for level, entries := range levels {
		if level != 0 {
			q.AddLevel(entries)
		}
	}
	if len(levels) == 0 && d.Durable {
		q.ReplayHorizon(horizon)
	}
	return q, nil
}
