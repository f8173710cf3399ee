//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/RoaringBitmap/roaring/v2"
)

var (
	errLost    = errors.New("confirmed messages are lost")
	errForeign = errors.New("a message has reached another virtual host")
)

// maxAhead is how many confirmed messages of a flow may wait for their delivery. It bounds the queues, and keeps a stream's retention from
// removing messages that were not read yet.
const maxAhead = 2000

// transientFlow sends transient messages to a durable queue. A cluster must keep them like persistent ones.
const transientFlow = "transient"

// flow is the ledger of the messages that one publisher sends to one queue. Messages are numbered from 1. An AMQP publisher never repeats a
// message, so only the cluster can double one. Any goroutine may use a flow.
type flow struct {
	name  string
	host  string // the tag of its load
	group int
	lossy bool  // its messages may be lost, and their confirms need no majority
	twin  *flow // gets a message of the same number in each transaction

	// unordered is set while a node may have a damaged record. That message waits for the next leader, and later ones overtake it.
	unordered atomic.Bool

	mu                    sync.Mutex
	sent                  uint32
	confirmed, rolledBack roaring.Bitmap
	delivered             roaring.Bitmap
	unflagged             roaring.Bitmap // delivered without the redelivered flag
	consumed              roaring.Bitmap // accepted in a committed transaction
	newest                message        // the delivered message with the highest number
	redelivered           uint64
}

// message identifies a message. Its body begins with these fields.
type message struct {
	flow, host string
	number     uint32
	connection uint32 // counts the publisher's connections
}

// bodyPrefix begins every body.
const bodyPrefix = "chaos-message "

// body returns the message's body. Most have a few hundred bytes, and a few are larger than some segments.
func (m message) body() []byte {
	head := fmt.Sprintf("%s%s %s %d %d ", bodyPrefix, m.flow, m.host, m.number, m.connection)
	size := int(m.number * 7919 % 800)
	if m.number%997 == 0 {
		size = 150 << 10
	}
	return []byte(head + strings.Repeat(head, size/len(head)))
}

func parseMessage(body []byte) (m message, err error) {
	head := string(body[:min(len(body), 100)])
	_, err = fmt.Sscanf(head, bodyPrefix+"%s %s %d %d", &m.flow, &m.host, &m.number, &m.connection)
	if err != nil || string(m.body()) != string(body) {
		return m, fmt.Errorf("a delivered body of %d bytes was never published: %q", len(body), head)
	}
	return m, nil
}

func (m message) String() string {
	return fmt.Sprintf("message %d of %s in %s", m.number, m.flow, m.host)
}

func (f *flow) String() string { return f.name + " in " + f.host }

// sending is a message that waits for its confirm.
type sending struct {
	message
	ledger   *flow
	via      *node
	minority uint64 // via.minority before the message was sent
}

// send returns the flow's next message.
func (f *flow) send(via *node, connection uint32) sending {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent++
	return sending{message{f.name, f.host, f.sent, connection}, f, via, via.minority[f.group].Load()}
}

// full reports whether the publisher must wait for the consumer.
func (f *flow) full() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.lossy && f.confirmed.GetCardinality()-f.confirmed.Rank(f.newest.number) >= maxAhead
}

func (f *flow) confirm(s sending) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed.Add(s.number)
	if !f.lossy && s.minority != 0 && s.minority == s.via.minority[f.group].Load() {
		return fmt.Errorf("confirm without a majority: %v was sent to node %s and confirmed while that node had none", s.message, s.via)
	}
	return nil
}

// rollBack records that a message's transaction is never committed.
func (f *flow) rollBack(s sending) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rolledBack.Add(s.number)
}

// consume records that a committed transaction has accepted a message.
func (f *flow) consume(m message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.consumed.Add(m.number)
}

