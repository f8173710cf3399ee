package bridge

import (
	"context"
	"errors"
	"hash/crc32"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
)

// streamOffset is an argument of a stream's consumer, and a header of its messages.
const streamOffset = "x-stream-offset"

// streamPlace is the message of a stream that a shovel has forwarded last. The offset alone would not do: a new stream of the same name
// gives it to another message. In a replay, the offset is a position in the log, and there is no sum.
type streamPlace struct {
	offset int64
	sum    uint32
}

// The places that are not messages.
var (
	noPlace     = streamPlace{offset: -1} // the shovel's settings say where to begin
	streamStart = streamPlace{offset: -2}
)

var errPlaceLost = errors.New("the stream no longer has the message that was forwarded last, so it will be read from its start")

// RabbitMQ delivers nothing from a stream that ends before the place. A slow stream looks the same, so the shovel only warns.
const (
	placeTimeout = 10 * time.Second
	placeWarning = "the stream has not reached the offset that was forwarded last; if it is a new stream, delete the shovel and add it again"
)

// placeOf returns noPlace for a message without an offset. The checksum leaves out the headers table, which brokers add to.
func placeOf(m *forward.Message) streamPlace {
	offset, ok := m.Offset, m.HasOffset
	if m = amqp10.Stored(m); !ok {
		value, _ := m.Lookup(streamOffset)
		offset, ok = value.Int()
	}
	header, err := amqp.ParseHeader(m.Header)
	if !ok || offset < 0 || err != nil {
		return noPlace
	}
	place := streamPlace{offset: offset}
	for _, part := range [...][]byte{m.Keys, header.Shortstr(amqp.PropertyMessageID), m.Body} {
		place.sum = crc32.Update(place.sum, crc32.IEEETable, part)
	}
	return place
}

// restoredOffsets is below every offset that Millrace gives out after a restore, and above those that counting reaches.
const restoredOffsets = 1e15

// stream is what a [streamSource] needs besides the messages. [streamPeeker] implements it.
type stream interface {
	firstOffset(context.Context) (int64, error)
	reportGap(first, last int64)
}

// streamSource is a source that keeps a shovel's place in its stream.
type streamSource struct {
	forward.Source
	ctx      context.Context // of the connection
	progress *progress
	stream   stream
	rewinds  bool // the broker obeys [amqp.RewindArgument]
	filtered bool // the broker leaves messages out

	// Owned by the caller of Receive.
	expected streamPlace // of the first delivery, until that has come
	next     int64       // the offset after the last delivery; 0 if there was none
	harmless int64       // the longest jump that was no gap
	checked  time.Time   // when a jump was last checked

	places unackedPlaces
}

// unackedPlaces advances a shovel's place as its deliveries are acknowledged.
type unackedPlaces struct {
	progress *progress
	mu       sync.Mutex       // comes before the lock of the progress
	unacked  []streamDelivery // at most the prefetch count
}

func (u *unackedPlaces) add(tag uint64, place streamPlace) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.unacked = append(u.unacked, streamDelivery{tag, place})
}

func (u *unackedPlaces) ack(tag uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for ; len(u.unacked) > 0 && u.unacked[0].tag <= tag; u.unacked = u.unacked[1:] {
		u.progress.setPlace(u.unacked[0].place)
	}
}

// rewind forgets the deliveries, and has the shovel read its stream from the start.
func (u *unackedPlaces) rewind() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.unacked = nil
	u.progress.setPlace(streamStart)
}

type streamDelivery struct {
	tag   uint64
	place streamPlace
}

// Receive implements [forward.Source].
func (s *streamSource) Receive(m *forward.Message) error {
	place, err := s.receive(m)
	if err == errPlaceLost || errors.Is(err, forward.ErrCancelled) {
		s.places.rewind() // the stream is a new one, so none of its messages has been forwarded
	}
	if err != nil {
		return err
	}
	if place != noPlace {
		s.places.add(m.Tag, place)
	}
	return nil
}

// receive takes the next message that has not been forwarded. A resumed consumer begins with the one that was forwarded last.
func (s *streamSource) receive(m *forward.Message) (streamPlace, error) {
	expected := s.expected
	s.expected = noPlace
	if err := s.await(m, expected.offset >= 0 && !s.rewinds); err != nil {
		return noPlace, err
	}
	place, next := placeOf(m), s.next
	switch s.next = place.offset + 1; {
	case expected.offset < 0:
		s.checkJump(next, place.offset)
		return place, nil
	case place != expected:
		return place, s.checkResumed(expected.offset, place.offset)
	}
	if err := s.Source.Ack(m.Tag); err != nil { // the destination took it in an earlier run, and the engine has no message to acknowledge yet
		return noPlace, err
	}
	m.Reset()
	return s.receive(m)
}

// await receives a message, and may warn if that takes long.
func (s *streamSource) await(m *forward.Message, warns bool) error {
	if warns {
		warning := time.AfterFunc(placeTimeout, func() { s.progress.warn(placeWarning) })
		defer func() {
			if !warning.Stop() {
				s.progress.warn("")
			}
		}()
	}
	return s.Source.Receive(m)
}

// checkResumed decides whether a stream that lacks the last forwarded message is still the same stream. It is if retention or a restore
// has removed that message.
func (s *streamSource) checkResumed(last, got int64) error {
	if got <= last {
		return errPlaceLost
	}
	first, err := s.stream.firstOffset(s.ctx)
	if err != nil || first > got {
		first = got
	}
	if first <= last && got < restoredOffsets {
		return errPlaceLost
	}
	if first > last+1 {
		s.stream.reportGap(last+1, first-1)
	}
	return nil
}

// checkJump reports the offsets that retention has removed ahead of a connected consumer. Offsets also jump at a restore, and over the
// offsets that RabbitMQ's clients store. Those short jumps can be frequent, so not each of them is checked.
func (s *streamSource) checkJump(next, got int64) {
	const interval = 10 * time.Second
	jump := got - next
	if next == 0 || jump <= 0 || s.filtered || jump <= s.harmless && time.Since(s.checked) < interval {
		return
	}
	s.checked = time.Now()
	if first, err := s.stream.firstOffset(s.ctx); err != nil || first > next {
		s.stream.reportGap(next, got-1)
	} else if got < restoredOffsets {
		s.harmless = max(s.harmless, jump)
	}
}

// Ack implements [forward.Source]. The destination has taken the messages, so they need not be read again.
func (s *streamSource) Ack(tag uint64) error {
	s.places.ack(tag)
	return s.Source.Ack(tag)
}
