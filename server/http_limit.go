package server

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// portLimit returns the maximum number of connections to an HTTP port, or 0 for no limit.
func (c *Config) portLimit(l *listener) int {
	switch {
	case l.service == serviceMQTT:
		return c.MQTT.WebSocketMaxConnections
	case l.service != serviceAPI:
		return 0
	case l.secure:
		return c.HTTPSMaxConnections
	}
	return c.HTTPMaxConnections
}

func (c *Config) validatePortLimits() error {
	if min(c.HTTPMaxConnections, c.HTTPSMaxConnections, c.MQTT.WebSocketMaxConnections) < 0 {
		return errors.New("a port's connection limit must not be negative")
	}
	return nil
}

// limitedPort closes new connections while the port is at its limit.
type limitedPort struct {
	httpPort
	limit  int64
	open   atomic.Int64
	warned time.Time // owned by the goroutine that accepts
}

func (p httpPort) limitedTo(limit int) net.Listener {
	if limit == 0 {
		return p
	}
	return &limitedPort{httpPort: p, limit: int64(limit)}
}

// Accept implements net.Listener.
func (p *limitedPort) Accept() (net.Conn, error) {
	for {
		conn, err := p.httpPort.Accept()
		if err != nil {
			return nil, err
		}
		if p.open.Load() < p.limit {
			p.open.Add(1)
			context.AfterFunc(httpConnBelow(conn).open, func() { p.open.Add(-1) })
			return conn, nil
		}
		conn.Close()
		if time.Since(p.warned) > portWarnEvery {
			p.warned = time.Now()
			p.conns.logger.Warn("HTTP connection refused: the port is at its connection limit", "address", p.Addr().String(), "limit", p.limit)
		}
	}
}
