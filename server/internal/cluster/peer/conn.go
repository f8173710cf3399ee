package peer

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/transport"
)

// conn is a connection between two nodes. Only the services Raft and Clients use it as a net.Conn; see [conn.handOut].
type conn struct {
	network *Network
	tcp     *net.TCPConn
	raw     syscall.RawConn
	tls     *transport.TLS

	readMu sync.Mutex
	read   readCall
	ready  func(fd uintptr) bool // readReady; created once, because each closure is an allocation

	writeMu sync.Mutex

	isRaft, hasClients, dead atomic.Bool
	// The network's watch goroutine owns these.
	skipChecks   int
	silentChecks int // consecutive checks that found a retransmission unanswered
}

// readCall holds the argument and results of one Read.
type readCall struct {
	buf []byte
	n   int
	err error
}

// side is transport.Client or transport.Server.
type side func(net.Conn, syscall.RawConn, *tls.Config) *transport.TLS

// handOut returns the connection as its service uses it. net/http does its own batching.
func (c *conn) handOut(service Service) net.Conn {
	if service == Raft || service == Clients {
		return c
	}
	return c.tls
}

// Read returns all the input that has arrived and fits, not only one TLS record.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.readMu.Lock()
	defer c.readMu.Unlock()
	c.read = readCall{buf: p}
	err := c.raw.Read(c.ready)
	c.read.buf = nil
	if err != nil {
		return 0, c.cause(err)
	}
	return c.read.n, c.cause(c.read.err)
}

func (c *conn) readReady(fd uintptr) bool {
	c.read.n, c.read.err = c.tls.ReadReady(fd, c.read.buf)
	return c.read.err != transport.ErrWouldBlock
}

// Write sends many TLS records with each system call. After an error, a timeout too, all later writes fail.
func (c *conn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if len(p) <= transport.RecordSize {
		n, err := c.tls.Write(p)
		return n, c.cause(err)
	}
	c.tls.Gather()
	n, err := c.tls.Write(p)
	if flushErr := c.tls.Flush(); flushErr != nil {
		return 0, c.cause(flushErr)
	}
	return n, c.cause(err)
}

// TryWrite is [transport.TLS.TryWrite].
func (c *conn) TryWrite(p []byte) (n, unsent int) {
	if !c.writeMu.TryLock() {
		return 0, 0
	}
	defer c.writeMu.Unlock()
	return c.tls.TryWrite(p)
}

// Flush sends what TryWrite has left.
func (c *conn) Flush() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.cause(c.tls.Flush())
}

// CloseWrite makes the other node read io.EOF after all that has been written.
//
// Neither it nor Close sends TLS's close_notify, which would wait for a peer that does not read. Raft's messages state their lengths.
func (c *conn) CloseWrite() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.tcp.CloseWrite()
}

// Close never waits for the other node. It interrupts Read and Write.
func (c *conn) Close() error {
	c.network.forget(c)
	return c.tcp.Close()
}

func (c *conn) LocalAddr() net.Addr                { return c.tcp.LocalAddr() }
func (c *conn) RemoteAddr() net.Addr               { return c.tcp.RemoteAddr() }
func (c *conn) SetDeadline(t time.Time) error      { return c.tcp.SetDeadline(t) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.tcp.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.tcp.SetWriteDeadline(t) }

// cause replaces the error of a connection that was shut down because it was dead.
func (c *conn) cause(err error) error {
	if err != nil && c.dead.Load() {
		return errDead
	}
	return err
}

func isReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
