package bridge

import (
	"errors"
	"hash/crc32"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/amqp"
)

// streamOffset is an argument of a stream's consumer, and a header of its messages.
const streamOffset = "x-stream-offset"

// streamPlace is the message of a stream that a shovel has forwarded last. The offset alone would not do: a new stream of the same name
// gives it to another message.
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
	value, _ := m.Lookup(streamOffset)
	offset, ok := value.Int()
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

// resume changes a consumer's arguments so that it begins at the place.
func (p streamPlace) resume(arguments amqp.Table) {
	switch p {
	case noPlace:
	case streamStart:
		arguments[streamOffset] = "first"
	default:
		arguments[streamOffset], arguments[amqp.RewindArgument] = p.offset, true
	}
}

// streamSource is a source that keeps a shovel's place in its stream.
type streamSource struct {
	forward.Source
	progress *progress
	expected streamPlace // of the first delivery, until that has come; owned by the caller of Receive

	mu struct { // comes before the lock of the progress
		sync.Mutex
		unacked []streamDelivery // at most the prefetch count
	}
}

type streamDelivery struct {
	tag   uint64
	place streamPlace
}

// Receive implements [forward.Source].
func (s *streamSource) Receive(m *forward.Message) error {
	err := s.skipForwarded(m)
	if err == nil {
		err = s.Source.Receive(m)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == errPlaceLost || errors.Is(err, forward.ErrCancelled) {
		// The stream is a new one, or its retention has passed the place. Either way, none of its messages has been forwarded.
		s.mu.unacked = nil
		s.progress.setPlace(streamStart)
	}
	if err != nil {
		return err
	}
	if place := placeOf(m); place != noPlace {
		s.mu.unacked = append(s.mu.unacked, streamDelivery{m.Tag, place})
	}
	return nil
}

// skipForwarded takes the message with which a resumed consumer begins, and checks that it is the one that was forwarded last.
func (s *streamSource) skipForwarded(m *forward.Message) error {
	expected := s.expected
	if s.expected = noPlace; expected.offset < 0 {
		return nil
	}
	defer m.Reset()
	warning := time.AfterFunc(placeTimeout, func() { s.progress.warn(placeWarning) })
	defer func() {
		if !warning.Stop() {
			s.progress.warn("")
		}
	}()
	if err := s.Source.Receive(m); err != nil {
		return err
	}
	if placeOf(m) != expected {
		return errPlaceLost
	}
	return s.Source.Ack(m.Tag) // the destination took it in an earlier run, and the engine has no message to acknowledge yet
}

// Ack implements [forward.Source]. The destination has taken the messages, so they need not be read again.
func (s *streamSource) Ack(tag uint64) error {
	s.mu.Lock()
	for ; len(s.mu.unacked) > 0 && s.mu.unacked[0].tag <= tag; s.mu.unacked = s.mu.unacked[1:] {
		s.progress.setPlace(s.mu.unacked[0].place)
	}
	s.mu.Unlock()
	return s.Source.Ack(tag)
}
