package protocoltest_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math"
	"net"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// amqp1Protocol is AMQP 1.0 with one session and one link. The subscriber has a durable subscription, and all others publish.
type amqp1Protocol struct{}

func (amqp1Protocol) addresses(s *server.Server) (plain, secure, web []net.Addr) {
	return amqpProtocol{}.addresses(s)
}

func (amqp1Protocol) subprotocol() string { return "amqp" }

func (amqp1Protocol) closesWindow() bool { return true }

func (amqp1Protocol) closeReasons() (stalled, shutdown string) {
	return string(amqp1.ResourceLimitExceeded), string(amqp1.ConnectionForced)
}

func frame1(p amqp1.Performative) []byte { return amqp1.AppendFrame(nil, 0, p) }

func (amqp1Protocol) login(id string) [][]byte {
	requests := [][]byte{
		[]byte(amqp1.HeaderSASL),
		frame1(&amqp1.SASLInit{Mechanism: "PLAIN", InitialResponse: []byte("\x00guest\x00guest")}),
		append([]byte(amqp1.HeaderAMQP), frame1(&amqp1.Open{ContainerID: id, MaxFrameSize: amqp1.Some[uint32](frameMax)})...),
		frame1(&amqp1.Begin{IncomingWindow: math.MaxInt32, OutgoingWindow: math.MaxInt32}),
	}
	if id == subscriberID {
		return requests
	}
	a := amqp1test.To(topic, "topic")
	a.Name = id
	return append(requests, frame1(&a))
}

func (amqp1Protocol) subscribe(prefetch int) [][]byte {
	a := amqp1test.From(topic, "topic")
	a.Name, a.Source.Durable = subscriberID, 2
	return [][]byte{append(frame1(&a), credit1(0, prefetch)...)}
}

// credit1 grants credit after the given number of deliveries.
func credit1(delivered uint32, credit int) []byte {
	return frame1(&amqp1.Flow{
		NextIncomingID: amqp1.Some[uint32](0), IncomingWindow: math.MaxInt32, OutgoingWindow: math.MaxInt32,
		Handle: amqp1.Some[uint32](0), DeliveryCount: amqp1.Some(delivered), LinkCredit: amqp1.Some(uint32(credit)),
	})
}

func (amqp1Protocol) publish(n int, body string) (frames []byte) {
	t := amqp1.Transfer{DeliveryID: amqp1.Some(uint32(n - 1)), DeliveryTag: fmt.Append(nil, n), MessageFormat: amqp1.Some[uint32](0), More: true}
	for rest := amqp1test.Data(body); t.More; {
		size := min(len(rest), frameMax/2)
		t.More = size < len(rest)
		frames, rest = append(frames, amqp1test.RawFrame(0, append(t.Append(nil), rest[:size]...)...)...), rest[size:]
	}
	return frames
}

func (amqp1Protocol) ack(d delivery, prefetch int) []byte {
	accept := &amqp1.Disposition{Role: amqp1.Receiver, First: uint32(d.tag), Settled: true, State: amqp1.State{Code: amqp1.CodeAccepted}}
	return append(frame1(accept), credit1(uint32(d.tag)+1, prefetch)...)
}

func (amqp1Protocol) read(c *anyClient) error {
	p, payload, err := readFrame1(c.in)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *amqp1.Flow:
		if p.LinkCredit.Set {
			c.credited = p.LinkCredit.Value > 0
		}
		return c.setWindow(c.credited && p.IncomingWindow > 0)
	case *amqp1.Disposition:
		if p.State.Code != amqp1.CodeAccepted {
			return unexpected(p)
		}
		c.confirm(int64(p.Last.Or(p.First)) + 1)
	case *amqp1.Transfer:
		if c.partial = append(c.partial, payload...); p.More {
			return nil
		}
		var s amqp1.Sections
		if err := s.Parse(c.partial); err != nil {
			return unexpected(err)
		}
		c.deliveries <- delivery{tag: uint64(p.DeliveryID.Value), body: string(amqp1.Value(s.Body).Content().Data())}
		c.partial = nil
	case *amqp1.Close:
		if p.Error != nil {
			c.reason = string(p.Error.Condition)
		}
		c.conn.Write(frame1(&amqp1.Close{})) // the server need not wait for it
	case *amqp1.Detach, *amqp1.End:
		return unexpected(p)
	default:
		c.replies <- struct{}{}
	}
	return nil
}

// readFrame1 returns the next frame, and skips a protocol header before it.
func readFrame1(in *bufio.Reader) (p amqp1.Performative, payload []byte, err error) {
	head, err := in.Peek(amqp1.FrameHeaderSize)
	if err != nil {
		return nil, nil, err
	}
	if bytes.HasPrefix(head, []byte("AMQP")) {
		in.Discard(len(amqp1.HeaderAMQP))
		return readFrame1(in)
	}
	whole := make([]byte, min(amqp1.FrameSize(head), frameMax))
	if _, err := io.ReadFull(in, whole); err != nil {
		return nil, nil, err
	}
	frame, _, err := amqp1.ParseFrame(whole, frameMax)
	if err == nil {
		p, payload, err = amqp1.Decode(frame.Body)
	}
	if err != nil {
		return nil, nil, unexpected(err)
	}
	return p, payload, nil
}
