package protocoltest_test

import (
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
)

// inFakeTime runs a test whose clock advances when all its goroutines wait. The broker runs outside the bubble, so the test must not
// attach links.
func inFakeTime(t *testing.T, test func(t *testing.T, dial func() *peer.Conn)) {
	t.Helper()
	t.Parallel()
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	mux, cfg := amqpmux.New(b), amqp1.Config{SASL: access.SASL{Mechanisms: []access.Mechanism{access.Plain}}}.WithDefaults()
	synctest.Test(t, func(t *testing.T) {
		front := frontend.NewConfig(b, new(frontend.Group), slog.New(slog.DiscardHandler))
		test(t, func() *peer.Conn {
			ours, theirs := net.Pipe()
			served := make(chan struct{})
			go func() {
				defer close(served)
				mux.Serve(&front, &amqpmux.Config{AMQP1: cfg}, 0, theirs)
			}()
			t.Cleanup(func() { <-served })
			c := peer.New(t, ours)
			c.Timeout = 48 * time.Hour
			return c
		})
	})
}

// wantDuration checks how long f takes.
func wantDuration(t *testing.T, what string, least, most time.Duration, f func()) {
	t.Helper()
	start := time.Now()
	f()
	if took := time.Since(start); took < least || took > most {
		t.Errorf("%s came after %v, want %v to %v", what, took, least, most)
	}
}

func TestT08Heartbeats(t *testing.T) { // A1-CONN-07, A1-FRAME-02
	test := func(t *testing.T, dial func() *peer.Conn) {
		c := dial()
		c.Handshake(peer.Options{Open: wire.Open{IdleTimeOut: 2000}})
		for n := range 4 {
			wantDuration(t, "a heartbeat", 900*time.Millisecond, 1900*time.Millisecond, func() {
				c.Await("a heartbeat", func() bool { return c.Heartbeats > n })
			})
		}
	}
	if external.AMQP != "" {
		test(t, setUp(t).dial)
	} else {
		inFakeTime(t, test)
	}
}

func TestHandshakeMustEndInTime(t *testing.T) { // A1-HDR-04
	inFakeTime(t, func(t *testing.T, dial func() *peer.Conn) {
		for name, begin := range map[string]func(*peer.Conn){
			"half a header": func(c *peer.Conn) { c.Raw([]byte("AMQP")) },
			"no login":      func(c *peer.Conn) { c.Mechanisms() },
			"no header":     func(c *peer.Conn) { c.SASL("PLAIN", guestResponse) },
			"no open":       func(c *peer.Conn) { c.Login("guest", "guest") },
			"only heartbeats": func(c *peer.Conn) {
				c.Login("guest", "guest")
				time.Sleep(9 * time.Second)
				c.Raw(wire.AppendHeartbeat(nil))
			},
		} {
			wantDuration(t, name+": the end", 10*time.Second, 10*time.Second+frontend.LingerTimeout, func() {
				c := dial()
				begin(c)
				c.ExpectHangUp()
			})
		}
	})
}

func TestFailedLoginIsAnsweredLate(t *testing.T) { // A1-SASL-05
	inFakeTime(t, func(t *testing.T, dial func() *peer.Conn) {
		wantDuration(t, "the refusal", time.Second, time.Second, func() { dial().SASL("PLAIN", "\x00guest\x00wrong") })
		wantDuration(t, "the login", 0, 0, func() { dial().Login("guest", "guest") })
	})
}

func TestSilentClientIsClosed(t *testing.T) { // A1-CONN-07, A1-CONN-08
	inFakeTime(t, func(t *testing.T, dial func() *peer.Conn) {
		c := dial()
		c.Handshake(peer.Options{})
		for _, b := range peer.RawFrame(7) { // any byte counts, and a heartbeat may have any channel
			time.Sleep(59 * time.Second)
			c.Raw([]byte{b})
		}
		wantDuration(t, "the close", time.Minute, 70*time.Second, func() { c.AwaitClose() })
		const text = "no frame received from client within idle timeout threshold"
		if err := c.ExpectClose(wire.ResourceLimitExceeded); err.Description != text || c.Heartbeats > 0 {
			t.Errorf("closed with %q after %d heartbeats", err.Description, c.Heartbeats)
		}
	})
}

func TestCloseWaitsForItsAnswer(t *testing.T) { // A1-CONN-11
	inFakeTime(t, func(t *testing.T, dial func() *peer.Conn) {
		c := dial()
		c.Handshake(peer.Options{Open: wire.Open{IdleTimeOut: 2000}})
		c.Send(0, &wire.Open{})
		c.AwaitClose()
		wantDuration(t, "the end", 30*time.Second, 30*time.Second+frontend.LingerTimeout, func() {
			time.Sleep(20 * time.Second)
			c.Send(0, &wire.Begin{})
			c.ExpectHangUp()
		})
		if c.Heartbeats > 0 {
			t.Errorf("%d heartbeats follow the close", c.Heartbeats)
		}
	})
}
