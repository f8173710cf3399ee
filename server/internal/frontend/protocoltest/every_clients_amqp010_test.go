package protocoltest_test

import (
	"fmt"
	"io"
	"math"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// amqp010Protocol is AMQP 0-10 on the ports of 0-9-1. A client publishes on one session and subscribes on another, so the ids of its
// transfers count its messages.
type amqp010Protocol struct{ amqpProtocol }

var publishing010, consuming010 = amqp010.Framer{Channel: 0}, amqp010.Framer{Channel: 1}

// session010 is what the reader of an AMQP 0-10 client remembers.
type session010 struct {
	assembler  *amqp010.Assembler // nil until the protocol header has arrived
	nextID     uint32             // of the server's next transfer
	subscribed bool
}

func (amqp010Protocol) closeReasons() (stalled, shutdown string) {
	return fmt.Sprint(amqp010.CloseForced), fmt.Sprint(amqp010.CloseForced)
}

func frames010(f amqp010.Framer, methods ...amqp010.Method) (b []byte) {
	for _, m := range methods {
		b = f.Append(b, m)
	}
	return b
}

func (amqp010Protocol) login(string) [][]byte {
	return [][]byte{
		[]byte(amqp010.ProtocolHeader),
		frames010(publishing010, &amqp010.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")}),
		frames010(publishing010, &amqp010.ConnectionTuneOK{}, &amqp010.ConnectionOpen{}),
		frames010(publishing010, &amqp010.SessionAttach{Name: "publishing"}, &amqp010.SessionCommandPoint{}),
	}
}

// lastSetupID is the id of the last command that subscribe sends.
const lastSetupID = 4

func (amqp010Protocol) subscribe(prefetch int) [][]byte {
	setup := frames010(consuming010,
		&amqp010.QueueDeclare{Queue: subscriberID, Durable: true},
		&amqp010.ExchangeBind{Queue: subscriberID, Exchange: exchange, BindingKey: topic},
		&amqp010.MessageSubscribe{Queue: subscriberID},
		&amqp010.MessageFlow{Unit: amqp010.UnitByte, Value: amqp010.Unlimited},
	)
	return [][]byte{
		frames010(consuming010, &amqp010.SessionAttach{Name: "consuming"}, &amqp010.SessionCommandPoint{}),
		consuming010.AppendSync(setup, &amqp010.MessageFlow{Unit: amqp010.UnitMessage, Value: uint32(prefetch)}),
	}
}

func (amqp010Protocol) publish(_ int, body string) []byte {
	return amqp010test.Persistent(exchange, topic, body).Append(nil, publishing010, true)
}

func (amqp010Protocol) ack(d delivery, _ int) []byte {
	ids := amqp010.SetOf(uint32(d.tag))
	return frames010(consuming010, &amqp010.MessageAccept{Transfers: ids}, &amqp010.SessionCompleted{Commands: ids})
}

func (amqp010Protocol) read(c *anyClient) error {
	s := &c.session010
	a, err := s.readFrame(c)
	if a == nil {
		return err
	}
	m, _, err := a.Decode()
	if err != nil {
		return unexpected(err)
	}
	switch m := m.(type) {
	case *amqp010.ConnectionStart, *amqp010.ConnectionTune, *amqp010.ConnectionOpenOK, *amqp010.SessionAttached:
		c.replies <- struct{}{}
	case *amqp010.SessionCommandPoint, *amqp010.SessionFlush:
	case *amqp010.SessionCompleted:
		if a.Channel == publishing010.Channel && m.Commands.Contains(0) {
			c.confirm(int64(m.Commands[0].Last) + 1)
		} else if m.Commands.Contains(lastSetupID) && !s.subscribed {
			s.subscribed = true
			c.replies <- struct{}{}
		}
	case *amqp010.MessageTransfer:
		c.deliveries <- delivery{tag: uint64(s.nextID), body: string(a.Body)}
		s.nextID++
	case *amqp010.ConnectionClose:
		c.reason = fmt.Sprint(m.ReplyCode)
		c.conn.Write(frames010(publishing010, &amqp010.ConnectionCloseOK{})) // the server need not wait for it
	default:
		return unexpected(m)
	}
	return nil
}

// readFrame reads one frame, and returns the assembly that it completes, if any.
func (s *session010) readFrame(c *anyClient) (*amqp010.Assembly, error) {
	if s.assembler == nil {
		header := make([]byte, len(amqp010.ProtocolHeader))
		if _, err := io.ReadFull(c.in, header); err != nil || string(header) != amqp010.ProtocolHeader {
			return nil, unexpected(header, err)
		}
		s.assembler = &amqp010.Assembler{MaxSegmentSize: math.MaxInt, MaxBodySize: math.MaxInt, MaxPending: math.MaxInt}
	}
	head, err := c.in.Peek(amqp010.FrameHeaderSize)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, max(amqp010.FrameSize(head), len(head)))
	if _, err := io.ReadFull(c.in, frame); err != nil {
		return nil, err
	}
	a, _, err := s.assembler.Next(frame)
	if err != nil {
		return nil, unexpected(err)
	}
	return a, nil
}
