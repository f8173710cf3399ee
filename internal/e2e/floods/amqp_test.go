package floods_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp"
)

const clientLimit = "max-client-memory of vhost 'flooder'"

// repeatUntilRefused calls step until it fails, which must be at the limit of client memory and after at least least calls.
func repeatUntilRefused(t *testing.T, least, most int, step func(n int) error) {
	t.Helper()
	for n := range most {
		if err := step(n); err != nil {
			t.Logf("refused after %d", n)
			if !strings.Contains(err.Error(), clientLimit) || n < least {
				t.Errorf("after %d: %v; want %s, after %d or more", n, err, clientLimit, least)
			}
			return
		}
	}
	t.Errorf("no refusal after %d", most)
}

// rawAMQP is a connection of the flooder that never reads after it has opened channel 1.
type rawAMQP struct{ *amqp091test.Conn }

// openRaw logs in on conn. It returns the broker's refusal, if there is one.
func (s *site) openRaw(conn net.Conn) (rawAMQP, error) {
	s.t.Cleanup(func() { _ = conn.Close() })
	c := rawAMQP{amqp091test.New(conn, brokertest.Timeout)}
	hello := amqp091test.Handshake(amqp091test.Plain(flooder, flooder, nil), &wire.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 128 << 10}, flooder)
	if err := c.Write(wire.AppendMethod(hello, 1, &wire.ChannelOpen{})); err != nil {
		return c, err
	}
	return c, c.Await(wire.ChannelOpenOkID)
}

func (s *site) dialRaw() (rawAMQP, error) {
	conn, err := net.Dial("tcp", s.Address(s.t))
	if err != nil {
		return rawAMQP{}, err
	}
	return s.openRaw(conn)
}

// call sends frames, and returns when the broker has handled them.
func (c rawAMQP) call(frames []byte) error {
	_ = c.Write(wire.AppendMethod(frames, 1, &wire.BasicQos{})) // a refusal can be read even if this fails
	return c.Await(wire.BasicQosOkID)
}

func messageFrames(channel uint16, key string, mandatory bool, size int) []byte {
	publish := &wire.BasicPublish{Keys: wire.MakeKeys("", key), Mandatory: mandatory}
	return amqp091test.Message(channel, publish, wire.Properties{}, make([]byte, size), 128<<10)
}

// unfinishedMessage returns a message of the given number of full body frames, without the one byte that would complete it.
func unfinishedMessage(channel uint16, frames int) []byte {
	const overhead = 8 // of a frame
	whole := messageFrames(channel, "q", false, frames*(128<<10-overhead)+1)
	return whole[:len(whole)-1-overhead]
}

func (s *site) awaitLog(text string) {
	s.t.Helper()
	brokertest.Eventually(s.t, "the log to say "+text, func() bool { return strings.Contains(s.Stderr.String(), text) })
}

func TestAMQPConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	repeatUntilRefused(t, 1000, 5000, func(int) error {
		_, err := s.dialRaw()
		return err
	})
}

func TestConnectionsThatNeverLogIn(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for n := range 1200 {
		conn, err := net.Dial("tcp", []string{s.Address(t), s.mqttAddress}[n%2])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	s.awaitLog("too many connections have not logged in")
}

func TestAMQPChannels(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var open []byte
	for channel := range uint16(1000) {
		open = wire.AppendMethod(open, channel+2, &wire.ChannelOpen{})
	}
	repeatUntilRefused(t, 10, 100, func(int) error {
		c, err := s.dialRaw()
		if err != nil {
			return err
		}
		return c.call(open)
	})
}

func TestAMQPConsumers(t *testing.T) {
	t.Parallel()
	empties := make([]any, 20_000) // 5 bytes each on the wire
	for i := range empties {
		empties[i] = wire.Table{}
	}
	for name, arguments := range map[string]wire.Table{"many": nil, "large": {"x-note": empties}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.asFlooder().Connect(t).Declare("q", brokertest.QueueSpec{})
			c, err := s.dialRaw()
			if err != nil {
				t.Fatal(err)
			}
			atOnce := map[string]int{"many": 2000, "large": 1}[name]
			repeatUntilRefused(t, 20, 500, func(n int) error {
				var frames []byte
				for i := range atOnce {
					frames = wire.AppendMethod(frames, 1, &wire.BasicConsume{Queue: "q", ConsumerTag: fmt.Sprint(n, ".", i), NoWait: true, Arguments: arguments})
				}
				return c.call(frames)
			})
		})
	}
}

