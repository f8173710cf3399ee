package amqp091_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
)

// goodbye closes the connection cleanly from the client side.
func (p *peer) goodbye() {
	p.t.Helper()
	p.call(0, &amqp.ConnectionClose{ReplyCode: amqp.ReplySuccess}, &amqp.ConnectionCloseOk{})
}

// hasEnded reports whether the server has closed the socket.
func (p *peer) hasEnded() bool {
	_, ended := p.Buffered()
	return ended != nil
}

func TestClientHangsUpAfterItsClose(t *testing.T) { // ERR-08
	publish := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, "on its way")
	for _, test := range []struct {
		name  string
		begin func(*testing.T, *server) *peer
	}{
		{"running", func(t *testing.T, s *server) *peer {
			p := s.runningWith(t, 0)
			p.openChannel(1)
			return p
		}},
		{"with heartbeats", func(t *testing.T, s *server) *peer { return s.runningWith(t, 5) }},
		{"in the handshake", func(t *testing.T, s *server) *peer {
			p := s.dial(t)
			p.header()
			return p
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				p := test.begin(t, s)
				p.goodbye()
				start := time.Now()
				for time.Since(start) < 29*time.Second {
					p.raw(publish)            // ignored, and does not extend the timeout
					<-time.After(time.Second) // fake time
				}
				if p.hasEnded() {
					t.Error("the server hung up")
				}
				if n := len(amqp091.Sinks(&s.stopper)); n > 0 {
					t.Errorf("%d connections are kept", n)
				}
				p.expectEnd()
				wantAfter(t, "hung up", start, 30*time.Second, 30*time.Second)

				p = test.begin(t, s)
				p.goodbye()
				start = time.Now()
				p.Socket.Close()
				<-p.ended
				wantAfter(t, "ended with its client", start, 0, 0)

				p = test.begin(t, s)
				p.goodbye()
				start = time.Now()
				s.stopper.Stop()
				p.expectEnd()
				wantAfter(t, "ended with the server", start, 0, time.Second)
			})
		})
	}
}

func TestClosedConnectionCountsNoMore(t *testing.T) { // ERR-08
	s := newServerOn(t, broker.Config{Limits: access.NodeLimits{Connections: 1}})
	for range 3 {
		s.connect(t).goodbye() // the socket stays open
	}
}

// sockets are the kinds of connection that real clients have.
var sockets = map[string]func(*server, testing.TB) *peer{"TCP": (*server).dialTCP, "TLS": (*server).dialTLS}

// dialTLS connects through a socket with TLS.
func (s *server) dialTLS(t testing.TB) *peer {
	t.Helper()
	mine, theirs := socketPair(t)
	return s.speakTLS(t, mine, theirs)
}

// speakTLS is speak with TLS on both sides.
func (s *server) speakTLS(t testing.TB, mine, theirs net.Conn) *peer {
	t.Helper()
	certified := httptest.NewTLSServer(nil) // borrow its certificate
	certified.Close()
	return s.speak(t, tls.Client(mine, &tls.Config{InsecureSkipVerify: true}), frontend.AddTLS(theirs, &tls.Config{Certificates: certified.TLS.Certificates}))
}

