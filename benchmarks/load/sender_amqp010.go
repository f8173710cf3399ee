package load

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// sender010 is the session of a producer. Its only commands are transfers, so publish n has the id n-1.
type sender010 struct {
	*producer
	attached bool
}

func (l *link010) openProducer(p *producer, w *Workload, routes []route) error {
	p.magazine = newMagazine(w, routes, p.first, encode010(w, l.framer(p.channel-1)))
	return l.open(&sender010{producer: p})
}

// encode010 returns the encoder of a session's transfers. With a window, each has the sync bit, so the broker reports its completion.
func encode010(w *Workload, f amqp010.Framer) encoder {
	t := amqp010.MessageTransfer{Destination: w.exchangeName(), AcceptMode: amqp010.AcceptNone}
	return func(dst []byte, r route, body []byte) ([]byte, slot) {
		h := amqp010.Header{HasDelivery: true, HasMessage: len(r.headers) > 0}
		h.Delivery.RoutingKey, h.Message.ApplicationHeaders = []byte(r.key), amqp010.MapOf(r.headers)
		if w.Persistent {
			h.Delivery.DeliveryMode = amqp010.Some[uint8](amqp010.Persistent)
		}
		dst = f.AppendSegment(f.BeginTransfer(dst, &t, w.Window > 0, false), amqp010.SegmentHeader, 0, h.Append(nil))
		return f.AppendSegment(dst, amqp010.SegmentBody, amqp010.LastSegment, body), slot{body: len(dst) + amqp010.FrameHeaderSize}
	}
}

func (s *sender010) ready() bool { return s.attached }

func (s *sender010) transfer(*amqp010.Assembly) error { return s.method(&amqp010.MessageTransfer{}) }

func (s *sender010) method(m amqp010.Method) error {
	switch m := m.(type) {
	case *amqp010.SessionAttached:
		s.attached = true
		return nil
	case *amqp010.SessionCommandPoint, *amqp010.SessionFlush:
		return nil
	case *amqp010.SessionCompleted:
		return s.complete(m.Commands)
	case *amqp010.SessionDetached:
		if s.attached && !s.ended.Swap(true) {
			close(s.moved)
			return nil
		}
	}
	return fmt.Errorf("producer %d: %w", s.number, unexpected010(m))
}

// complete enters completions as confirms. The broker repeats them, so only the range that has the oldest unconfirmed publish matters.
func (s *sender010) complete(commands amqp010.SequenceSet) error {
	floor := s.confirms.Floor()
	for _, r := range commands {
		if s.window > 0 && r.Contains(uint32(floor)) {
			return s.settle(floor+uint64(r.Last-uint32(floor))+1, true)
		}
	}
	return nil
}