func TestAMQPWorkThatIsNeverFinished(t *testing.T) {
	t.Parallel()
	for name, frames := range map[string][]byte{
		"small messages": unfinishedMessage(2, 2),
		"transactions":   append(wire.AppendMethod(nil, 2, &wire.TxSelect{}), bytes.Repeat(messageFrames(2, "q", true, 1000), 2000)...),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			repeatUntilRefused(t, 2, 1000, func(int) error {
				c, err := s.dialRaw()
				if err != nil {
					return err
				}
				return c.call(append(wire.AppendMethod(nil, 2, &wire.ChannelOpen{}), frames...))
			})
		})
	}
}

func TestLargeMessagesThatAreNeverFinished(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	frames := unfinishedMessage(1, 64)
	var publishers []rawAMQP
	for range 40 {
		c, err := s.dialRaw()
		if err != nil {
			t.Fatal(err)
		}
		publishers = append(publishers, c)
	}
	for _, c := range publishers {
		go c.Write(frames) // blocks while the message waits
	}
	brokertest.Eventually(t, "all but a few messages to wait", func() bool { return strings.Count(s.Stderr.String(), clientLimit) >= 37 })
}

// Together the messages are several times the limit, but the publishers take turns.
func TestManyPublishersOfLargeMessages(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.asFlooder().Connect(t)
	c.Declare("q", brokertest.QueueSpec{})
	frames := messageFrames(1, "q", false, 8<<20)
	var publishers sync.WaitGroup
	for range 12 {
		publishers.Go(func() {
			publisher, err := s.dialRaw()
			if err == nil {
				err = publisher.call(frames[:len(frames):len(frames)])
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	publishers.Wait()
	c.WantReady("q", 12)
}

func TestReturnsThatAreNeverRead(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	frames := messageFrames(1, "nowhere", true, 8<<20)
	for n := 0; n < 60 && !strings.Contains(s.Stderr.String(), clientLimit); n++ {
		if c, err := s.dialRaw(); err == nil {
			_ = c.Write(frames) // the broker may close the connection first
		}
	}
	s.awaitLog(clientLimit)
}

func TestDeliveriesThatAreNeverAcked(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.asFlooder().Connect(t)
	c.Declare("s", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	publisher, err := s.dialRaw()
	if err == nil {
		err = publisher.call(bytes.Repeat(messageFrames(1, "s", false, 1), 20_000))
	}
	if err != nil {
		t.Fatal(err)
	}
	// Every consumer of a stream gets every message, so a few messages make many deliveries.
	consume := wire.AppendMethod(nil, 1, &wire.BasicQos{PrefetchCount: 65535})
	consume = wire.AppendMethod(consume, 1, &wire.BasicConsume{Queue: "s", Arguments: wire.Table{"x-stream-offset": "first"}})
	for range 200 {
		if consumer, err := s.dialRaw(); err == nil {
			_ = consumer.Write(consume)
			go io.Copy(io.Discard, consumer.Socket)
		}
	}
	s.awaitLog("max-client-memory of the virtual host is nearly used up")
}

// TLS cannot send from the log's mapping, but must not copy a whole body for each slow consumer either.
func TestLargeDeliveriesThatAreNeverReadOverTLS(t *testing.T) {
	t.Parallel()
	authority := brokertest.NewAuthority(t)
	s := newSite(t, authority.ServerFlags(t)...)
	c := s.asFlooder().Connect(t)
	c.Declare("s", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	c.ConfirmMode()
	c.SendConfirmed("", "s", amqp.Publishing{Body: make([]byte, 15<<20)})
	consume := wire.AppendMethod(nil, 1, &wire.BasicQos{PrefetchCount: 1})
	consume = wire.AppendMethod(consume, 1, &wire.BasicConsume{Queue: "s", Arguments: wire.Table{"x-stream-offset": "first"}})
	for range 24 {
		conn, err := tls.Dial("tcp", s.TLSAddress(), authority.ClientConfig(t, nil))
		if err != nil {
			t.Fatal(err)
		}
		consumer, err := s.openRaw(conn)
		if err == nil {
			_ = consumer.Write(consume)
			err = consumer.Await(wire.BasicDeliverID)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
