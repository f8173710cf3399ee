package httpconn

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

// limitedPort closes new connections while the port is at its limit.
type limitedPort struct {
	port
	limit  int64
	open   atomic.Int64
	warned time.Time // owned by the goroutine that accepts
}

// Listen returns a port whose connections begin as anonymous ones. The port l must accept TCP connections, and secure says that they carry
// TLS. At most limit of them are open at a time, unless it is 0.
func (a *Anonymous) Listen(l net.Listener, secure bool, limit int) net.Listener {
	p := port{l, a, secure}
	if limit == 0 {
		return p
	}
	return &limitedPort{port: p, limit: int64(limit)}
}

// Accept implements net.Listener.
func (p *limitedPort) Accept() (net.Conn, error) {
	for {
		conn, err := p.port.Accept()
		if err != nil {
			return nil, err
		}
		if p.open.Load() < p.limit {
			p.open.Add(1)
			context.AfterFunc(connBelow(conn).open, func() { p.open.Add(-1) })
			return conn, nil
		}
		conn.Close()
		if time.Since(p.warned) > warnEvery {
			p.warned = time.Now()
			p.conns.logger.Warn("HTTP connection refused: the port is at its connection limit", "address", p.Addr().String(), "limit", p.limit)
		}
	}
}
