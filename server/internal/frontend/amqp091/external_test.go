package amqp091_test

import (
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// These frame-level tests also apply to other brokers. If MILLRACE_TEST_URL is
// set, as by TestScenariosOnRabbitMQ, the peers connect to that broker. It is shared, so
// tests run one at a time and their declarations are deleted afterwards.

// externalAddress returns the host and port of the external broker, or "".
func externalAddress(t testing.TB) string {
	t.Helper()
	text := os.Getenv("MILLRACE_TEST_URL")
	if text == "" {
		return ""
	}
	parsed, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Host
}

// onExternal serializes the tests that use the external broker.
var onExternal = make(chan struct{}, 1)

func externalServer(t testing.TB, address string) *server {
	t.Helper()
	onExternal <- struct{}{}
	s := &server{t: t, external: address, eventTimeout: externalTimeout}
	t.Cleanup(func() {
		s.tidy()
		<-onExternal
	})
	return s
}

// externalTimeout is short because a difference shows up as a timeout.
// RabbitMQ disconnects three seconds after a handshake error.
const externalTimeout = 5 * time.Second

// dialExternal is like dialFrom, but connects to the external broker.
func (s *server) dialExternal(t testing.TB, from net.Addr) *peer {
	t.Helper()
	if from != nil {
		t.Skip("connects from elsewhere")
	}
	nc, err := net.DialTimeout("tcp", s.external, s.eventTimeout)
	if err != nil {
		t.Fatal(err)
	}
	p := &peer{Conn: amqp091test.New(nc, s.eventTimeout), t: t, sent: s.declared.note, external: true}
	p.ended = p.ReadAhead()
	t.Cleanup(func() {
		nc.Close()
		<-p.ended
	})
	return p
}

// declarations holds the methods that undo the declarations of a test's peers.
type declarations struct {
	sync.Mutex
	undo []amqp.Method
}

// note records the declarations in the given frames and ignores everything
// else.
func (d *declarations) note(octets []byte) {
	d.Lock()
	defer d.Unlock()
	for {
		frame, n, err := amqp.ParseFrame(octets, 0)
		if err != nil || n == 0 {
			return
		}
		octets = octets[n:]
		if frame.Type != amqp.FrameMethod {
			continue
		}
		switch m, _ := amqp.DecodeMethod(frame.Payload); m := m.(type) {
		case *amqp.QueueDeclare:
			d.undo = append(d.undo, &amqp.QueueDelete{Queue: strings.Clone(m.Queue)})
		case *amqp.ExchangeDeclare:
			d.undo = append(d.undo, &amqp.ExchangeDelete{Exchange: strings.Clone(m.Exchange)})
		}
	}
}

// tidy deletes the declared objects. It ignores a refusal, which means that the
// declaration failed too. For queues locked by a closing connection, it
// retries.
func (s *server) tidy() {
	s.declared.Lock()
	undo := s.declared.undo
	s.declared.Unlock()
	if len(undo) == 0 {
		return
	}
	p := s.dialExternal(s.t, nil)
	p.sent = nil
	p.handshake()
	deadline := time.Now().Add(s.eventTimeout)
	for i := 0; i < len(undo); {
		p.openChannel(1)
		p.send(1, undo[i])
		answer := p.method("answer to a deletion", 1)
		if refusal, ok := answer.(*amqp.ChannelClose); ok {
			p.send(1, &amqp.ChannelCloseOk{})
			if refusal.ReplyCode == amqp.ResourceLocked && time.Now().Before(deadline) {
				continue
			}
		} else {
			p.send(1, &amqp.ChannelClose{ReplyCode: amqp.ReplySuccess})
			p.expect(1, &amqp.ChannelCloseOk{})
		}
		i++
	}
}

var startLine = regexp.MustCompile(`connection\.start .*`)

// withoutStart removes the broker's self-description in connection.start from a
// transcript.
func withoutStart(transcript string) string {
	return startLine.ReplaceAllString(transcript, "connection.start")
}
