package amqp091

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/amqp"
)

// hangUpTimeout is how long a client may take to close the socket once its connection.close is answered (ERR-08).
const hangUpTimeout = 30 * time.Second

// underWay is for how long after our connection.close what a client sends may have been on its way. Who goes on after that
// does not read, and would take what is thrown away here for sent.
const underWay = time.Second

// goesOn reports whether the client cannot have read our connection.close, or does not mind it.
func (c *conn) goesOn() bool { return time.Since(c.closedAt) > underWay }

// publishesBlindly reports whether the client publishes without confirms: it learns that messages are lost from a write
// that fails, so no more of them may be taken from the socket once they count no more.
func (c *conn) publishesBlindly() bool {
	for _, ch := range c.channels {
		if len(ch.content.method.Keys) > 0 && !ch.confirms && !ch.Transactional() {
			return true
		}
	}
	return false
}

// sayStopped tells the client that the server shuts down (chapter 4.5), and waits for its answer. What has arrived before
// still counts. why says why the connection was about to end.
func (c *conn) sayStopped(why error) error {
	c.stopped, c.leaving = true, true
	c.mail.waiting.Store(false)
	if c.state == running {
		c.setReadDeadline(time.Now().Add(time.Millisecond))
		if c.in.fill(c.from) == nil {
			_ = c.handleInput() // a fault that the client is told of changes the state
			c.releaseNotices()
		}
	}
	switch c.state {
	case ended:
		return why
	case closing:
		if errors.Is(why, errEnd) {
			return why
		}
		c.setReadDeadline(time.Now().Add(lingerTimeout))
	default:
		if err := c.closeConnection(shutdown); err != nil {
			return err
		}
	}
	return c.readOn()
}

// shutdown is what clients are told when the broker stops.
var shutdown = amqp.Errorf(amqp.ConnectionForced, 0, "broker forced connection closure with reason 'shutdown'")

// failWrites makes the client's next write to the socket fail, as far as it has one: it has not heard that the connection
// is closed. What we have sent stays readable.
func failWrites(nc net.Conn) {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	if tcp, ok := nc.(*net.TCPConn); ok {
		tcp.SetLinger(0)
		tcp.Close()
	}
}

// dropInput reads and drops what comes until the peer hangs up or the read deadline has passed.
func dropInput(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		if socket, err := tcp.SyscallConn(); err == nil {
			dropInputOf(socket)
			return
		}
	}
	buf := make([]byte, 512) // most clients send nothing more
	for {
		if _, err := nc.Read(buf); err != nil {
			return
		}
	}
}

// dropInputOf is dropInput without a buffer and without copying: the kernel throws away what it has.
func dropInputOf(socket syscall.RawConn) {
	const most = 1 << 20 // at once; the deadline is looked at in between
	for ended := false; !ended; {
		err := socket.Read(func(fd uintptr) bool {
			n, _, errno := unix.Syscall6(unix.SYS_RECVFROM, fd, 0, most, unix.MSG_TRUNC, 0, 0)
			if errors.Is(errno, unix.EAGAIN) {
				return false
			}
			ended = errno != 0 && errno != unix.EINTR || errno == 0 && n == 0
			return true
		})
		ended = ended || err != nil
	}
}