func TestInputBehindACloseIsDropped(t *testing.T) { // ERR-08: a socket closed with unread input would be reset
	if testing.Short() {
		t.Skip("sends megabytes; skipped with -short")
	}
	for name, dial := range sockets {
		t.Run(name, func(t *testing.T) {
			p := dial(newOwnServer(t), t)
			p.handshake()
			p.openChannel(1)
			p.goodbye()
			p.Socket.SetDeadline(time.Now().Add(eventTimeout))
			for range 100 {
				if _, err := p.Socket.Write(make([]byte, 1<<20)); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.Socket.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			if err := p.AwaitEnd(); !errors.Is(err, io.EOF) {
				t.Errorf("connection ended by %v", err)
			}
		})
	}
}

func TestAlarmDoesNotReachAConnectionThatEnds(t *testing.T) { // ERR-08, CONN-20
	inFakeTime(t, func(t *testing.T, s *server) {
		watch := s.alarmed()
		p := s.runningWith(t, 0)
		p.openChannel(1)
		p.goodbye()
		clear := watch.Full()
		start := time.Now()
		p.publish(1, "", "nobody", "was on its way")
		p.silence(20 * time.Second)
		clear()
		p.expectEnd() // neither blocked nor unblocked
		wantAfter(t, "hung up", start, 30*time.Second, 30*time.Second)
	})
}

func TestStopEndsABlockedConnection(t *testing.T) { // ERR-07, CONN-20
	inFakeTime(t, func(t *testing.T, s *server) {
		defer s.alarmed().Full()()
		p := s.runningWith(t, 0)
		p.openChannel(1)
		p.publish(1, "", "nobody", "m")
		p.expect(0, lowOnDisk)
		s.stopper.Stop()
		p.expectConnectionClose(closed{amqp.ConnectionForced, 0, "*"})
	})
}

func TestRefusedLoginEnds(t *testing.T) { // CONN-07
	for name, longest := range map[string]time.Duration{"client can be told, and does not answer": 31 * time.Second, "client cannot": time.Second} {
		capable := longest > time.Second
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				p := s.dial(t)
				p.header()
				login := plain("guest", "wrong")
				login.ClientProperties = amqp.Table{"capabilities": amqp.Table{"authentication_failure_close": capable}}
				start := time.Now()
				p.send(0, login)
				if capable {
					p.method("connection.close", 0)
				}
				p.expectEnd()
				wantAfter(t, "hung up", start, longest, longest)
			})
		})
	}
}

func TestWhoGoesOnAfterTheServersCloseIsCutOff(t *testing.T) { // ERR-07: its writes would be discarded
	t.Parallel()
	for name, end := range map[string]func(*server, *peer){
		"server stops": func(s *server, _ *peer) { s.stopper.Stop() },
		"operator closes": func(s *server, _ *peer) {
			for _, sink := range amqp091.Sinks(&s.stopper) {
				sink.CloseConnection(amqp091.ConnectionForced("enough"))
			}
		},
		"client's fault":  func(_ *server, p *peer) { p.send(1, &amqp.ChannelOpen{}) },
		"malformed frame": func(_ *server, p *peer) { p.raw([]byte{9, 0, 0, 0, 0, 0, 0, 0xCE}) },
	} {
		cutOff := func(t *testing.T, dial func(*server, testing.TB) *peer) {
			s := newOwnServer(t)
			p := dial(s, t)
			p.handshake()
			p.openChannel(1)
			p.publish(1, "", "nobody", "m")
			p.expectNothing(1)
			end(s, p)
			p.method("connection.close", 0) // the close is always readable
			publish := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, "m")
			start := time.Now()
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for {
				if _, err := p.Socket.Write(publish); err != nil {
					break
				}
				if time.Since(start) > 10*time.Second {
					t.Fatal("writes succeed for ever")
				}
				<-tick.C // pause: paces writes to a real socket
			}
		}
		for socket, dial := range sockets {
			t.Run(name+"/"+socket, func(t *testing.T) {
				t.Parallel()
				cutOff(t, dial)
			})
		}
	}
}

func TestServerHangsUpWhenItsCloseIsAnswered(t *testing.T) { // ERR-07
	inFakeTime(t, func(t *testing.T, s *server) {
		p := s.runningWith(t, 0)
		start := time.Now()
		s.stopper.Stop()
		p.method("connection.close", 0)
		<-time.After(300 * time.Millisecond) // fake time
		if p.hasEnded() {
			t.Error("the server did not wait for the answer")
		}
		p.send(0, &amqp.ConnectionCloseOk{})
		p.expectEnd()
		wantAfter(t, "hung up", start, 300*time.Millisecond, 310*time.Millisecond)
	})
}

func TestHandshakeWithoutSenseEndsThreeSecondsLater(t *testing.T) { // CONN-09
	for name, nonsense := range map[string][]byte{
		"method out of order": encode(0, &amqp.ConnectionOpen{VirtualHost: "/"}),
		"channel":             encode(1, &amqp.ChannelOpen{}),
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				p := s.dial(t)
				p.header()
				start := time.Now()
				p.raw(nonsense)
				p.expectEnd()
				wantAfter(t, "hung up", start, 3*time.Second, 3*time.Second)
			})
		})
	}
}
