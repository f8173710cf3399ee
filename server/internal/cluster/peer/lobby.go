package peer

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// maxHandshakes limits the accepted connections that have not proved the secret yet.
	maxHandshakes = 128
	// handshakeGrace is how long a handshake may take before a new connection can displace it.
	handshakeGrace = time.Second
)

// lobby holds the accepted connections that are in their handshake.
//
// When it is full, a new connection displaces the oldest, so idle sockets cannot hold all places until they time out. It first waits for
// the oldest one's grace, so a crowd of relayed clients does not displace itself.
type lobby struct {
	mu     sync.Mutex
	guests []guest       // oldest first
	left   chan struct{} // capacity 1
}

type guest struct {
	conn  *conn
	since time.Time
}

// enter adds a connection, after waiting for handshakeGrace at most. Only one goroutine calls it.
func (l *lobby) enter(c *conn) {
	for {
		oldest, entered := l.tryEnter(c)
		if entered {
			return
		}
		select {
		case <-l.left:
		case <-time.After(handshakeGrace - time.Since(oldest.since)):
			if l.leave(oldest.conn) {
				oldest.conn.Close()
			}
		}
	}
}

func (l *lobby) tryEnter(c *conn) (oldest guest, entered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.guests) >= maxHandshakes {
		return l.guests[0], false
	}
	l.guests = append(l.guests, guest{conn: c, since: time.Now()})
	return guest{}, true
}

// leave removes a connection, and reports whether it was there.
func (l *lobby) leave(c *conn) bool {
	l.mu.Lock()
	i := slices.IndexFunc(l.guests, func(g guest) bool { return g.conn == c })
	if i >= 0 {
		l.guests = slices.Delete(l.guests, i, i+1)
	}
	l.mu.Unlock()
	chans.Signal(l.left)
	return i >= 0
}
