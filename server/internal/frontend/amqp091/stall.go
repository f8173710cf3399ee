package amqp091

import (
	"crypto/tls"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/amqp"
)

// A client may stop in the middle: of a frame, of a message whose other frames do not come, or of taking what is sent to it. Its
// heartbeats may go on, or it has none. Until then memory is held for it, and the log for what it has yet to be sent. So now and then
// the reader looks whether anything has moved since the last look. It costs a wake-up in half an hour, and nothing for each message.

// stall is what the last look has found. Owned by the connection's reader.
type stall struct {
	timer *time.Timer // asks for the next look
	frame uint64      // where in all that was received the frame began that was not complete
	taken uint64      // octets that the client's machine had taken
	full  bool        // octets waited for it to take more
	stood bool        // the reader stood still since then: the client could not go on
}

// progress is how far a channel's contents have come: it changes with each frame.
type progress struct {
	stage     contentStage
	missing   uint64 // octets of the body
	published uint64 // contents before this one
}

// watchForStalls begins to look.
func (c *conn) watchForStalls() {
	if c.cfg.StallTimeout > 0 {
		c.stall.timer = time.AfterFunc(c.cfg.StallTimeout, func() {
			c.mail.look.Store(true)
			c.wakeReader()
		})
	}
}

// lookForStalls ends the connection if its client has stopped in the middle since the last look.
func (c *conn) lookForStalls() error {
	if !c.mail.look.Swap(false) || c.state != running {
		return nil
	}
	s := &c.stall
	s.timer.Reset(c.cfg.StallTimeout)
	stood := s.stood
	s.stood = false

	taken, full := takenBy(c.net)
	stuck := full && s.full && taken == s.taken
	s.taken, s.full = taken, full
	if stuck {
		c.logger.Warn("client takes nothing of what is sent to it; connection ends", "after", c.cfg.StallTimeout)
		return errEnd
	}

	frame := uint64(0)
	if unread := len(c.in.unread()); unread > 0 {
		frame = c.facts.Received.Load() - uint64(unread)
	}
	stuck = frame > 0 && frame == s.frame && !stood
	s.frame = frame
	if stuck {
		c.deaf = true
		return c.closeConnection(amqp.Errorf(amqp.ResourceError, 0, "the rest of a frame has not come within %v", c.cfg.StallTimeout))
	}
	for number, ch := range c.channels {
		now := progress{ch.content.stage, ch.content.missing, ch.CountPublished()}
		stuck := now.stage != noContent && now == ch.looked && !stood
		if ch.looked = now; stuck {
			return c.closeConnection(amqp.Errorf(amqp.ResourceError, amqp.BasicPublishID,
				"the rest of a message on channel %d has not come within %v", number, c.cfg.StallTimeout))
		}
	}
	return nil
}

// takenBy tells how many octets the peer's machine has taken, and whether more wait for it. Where nobody knows, none wait.
func takenBy(nc net.Conn) (octets uint64, waiting bool) {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	socket, ok := nc.(syscall.Conn)
	if !ok {
		return 0, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, false
	}
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			octets, waiting = info.Bytes_acked, info.Notsent_bytes > 0 || info.Unacked > 0
		}
	})
	return octets, waiting
}
