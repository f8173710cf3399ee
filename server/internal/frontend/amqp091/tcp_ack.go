package amqp091

import (
	"crypto/tls"
	"net"

	"golang.org/x/sys/unix"
)

// acknowledgeInput has the kernel acknowledge at once what was read. It would rather wait up to 40 ms for an answer to send
// along. But a client that asks one thing after another, and whose own kernel gathers small writes (Nagle's algorithm),
// does not send the next one before that. It costs a system call, so it is only done while a client asks.
func (c *conn) acknowledgeInput() {
	nc := c.net
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	if tcp, ok := nc.(*net.TCPConn); ok {
		if socket, err := tcp.SyscallConn(); err == nil {
			_ = socket.Control(quickAck)
		}
	}
}

func quickAck(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }
