package amqp10

import (
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// offsetFilter returns the filter with which RabbitMQ and Millrace begin a stream at an offset.
func offsetFilter(offset any) wire.Map {
	const name = wire.Symbol("rabbitmq:stream-offset-spec")
	switch n := offset.(type) {
	case nil:
		return nil
	case time.Time:
		offset = wire.Timestamp(n.UnixMilli())
	case int64:
		offset = uint64(n)
	}
	return wire.Map{{Key: name, Value: wire.Described{Descriptor: name, Value: offset}}}
}

// readOffset notes in m where a message is in its stream.
func readOffset(m *forward.Message, payload []byte) {
	var s wire.Sections
	if s.Parse(payload) != nil {
		return
	}
	offset := s.MessageAnnotations.Content().Lookup("x-stream-offset")
	if m.Offset, m.HasOffset = offset.Int(); !m.HasOffset {
		n, ok := offset.Uint()
		m.Offset, m.HasOffset = int64(n), ok
	}
}

// Peer is what a broker has said about itself and a source.
type Peer struct {
	Product, Version string
	// Mode is "copy" if messages stay at the source, and "move" if they leave it. RabbitMQ does not say.
	Mode string
}

// PeerOf describes the broker of a source from [Receive].
func PeerOf(from forward.Source) Peer {
	s := from.(*source)
	return Peer{s.Product, s.Version, string(s.attach.Source.DistributionMode)}
}

// ReadOffsets has a source from [Receive] set the offsets of its messages. Call it before the first message is received.
func ReadOffsets(from forward.Source) { from.(*source).offsets = true }
