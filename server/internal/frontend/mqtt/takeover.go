package mqtt

import (
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// Two devices with the same client identifier disconnect each other forever. The server logs them and slows them down.
const (
	takeoverThreshold   = 10 // takeovers in quick succession
	takeoverGap         = 10_000
	takeoverDelay       = time.Second
	takeoverLogInterval = 60_000 // ms between log lines
)

// takeoverStreak records the series of takeovers that led to a connection. It is immutable.
type takeoverStreak struct {
	count    int
	at, told int64 // last takeover and last log line, in ms
}

// takeOver closes the other connection that uses the client's identifier.
func (c *conn) takeOver(other *conn, id string, fresh bool) {
	s := c.server
	now := takeoverStreak{count: 1, at: s.broker.Now()}
	if before := other.takeoverStreak; before != nil && now.at-before.at < takeoverGap {
		now.count, now.told = before.count+1, before.told
	}
	if now.count >= takeoverThreshold && now.at-now.told >= takeoverLogInterval {
		now.told = now.at
		c.Logger().Warn("two clients appear to use the same client ID", "client", id, "other", other.Facts().Peer, "takeovers", now.count)
	}
	c.takeoverStreak = &now
	s.takeovers.Add(1)
	other.Interrupt(&ending{code: mqtt.SessionTakenOver, text: "another client connected with the same client ID", fresh: fresh})
}

// delayAfterTakeovers delays CONNACK if the client identifier keeps being taken over.
func (c *conn) delayAfterTakeovers() {
	if c.takeoverStreak != nil && c.takeoverStreak.count >= takeoverThreshold {
		_ = c.Pause(takeoverDelay) // the next read reports any interruption
	}
}
