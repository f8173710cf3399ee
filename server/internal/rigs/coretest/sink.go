package coretest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Sink notes what the broker tells a connection.
type Sink struct {
	broker *broker.Broker
	Mu     struct {
		sync.Mutex
		Deliveries []queue.Delivery
		Confirms   []confirm
		returns    []string
		Cancels    []string
		Replies    []string
		Refusals   []string
		Closes     []string
		Changed    chan struct{} // closed at the next change
	}
}

type confirm struct {
	channel  uint16
	Seq      uint64
	Multiple bool
	Synced   segment.LSN // the log's watermark at that moment
}

// NewSink returns an empty sink for a connection to b.
func NewSink(b *broker.Broker) *Sink {
	s := &Sink{broker: b}
	s.Mu.Changed = make(chan struct{})
	return s
}

// Note makes a change under the lock, and wakes Await.
func (s *Sink) Note(change func()) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	change()
	close(s.Mu.Changed)
	s.Mu.Changed = make(chan struct{})
}

// Deliver implements [broker.Sink].
func (s *Sink) Deliver(ds []queue.Delivery) {
	s.Note(func() { s.Mu.Deliveries = append(s.Mu.Deliveries, ds...) })
}

// Confirm implements [broker.Sink].
func (s *Sink) Confirm(channel uint16, seq uint64, multiple bool) {
	synced := s.broker.Synced()
	s.Note(func() { s.Mu.Confirms = append(s.Mu.Confirms, confirm{channel, seq, multiple, synced}) })
}

// Return implements [broker.Sink].
func (s *Sink) Return(frames []byte) {
	s.Note(func() { s.Mu.returns = append(s.Mu.returns, string(frames)) })
}

// Refuse implements [broker.Sink].
func (s *Sink) Refuse(channel uint16, seq uint64) {
	s.Note(func() { s.Mu.Refusals = append(s.Mu.Refusals, fmt.Sprintf("%d:%d", channel, seq)) })
}

// Content implements [broker.Sink].
func (s *Sink) Content(_ uint16, p *message.Message) []byte { return slices.Concat(p.Body...) }

// Reply implements [broker.Sink].
func (s *Sink) Reply(channel uint16, consumer string, tag queue.Tag, keys amqp.Keys, _ []byte) {
	s.Note(func() {
		s.Mu.Replies = append(s.Mu.Replies, fmt.Sprintf("%d:%s:%d %s", channel, consumer, tag, keys.RoutingKey()))
	})
}

// Cancel implements [broker.Sink].
func (s *Sink) Cancel(channel uint16, consumer string) {
	s.Note(func() { s.Mu.Cancels = append(s.Mu.Cancels, fmt.Sprintf("%d:%s", channel, consumer)) })
}

// CloseSession implements [broker.Sink].
func (s *Sink) CloseSession(session *queue.Session, e *refusal.Error) {
	s.Note(func() { s.Mu.Closes = append(s.Mu.Closes, fmt.Sprintf("%d: %s", session.Number, e.Text)) })
}

// Facts implements [broker.Sink].
func (s *Sink) Facts() *broker.Facts { return nil }

// CloseConnection implements [broker.Sink].
func (s *Sink) CloseConnection(e *refusal.Error) {
	s.Note(func() { s.Mu.Closes = append(s.Mu.Closes, e.Text) })
}

// Await waits until the condition, asked with the sink's lock held, holds.
func (s *Sink) Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(Patience)
	for {
		s.Mu.Lock()
		holds, changed := condition(), s.Mu.Changed
		s.Mu.Unlock()
		if holds {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("no %s within %v", what, Patience)
		}
	}
}

// Take returns the deliveries so far, and forgets them.
func (s *Sink) Take() []queue.Delivery {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	taken := s.Mu.Deliveries
	s.Mu.Deliveries = nil
	return taken
}

// Confirms returns the confirms so far.
func (s *Sink) Confirms() []confirm {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return slices.Clone(s.Mu.Confirms)
}

// Cancels lists the cancelled consumers as channel:tag.
func (s *Sink) Cancels() string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return strings.Join(s.Mu.Cancels, " ")
}

// Confirmed returns the highest number confirmed on the channel.
func (s *Sink) Confirmed(channel uint16) uint64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.ConfirmedLocked(channel)
}

// ConfirmedLocked is the highest number confirmed on the channel.
func (s *Sink) ConfirmedLocked(channel uint16) (seq uint64) {
	for _, c := range s.Mu.Confirms {
		if c.channel == channel {
			seq = max(seq, c.Seq)
		}
	}
	return seq
}
