package client

import (
	"cmp"
	"context"
	"net"
	"sync"
	"syscall"

	"github.com/millrace-mq/millrace/internal/transport"
)

// tlsConn reads and writes many TLS records with one system call.
type tlsConn struct {
	*transport.TLS
	raw     syscall.RawConn
	writing sync.Mutex
}

// startTLS completes a handshake on tcp, or closes it.
func startTLS(ctx context.Context, tcp *net.TCPConn, a Address) (net.Conn, error) {
	config := a.TLS.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(a.Host) // the address was dialled, so it is valid
	}
	raw, _ := tcp.SyscallConn() // fails only for a zero TCPConn
	c := &tlsConn{TLS: transport.Client(tcp, raw, config), raw: raw}
	if err := c.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, err
	}
	return c, nil
}

// Read implements net.Conn.
func (c *tlsConn) Read(p []byte) (n int, err error) {
	failed := c.raw.Read(func(fd uintptr) bool {
		n, err = c.ReadReady(fd, p)
		return err != transport.ErrWouldBlock
	})
	return n, cmp.Or(failed, err)
}

// Write implements net.Conn.
func (c *tlsConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if len(p) <= transport.RecordSize {
		return c.TLS.Write(p)
	}
	c.Gather()
	n, err := c.TLS.Write(p)
	return n, cmp.Or(err, c.Flush())
}
