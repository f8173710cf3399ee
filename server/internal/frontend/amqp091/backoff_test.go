package amqp091_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// inTimeOf is like inFakeTime, but uses the broker of an existing server.
func inTimeOf(t *testing.T, outside *server, test func(t *testing.T, s *server)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		test(t, serverOf(t, outside.broker, 48*time.Hour))
	})
}

// login tries a password from an address and returns how long the reply took.
func (s *server) login(t *testing.T, from net.IP, password string) (took time.Duration, in bool) {
	t.Helper()
	p := s.dialFrom(t, &net.TCPAddr{IP: from, Port: 4711})
	p.header()
	start := time.Now()
	p.send(0, plain("ann", password))
	m := p.method("answer", 0)
	took, in = time.Since(start), m.ID() == amqp.ConnectionTuneID
	p.Socket.Close()
	<-p.ended
	return took, in
}

func TestLoginsFromAnAddressWaitAfterFailures(t *testing.T) { // ERR-10
	outside := newOwnServer(t)
	outside.account("ann")
	inTimeOf(t, outside, func(t *testing.T, s *server) {
		guesser, neighbour := net.IPv4(192, 0, 2, 1), net.IPv4(192, 0, 2, 2)
		want := func(from net.IP, password string, least time.Duration) {
			t.Helper()
			took, in := s.login(t, from, password)
			if in != (password == "ann") || took < least || took > least+10*time.Millisecond {
				t.Errorf("login of %v with %q: %v after %v, want it after %v", from, password, in, took, least)
			}
		}
		const late = time.Second // every refusal is delayed
		for range 5 {
			want(guesser, "guess", late)
		}
		want(guesser, "guess", late+500*time.Millisecond)
		want(guesser, "guess", late+time.Second)
		want(neighbour, "ann", 0)
		for range 10 {
			s.login(t, guesser, "guess")
		}
		want(guesser, "ann", 5*time.Second) // the right password waits only once
		want(guesser, "ann", 0)
	})
}

func TestLoginThatWaitsStillHasTimeToOpenItsConnection(t *testing.T) { // HDR-05
	outside := newOwnServer(t)
	outside.account("ann")
	outside.permit("ann", "", "", "")
	inTimeOf(t, outside, func(t *testing.T, s *server) {
		from := net.IPv4(192, 0, 2, 1)
		for range 10 {
			s.login(t, from, "guess")
		}
		p := s.dialFrom(t, &net.TCPAddr{IP: from, Port: 4711})
		p.header()
		<-time.After(4 * time.Second)
		p.send(0, plain("ann", "ann"))
		p.method("connection.tune", 0) // after 9 s
		<-time.After(4 * time.Second)
		p.send(0, &amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 4096}, &amqp.ConnectionOpen{VirtualHost: "/"})
		p.expect(0, &amqp.ConnectionOpenOk{})
	})
}

func TestStopDoesNotWaitForALogin(t *testing.T) {
	outside := newOwnServer(t)
	inTimeOf(t, outside, func(t *testing.T, s *server) {
		from := net.IPv4(192, 0, 2, 1)
		for range 10 {
			s.login(t, from, "guess")
		}
		p := s.dialFrom(t, &net.TCPAddr{IP: from, Port: 4711})
		p.header()
		go p.send(0, plain("ann", "ann"))
		<-time.After(time.Second)
		start := time.Now()
		s.stopper.Stop()
		<-p.ended
		wantAfter(t, "connection ended", start, 0, 2*time.Second)
	})
}
