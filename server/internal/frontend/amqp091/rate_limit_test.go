package amqp091_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// limit applies an access change directly, bypassing the log, which does not
// use fake time.
func (s *server) limit(c access.Change) {
	s.t.Helper()
	if err := s.broker.Control().Apply(c); err != nil {
		s.t.Fatal(err)
	}
}

// limitUser sets guest's limits. An empty set removes them.
func (s *server) limitUser(l access.Limits) { s.limit(access.SetUserLimits{User: "guest", Limits: l}) }

// burst encodes the given number of unroutable publishes, followed by a method
// that has a reply.
func burst(messages int, body string) []byte {
	var out []byte
	for range messages {
		out = append(out, message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "nobody")}, amqp.Properties{}, body)...)
	}
	return append(out, encode(1, &amqp.AccessRequest{})...)
}

// answered waits for the reply that ends a burst, skipping heartbeats.
func (p *peer) answered() {
	p.t.Helper()
	if m := p.afterHeartbeats("answer"); m.ID() != amqp.AccessRequestOkID {
		p.t.Fatalf("server sends %v", m)
	}
}

func TestPublisherAboveALimitStandsStillAndOthersDoNot(t *testing.T) {
	for name, c := range map[string]struct {
		limits   access.Limits
		messages int
		body     string
		want     time.Duration // the first second's worth is free
	}{
		"messages":          {access.Limits{access.MaxPublishRate: 10}, 310, "m", 30 * time.Second},
		"bytes":             {access.Limits{access.MaxPublishBytes: 100}, 31, "0123456789", 2100 * time.Millisecond},
		"the stricter one":  {access.Limits{access.MaxPublishRate: 10, access.MaxPublishBytes: 10}, 21, "0123456789", 20 * time.Second},
		"as many as it may": {access.Limits{access.MaxPublishRate: 10}, 10, "m", 0},
		"no limit":          {access.Limits{access.MaxPublishRate: -1}, 1000, "m", 0},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				s.limitUser(c.limits)
				publisher, other := s.runningWith(t, 10), s.runningWith(t, 10)
				publisher.openChannel(1)
				other.openChannel(1)
				start := time.Now()
				go publisher.raw(burst(c.messages, c.body)) // a pipe has no buffer
				other.raw(burst(0, ""))
				other.answered()
				wantAfter(t, "answer to another connection of the same user", start, 0, 0)
				publisher.answered()
				wantAfter(t, "answer behind the publishes", start, c.want, c.want+10*time.Millisecond)
				other.Socket.Close()
			})
		})
	}
}

func TestConnectionsOfAVirtualHostShareItsLimit(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		s.limit(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxPublishRate: 10}})
		start := time.Now()
		var all []*peer
		for range 4 {
			p := s.runningWith(t, 0)
			p.openChannel(1)
			go p.raw(burst(30, "m"))
			all = append(all, p)
		}
		for _, p := range all {
			p.answered()
		}
		wantAfter(t, "120 messages", start, 11*time.Second, 11*time.Second+10*time.Millisecond)
		start = time.Now()
		p := s.runningWith(t, 0) // a new connection does not reset the limit
		p.openChannel(1)
		go p.raw(burst(10, "m"))
		p.answered()
		wantAfter(t, "10 more", start, 950*time.Millisecond, 1010*time.Millisecond)
	})
}

func TestChangedLimitCountsAtOnceForWhoStandsStill(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		s.limitUser(access.Limits{access.MaxPublishRate: 0})
		p := s.runningWith(t, 10)
		p.openChannel(1)
		go p.raw(burst(20, "m"))
		if n := p.silence(time.Hour); n < 700 { // the client is neither notified nor dropped for missed heartbeats
			t.Errorf("%d heartbeats in an hour", n)
		}
		start := time.Now()
		s.limitUser(access.Limits{access.MaxPublishRate: 10, access.MaxConnections: 5})
		p.answered() // one message was accepted under the old limit, and ten are free
		wantAfter(t, "answer under the new limit", start, 900*time.Millisecond, 1200*time.Millisecond)
		s.limitUser(access.Limits{access.MaxPublishRate: 0})
		go p.raw(burst(20, "m"))
		p.silence(time.Hour)
		start = time.Now()
		s.limitUser(nil)
		p.answered()
		wantAfter(t, "answer without a limit", start, 0, 250*time.Millisecond)
	})
}

func TestHeldBackConnectionHearsOfItsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(s *server, p *peer)
		most time.Duration
	}{
		"server stops": {func(s *server, _ *peer) { s.stopper.Stop() }, 2 * time.Second},
		"operator closes it": {func(s *server, _ *peer) {
			for _, c := range s.broker.Connections() {
				c.End("enough")
			}
		}, 11 * time.Second},
		"socket breaks": {func(_ *server, p *peer) { p.Socket.Close() }, 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				s.limitUser(access.Limits{access.MaxPublishRate: 0})
				p := s.runningWith(t, 10)
				p.openChannel(1)
				go p.raw(burst(2, "m"))
				p.silence(time.Minute)
				start := time.Now()
				c.end(s, p)
				<-p.ended
				wantAfter(t, name, start, 0, c.most)
			})
		})
	}
}

// All publishes arrive even if the client disconnects right after the last one.
func TestWhatWasSentBeforeAHangUpArrivesInItsTime(t *testing.T) {
	t.Parallel()
	s := newOwnServer(t)
	p := s.dialTCP(t)
	p.handshake()
	p.openChannel(1)
	p.declare(1, "q")
	s.limitUser(access.Limits{access.MaxPublishRate: 200})
	const messages = 400
	for i := range messages {
		p.publish(1, "", "q", fmt.Sprint(i))
	}
	start := time.Now()
	p.Socket.Close()
	<-p.ended
	if after := time.Since(start); after < 500*time.Millisecond {
		t.Errorf("all is handled after %v", after)
	}
	s.limitUser(nil)
	s.connect(t).expectReady(1, "q", messages, 0)
}
