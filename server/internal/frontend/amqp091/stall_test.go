package amqp091_test

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// beats sends heartbeats until the connection ends.
func (p *peer) beats() {
	for {
		select {
		case <-time.After(5 * time.Second):
			p.raw(amqp.AppendHeartbeat(nil))
		case <-p.ended:
			return
		}
	}
}

// closing waits for connection.close, skipping heartbeats.
func (p *peer) closing() *amqp.ConnectionClose {
	p.t.Helper()
	m := p.afterHeartbeats("connection.close")
	closed, ok := m.(*amqp.ConnectionClose)
	if !ok {
		p.t.Fatalf("server sends %v", m)
	}
	return closed
}

func TestMessageThatNeverEndsEndsItsConnection(t *testing.T) {
	whole := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, strings.Repeat("m", 5000))
	for name, c := range map[string]struct {
		begun []byte
		text  string
		beats bool // keep sending heartbeats, which is possible only between frames
	}{
		"without its header": {encode(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}), "the rest of a message on channel 1 did not arrive within 30m", true},
		"within the body":    {whole[:len(whole)-8-(5000-4088)], "the rest of a message on channel 1 did not arrive within 30m", true},
		"within a frame":     {whole[:len(whole)-1], "the rest of a frame did not arrive within 30m", false},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				heartbeat := uint16(0)
				if c.beats {
					heartbeat = 10
				}
				p := s.runningWith(t, heartbeat)
				p.openChannel(1)
				start := time.Now()
				p.raw(c.begun)
				if c.beats {
					go p.beats()
				}
				if m := p.closing(); m.ReplyCode != amqp.ResourceError || m.ReplyText != "RESOURCE_ERROR - "+c.text {
					t.Errorf("closed with %d %q", m.ReplyCode, m.ReplyText)
				}
				wantAfter(t, "closed", start, 30*time.Minute, time.Hour)
				p.raw(encode(0, &amqp.ConnectionCloseOk{}))
				<-p.ended
			})
		})
	}
}

func TestSlowOrSilentClientIsNotStalled(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		silent, slow := s.runningWith(t, 0), s.runningWith(t, 0)
		slow.openChannel(1)
		octets := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, strings.Repeat("m", 50_000))
		for len(octets) > 0 { // one frame per 15 minutes
			n := min(len(octets), 1024)
			slow.raw(octets[:n])
			octets = octets[n:]
			<-time.After(4 * time.Minute)
		}
		slow.expectNothing(1)
		silent.openChannel(1)
	})
}

func TestClientThatAnAlarmHoldsUpIsNotStalled(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		s.front.Alarms = alarm.New(alarm.Config{})
		clear := s.front.Alarms.Full()
		p := s.runningWith(t, 0)
		p.openChannel(1)
		whole := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, "m")
		go p.raw(append(whole, whole[:len(whole)-1]...)) // the rest may still be in the client's socket
		p.expect(0, lowOnDisk)
		p.silence(5 * time.Hour)
		clear()
		p.expect(0, &amqp.ConnectionUnblocked{})
		p.raw(whole[len(whole)-1:])
		p.expectNothing(1)
	})
}

// sleeper is a client socket that stops reading once it is put to sleep.
type sleeper struct {
	net.Conn
	asleep atomic.Bool
	end    chan struct{}
}

func (c *sleeper) Read(buf []byte) (int, error) {
	n, err := c.Conn.Read(buf)
	if c.asleep.Load() {
		<-c.end
	}
	return n, err
}

func TestClientThatTakesNothingLosesItsConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("sends megabytes; skipped with -short")
	}
	t.Parallel()
	s := newOwnServer(t)
	other := s.connect(t)
	other.declare(1, "q")
	s.front.StallTimeout = 300 * time.Millisecond
	mine, theirs := socketPair(t)
	socket := &sleeper{Conn: mine, end: make(chan struct{})}
	defer close(socket.end)
	p := s.speak(t, socket, theirs)
	p.handshake()
	p.openChannel(1)
	p.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
	socket.asleep.Store(true)
	const messages = 400
	for range messages { // more than both socket buffers hold
		other.publish(1, "", "q", strings.Repeat("m", 64<<10))
	}
	select {
	case <-p.ended:
	case <-time.After(eventTimeout):
		t.Fatal("the connection goes on")
	}
	other.expectReady(1, "q", messages, 0) // nothing was acknowledged
}
