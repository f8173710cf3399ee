package amqp10

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/millrace-mq/millrace/internal/forward"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// SourceConfig says what a source receives.
type SourceConfig struct {
	Address  string
	Name     string // the link's name; empty for a random one
	Prefetch int    // the most messages that are unacked or on their way
	Settled  bool   // the broker settles messages as it sends them
	MaxSize  int    // in bytes; a larger message fails the source, and stays with its broker
	Offset   any    // where a stream begins, as in x-stream-offset; may be nil
	// Native leaves messages as they are encoded, for a destination of this package. Otherwise they get the stored form.
	Native bool
}

// source implements [forward.Source]. Its locks are taken in the order in which they are declared.
type source struct {
	*link
	cfg SourceConfig

	reading   sync.Mutex // held by Receive; guards the link's input and these fields
	converter converter
	format    uint32 // of the current message
	offsets   bool   // see ReadOffsets
	payload   []byte
	received  uint64 // whole messages, and so the last tag

	writing sync.Mutex // keeps dispositions and flows in order; guards these fields
	out     []byte
	acked   uint64 // the last tag

	mu struct {
		sync.Mutex
		nextTransfer uint32   // the session's next-incoming-id
		count        uint32   // the link's delivery-count
		limit        uint32   // the count at which the credit is used up
		unsettled    []uint32 // delivery ids, oldest first; the last may be that of a partial message
		closing      bool
	}
}

