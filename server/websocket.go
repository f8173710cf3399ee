package server

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
)

// webSocketServer serves clients that speak MQTT over WebSocket. Without origins pages of any may connect: what a client may do depends
// upon its login, and browsers add none by themselves.
func (s *Server) webSocketServer(origins []string) *http.Server {
	options := &websocket.AcceptOptions{Subprotocols: []string{"mqtt", "mqttv3.1"}, OriginPatterns: origins, InsecureSkipVerify: len(origins) == 0}
	return &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.upgrade(w, r, options) }),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second, MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

func (s *Server) upgrade(w http.ResponseWriter, r *http.Request, options *websocket.AcceptOptions) {
	if r.URL.Path != "/ws" && r.URL.Path != "/mqtt" {
		http.NotFound(w, r)
		return
	}
	offered := strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ",")
	if !strings.Contains(offered, "mqtt") {
		http.Error(w, "the sub-protocol mqtt must be offered", http.StatusBadRequest)
		return
	}
	if !s.enter() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	defer s.mu.clients.Done()
	socket, err := websocket.Accept(w, r, options)
	if err != nil {
		return // it has been answered
	}
	socket.SetReadLimit(-1) // packets have limits of their own
	in, out := net.Pipe()
	c := webSocketConn{websocket.NetConn(s.underWay, socket, websocket.MessageBinary), out, r}
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() {
		_, _ = io.CopyBuffer(in, c.Conn, make([]byte, 4<<10))
		in.Close()
	})
	s.mqtt.Serve(c)
}

// webSocketConn is a WebSocket with the addresses of its connection. It is read through a pipe: a WebSocket ends when a read of it times
// out, but MQTT goes on behind a deadline.
type webSocketConn struct {
	net.Conn
	input   net.Conn
	request *http.Request
}

// Read implements net.Conn.
func (c webSocketConn) Read(p []byte) (int, error) { return c.input.Read(p) }

// SetReadDeadline implements net.Conn.
func (c webSocketConn) SetReadDeadline(t time.Time) error { return c.input.SetReadDeadline(t) }

// Close implements net.Conn.
func (c webSocketConn) Close() error { return errors.Join(c.input.Close(), c.Conn.Close()) }

// ConnectionState is that of a tls.Conn. Without TLS no handshake is complete.
func (c webSocketConn) ConnectionState() tls.ConnectionState {
	return *cmp.Or(c.request.TLS, &tls.ConnectionState{})
}

// RemoteAddr implements net.Conn.
func (c webSocketConn) RemoteAddr() net.Addr {
	if address, err := net.ResolveTCPAddr("tcp", c.request.RemoteAddr); err == nil {
		return address
	}
	return c.Conn.RemoteAddr()
}

// LocalAddr implements net.Conn.
func (c webSocketConn) LocalAddr() net.Addr {
	if address, ok := c.request.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		return address
	}
	return c.Conn.LocalAddr()
}