// deliver records a delivery. Streams and MQTT with QoS 2 may deliver a message only once, so their consumers never set redelivered.
func (f *flow) deliver(m message, redelivered bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case m.number > f.sent:
		return fmt.Errorf("%v was delivered, but never published", m)
	case f.rolledBack.Contains(m.number):
		return fmt.Errorf("%v was delivered, but its transaction was not committed", m)
	case f.consumed.Contains(m.number):
		return fmt.Errorf("%v was delivered again after a committed transaction had accepted it", m)
	case !redelivered && !f.unflagged.CheckedAdd(m.number):
		return fmt.Errorf("%v is doubled: it was delivered twice as a new message", m)
	case !f.delivered.CheckedAdd(m.number):
		f.redelivered++
	case m.number > f.newest.number:
		f.newest = m
	case f.unordered.Load():
	// An unconfirmed message on an abandoned connection may reach the leader after those of the next connection.
	case m.connection == f.newest.connection || f.confirmed.Contains(m.number):
		return fmt.Errorf("wrong order: %v was first delivered after message %d", m, f.newest.number)
	}
	return nil
}

// barrier is the state of a flow at one moment. Once a later message is delivered, all messages that were owed then must have been too.
type barrier struct {
	flow *flow
	sent uint32
	owed *roaring.Bitmap // confirmed messages
	half *roaring.Bitmap // transactions of which the twin has delivered its part
}

func (f *flow) barrier() barrier {
	b := barrier{flow: f, owed: roaring.New(), half: roaring.New()}
	if f.twin != nil {
		f.twin.mu.Lock()
		b.half = f.twin.delivered.Clone()
		f.twin.mu.Unlock()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, set := range []*roaring.Bitmap{&f.confirmed, &f.delivered, &f.unflagged, &f.consumed} {
		set.RunOptimize()
	}
	if b.sent = f.sent; !f.lossy {
		b.owed = f.confirmed.Clone()
	}
	return b
}

// confirmedSince reports whether a message was sent and confirmed after the barrier.
func (b barrier) confirmedSince() bool {
	f := b.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.confirmed.IsEmpty() && f.confirmed.Maximum() > b.sent
}

// deliveredSince reports whether a message was sent and delivered after the barrier.
func (b barrier) deliveredSince() bool {
	b.flow.mu.Lock()
	defer b.flow.mu.Unlock()
	return b.flow.newest.number > b.sent
}

// check counts the lost messages. The caller has waited for deliveredSince.
func (b barrier) check() (lost uint64, err error) {
	f := b.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	if missing := roaring.AndNot(b.owed, &f.delivered); !missing.IsEmpty() {
		lost = missing.GetCardinality()
		return lost, fmt.Errorf("%w: %d of %s, between %d and %d", errLost, lost, f, missing.Minimum(), missing.Maximum())
	}
	if missing := roaring.AndNot(b.half, &f.delivered); !missing.IsEmpty() {
		return 0, fmt.Errorf("transaction %d is not atomic: it reached %s, but not %s", missing.Minimum(), f.twin, f)
	}
	return 0, nil
}

// streamWindow is how many offsets a streamLedger remembers.
const streamWindow = 256

// streamLedger checks that a stream's offsets have no gaps, and that each always names the same message. One goroutine uses it.
type streamLedger struct {
	next   int64 // the first offset that was never delivered
	recent [streamWindow]message
}

// resumeAt returns the offset at which a consumer begins, so that it reads the remembered messages again.
func (s *streamLedger) resumeAt() int64 { return max(0, s.next-streamWindow) }

// deliver records a delivery, and reports whether its offset is new.
func (s *streamLedger) deliver(offset int64, m message) (isNew bool, err error) {
	switch {
	case offset > s.next || offset < s.resumeAt():
		return false, fmt.Errorf("the stream delivered offset %d, want one from %d to %d", offset, s.resumeAt(), s.next)
	case offset == s.next:
		s.recent[offset%streamWindow] = m
		s.next++
		return true, nil
	case s.recent[offset%streamWindow] != m:
		return false, fmt.Errorf("stream offset %d was %v, and is now %v", offset, s.recent[offset%streamWindow], m)
	}
	return false, nil
}