// Receive logs in and attaches a receiving link. It takes over the socket, also if it fails.
func Receive(ctx context.Context, socket net.Conn, uri spec.URI, cfg SourceConfig) (forward.Source, error) {
	// With released as the default outcome, a lost connection does not count as a failed delivery. The attach names no size limit, because
	// a broker may drop or dead-letter a message that exceeds it.
	a := &wire.Attach{Name: cfg.Name, Role: wire.Receiver, Target: &wire.Target{}, Source: &wire.Source{
		Terminus: wire.Terminus{Address: cfg.Address}, DefaultOutcome: wire.State{Code: wire.CodeReleased}, Filter: offsetFilter(cfg.Offset),
	}}
	if cfg.Settled {
		a.SenderSettleMode = wire.Settled
	}
	l, err := openLink(ctx, socket, uri, a)
	if err != nil {
		return nil, err
	}
	s := &source{link: l, cfg: cfg}
	s.mu.nextTransfer = l.begin.NextOutgoingID
	s.mu.count, s.mu.limit = l.attach.InitialDeliveryCount.Value, l.attach.InitialDeliveryCount.Value
	if err := s.grant(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Receive implements [forward.Source].
func (s *source) Receive(m *forward.Message) (err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.cfg.Native {
		m.Native, err = s.appendMessage(m.Native)
	} else if s.payload, err = s.appendMessage(emptied(s.payload)); err == nil {
		m.Refusal = s.converter.storeOrWrap(m, s.payload)
	}
	if err != nil {
		return err
	}
	if s.format != 0 {
		m.Refusal = fmt.Errorf("the message has the unknown format %#x", s.format)
	}
	payload := s.payload
	if s.cfg.Native {
		payload = m.Native
	}
	if s.hasHops() {
		readHop(m, payload)
	} else if s.offsets {
		readOffset(m, payload)
	}
	s.received++
	if m.Tag = s.received; s.cfg.Settled {
		return s.Ack(m.Tag) // which renews the credit
	}
	return nil
}

// appendMessage appends the transfers of the next message to dst, which is empty.
func (s *source) appendMessage(dst []byte) ([]byte, error) {
	for first := true; ; {
		if s.body.Code == wire.CodeClose {
			return dst, errClosed
		}
		if err := s.next(); err != nil {
			return dst, err
		}
		switch s.body.Code {
		case wire.CodeTransfer:
		case wire.CodeFlow, wire.CodeDisposition:
			continue
		default:
			return dst, s.unexpected()
		}
		var t wire.Transfer
		if err := s.body.Transfer(&t); err != nil {
			return dst, err
		}
		if err := s.count(&t, first); err != nil {
			return dst, err
		}
		if first = t.Aborted; t.Aborted {
			if err := s.grant(); err != nil {
				return dst, err
			}
			dst = dst[:0]
			continue
		}
		if len(dst)+len(s.body.Payload) > s.cfg.MaxSize {
			return dst, fmt.Errorf("a message is larger than the limit of %d bytes", s.cfg.MaxSize)
		}
		if dst = append(dst, s.body.Payload...); !t.More {
			return dst, nil
		}
	}
}

// count checks a transfer, and charges it to the session and the link. first says that it begins a message.
func (s *source) count(t *wire.Transfer, first bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.nextTransfer++
	switch {
	case s.mu.closing:
		return errClosed
	case !first:
	case !t.DeliveryID.Set:
		return errors.New("the broker sent a message without a delivery-id")
	case s.mu.count == s.mu.limit:
		return errors.New("the broker sent more messages than it had credit for")
	default:
		s.format = 0
		s.mu.count++
		s.mu.unsettled = append(s.mu.unsettled, t.DeliveryID.Value)
	}
	if t.MessageFormat.Value != 0 {
		s.format = t.MessageFormat.Value
	}
	if t.Aborted { // which settles it
		s.mu.unsettled = s.mu.unsettled[:len(s.mu.unsettled)-1]
	}
	return nil
}

// Ack implements [forward.Source]. The engine calls it once the destination has taken the messages.
func (s *source) Ack(tag uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	if s.out = s.out[:0]; tag > s.acked && !s.mu.closing {
		s.settleLocked(int(tag-s.acked), wire.CodeAccepted)
		s.acked = tag
		s.grantLocked()
	}
	s.mu.Unlock()
	return s.flush()
}

// grant gives the broker the credit that has become free.
func (s *source) grant() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.out = s.out[:0]
	s.mu.Lock()
	s.grantLocked()
	s.mu.Unlock()
	return s.flush()
}

// settleLocked stages the outcome of the oldest n unsettled deliveries.
func (s *source) settleLocked(n int, outcome wire.Code) {
	if ids := s.mu.unsettled[:n]; n > 0 && !s.cfg.Settled {
		s.out = wire.AppendFrame(s.out, 0, &wire.Disposition{
			Role: wire.Receiver, First: ids[0], Last: wire.Some(ids[n-1]), Settled: true, State: wire.State{Code: outcome},
		})
	}
	s.mu.unsettled = s.mu.unsettled[n:]
}

// grantLocked stages a flow once a quarter of the prefetch is free.
func (s *source) grantLocked() {
	credit := uint32(s.cfg.Prefetch - len(s.mu.unsettled))
	if free := s.mu.count + credit - s.mu.limit; free <= uint32(s.cfg.Prefetch/4) || s.mu.closing {
		return
	}
	s.mu.limit = s.mu.count + credit
	s.out = s.appendFlowLocked(s.out, credit)
}

func (s *source) flush() error {
	if len(s.out) == 0 {
		return nil
	}
	return s.Write(s.out)
}

// Close implements [forward.Source].
func (s *source) Close() {
	s.closeWithin(func() {
		if s.release() == nil {
			s.reading.Lock()
			defer s.reading.Unlock()
			s.awaitClose()
		}
	})
}

// release gives back what is unsettled, and sends the close. The credit is withdrawn first, or the messages would come again at once.
func (s *source) release() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.mu.Lock()
	s.mu.closing = true
	s.out = s.appendFlowLocked(s.out[:0], 0)
	s.settleLocked(len(s.mu.unsettled), wire.CodeReleased)
	s.mu.Unlock()
	return s.Write(wire.AppendFrame(s.out, 0, &wire.Close{}))
}

func (s *source) appendFlowLocked(dst []byte, credit uint32) []byte {
	return wire.AppendFrame(dst, 0, &wire.Flow{
		NextIncomingID: wire.Some(s.mu.nextTransfer), IncomingWindow: amqp1client.Window, OutgoingWindow: amqp1client.Window,
		Handle: wire.Some[uint32](0), DeliveryCount: wire.Some(s.mu.count), LinkCredit: wire.Some(credit),
	})
}
