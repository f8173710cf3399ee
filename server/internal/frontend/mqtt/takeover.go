package mqtt

import (
	"time"

	"github.com/millrace-mq/millrace/server/mqtt"
)

// Two devices with one identifier throw each other out for ever. They are named in the log, and slowed down.
const (
	rivalsFrom  = 10 // takeovers that follow each other closely
	rivalsGap   = 10_000
	rivalsPause = time.Second
	rivalsTold  = 60_000 // ms between two lines in the log
)

// rivalry is the takeovers that have led to a connection. Immutable.
type rivalry struct {
	count    int
	at, told int64 // in ms
}

// takeOver ends the connection that has the client's identifier.
func (c *conn) takeOver(other *conn, id string, fresh bool) {
	s := c.server
	now := rivalry{count: 1, at: s.broker.Now()}
	if before := other.rivalry; before != nil && now.at-before.at < rivalsGap {
		now.count, now.told = before.count+1, before.told
	}
	if now.count >= rivalsFrom && now.at-now.told >= rivalsTold {
		now.told = now.at
		c.Logger().Warn("two clients seem to have the same identifier", "client", id, "other", other.Facts().Peer, "takeovers", now.count)
	}
	c.rivalry = &now
	s.takeovers.Add(1)
	other.Interrupt(&ending{code: mqtt.SessionTakenOver, text: "another connection has the same client identifier", fresh: fresh})
}

// awaitRivals holds the answer to CONNECT back if the client keeps being thrown out.
func (c *conn) awaitRivals() {
	if c.rivalry != nil && c.rivalry.count >= rivalsFrom {
		_ = c.Pause(rivalsPause) // the next read tells why it was cut short
	}
}
