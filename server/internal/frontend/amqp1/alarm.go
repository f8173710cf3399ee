package amqp1

import (
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// During an alarm, publishers lose their credit and their sessions the incoming window, but the connection is still read (A1-CONN-13).

// alarmTolerance is how many bytes a connection may publish after an alarm has begun, because they were on their way. Beyond that, its
// client is ignoring the flow frames, and the connection is no longer read.
const alarmTolerance = 32 << 20

// countPublisher counts a link on which the client sends, as it begins (1) or ends (-1).
func (s *session) countPublisher(p *publisher, change int) {
	c, wasClosed := s.conn, s.windowClosed()
	if !p.stores() {
		s.controls += change
	} else {
		s.publishers += change
		if c.publishers += change; c.publishers == max(change, 0) {
			c.server.watchAlarms(c, change > 0)
		}
	}
	if change < 0 && wasClosed != s.windowClosed() && !s.ended { // a new link gets a flow anyway
		s.sendFlow(wire.Flow{})
	}
}

// windowClosed reports whether an alarm closes the incoming window. That would also stop commits and management requests, which may be
// what ends the alarm, so a session with such links loses only its publishers' credit.
func (s *session) windowClosed() bool {
	return s.publishers > 0 && s.controls == 0 && s.conn.Facts().Blocked.Load()
}

// noticeAlarms blocks or unblocks the connection. Only one that may publish is blocked.
func (c *conn) noticeAlarms() {
	var active alarm.Set
	if c.publishers > 0 {
		active = c.Config.Alarms.Active()
	}
	if (active != 0) != c.Facts().Blocked.Load() {
		c.SetBlocked(active)
	}
}

// checkAlarms is noticeAlarms, and stops reading a client that goes on publishing.
func (c *conn) checkAlarms() error {
	c.noticeAlarms()
	if c.inAlarm <= alarmTolerance {
		return nil
	}
	if err := c.flush(); err != nil { // deferred publishes keep an alarm of their own
		return err
	}
	return c.AwaitAlarms()
}

// Blocked implements [frontend.Handler].
func (c *conn) Blocked(alarm.Set) {
	c.inAlarm = 0
	c.renewCredit()
}

// renewCredit tells all publishers their current window and credit.
func (c *conn) renewCredit() {
	for _, s := range c.mu.sessions {
		if s.publishers == 0 || s.ended {
			continue
		}
		s.sendFlow(wire.Flow{})
		for _, l := range s.links {
			if !l.stopped.Load() && l.publisher != nil && l.publisher.stores() {
				l.grantCredit()
			}
		}
	}
}

// watchAlarms begins or ceases to wake a connection when the alarms change. A goroutine does that while there is any such connection.
func (s *Server) watchAlarms(c *conn, watch bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !watch {
		delete(s.mu.publishers, c)
		if len(s.mu.publishers) == 0 {
			close(s.mu.unwatch)
		}
		return
	}
	if s.mu.publishers[c] = struct{}{}; len(s.mu.publishers) == 1 {
		s.mu.unwatch = make(chan struct{})
		_, changed := s.broker.Alarms().Look()
		go s.wakePublishers(changed, s.mu.unwatch)
	}
}

func (s *Server) wakePublishers(changed, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-changed:
		}
		_, changed = s.broker.Alarms().Look()
		s.mu.Lock()
		for c := range s.mu.publishers {
			c.Wake()
		}
		s.mu.Unlock()
	}
}
