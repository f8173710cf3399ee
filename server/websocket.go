package server

import (
	"net"
	"net/http"
	"strings"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/transport/httpconn"
	"github.com/millrace-mq/millrace/internal/wire/readpipe"
	"github.com/millrace-mq/millrace/internal/wire/stompws"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/role"
)

var subprotocols = map[service][]string{
	serviceAMQP: {"amqp", "AMQPWSB10", "binary"}, serviceMQTT: {"mqtt", "mqttv3.1"}, serviceSTOMP: {"v12.stomp", "v11.stomp", "v10.stomp", "stomp"},
}

// webSocketServer serves a protocol over WebSocket, at any path. Without a list of origins any page may connect: permissions depend on
// the login inside the protocol, not on cookies. A browser adds its client certificate and its loopback address for any page, so
// neither counts for a foreign one.
func (s *Server) webSocketServer(l *listener) *http.Server {
	options := &websocket.AcceptOptions{Subprotocols: subprotocols[l.service], InsecureSkipVerify: true} // upgrade checks the origin
	server := s.httpServer(func(w http.ResponseWriter, r *http.Request) {
		if !s.node.Enter() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		defer s.node.Leave()
		s.upgrade(l, w, r, options)
	})
	server.ReadTimeout, server.WriteTimeout, server.IdleTimeout = 0, 0, headerTimeout
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateClosed { // without an upgrade
			s.node.Dismiss(conn)
		}
	}
	return server
}

// upgrade turns a request into a WebSocket and serves the client until it disconnects.
func (s *Server) upgrade(l *listener, w http.ResponseWriter, r *http.Request, options *websocket.AcceptOptions) {
	if l.service == serviceMQTT && !strings.Contains(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), "mqtt") {
		http.Error(w, "the client must offer the subprotocol mqtt", http.StatusBadRequest)
		return
	}
	admitted, trusted := l.origins.check(r)
	if !admitted {
		s.logger.Warn("WebSocket refused", "peer", r.RemoteAddr, "origin", r.Header.Get("Origin"), "error", "the origin is not listed")
		http.Error(w, "the origin is not listed", http.StatusForbidden)
		return
	}
	forwarded := !trusted || frontend.IsForwarded(r)
	socket, err := websocket.Accept(w, r, options)
	if err != nil {
		// Accept has sent the response, but a browser hides it from the page. Health checks send no origin.
		if origin := r.Header.Get("Origin"); origin != "" {
			s.logger.Warn("WebSocket refused", "peer", r.RemoteAddr, "origin", origin, "error", err)
		}
		return
	}
	below := httpconn.Of(r)
	defer below.Close()
	below.Admit()           // the front end counts the connection from here on
	r.Header = nil          // it may be large, and r lasts as long as the connection
	socket.SetReadLimit(-1) // frames and packets have their own limits
	c := webSocketConn{below: role.ConnOf(r), forwarded: forwarded, foreign: !trusted && !isOwnOrigin(r)}
	if l.service == serviceSTOMP {
		c.Conn = stompws.New(s.node.Context(), socket, c.below)
	} else {
		c.Conn = websocket.NetConn(s.node.Context(), socket, websocket.MessageBinary)
	}
	piped := readpipe.New(c.Conn, 4<<10)
	defer piped.Wait()
	c.Conn = piped
	s.node.Serve(s.endpoint(l), c)
}

// webSocketConn is a WebSocket as a byte stream.
type webSocketConn struct {
	net.Conn
	below net.Conn // the TCP, PROXY or TLS connection

	forwarded bool // opened by a reverse proxy, or by a browser for a foreign page
	foreign   bool // opened by a browser for a foreign page
}

// Forwarded implements [frontend.Forwarder].
func (c webSocketConn) Forwarded() bool { return c.forwarded }

// Foreign implements [frontend.Forwarder].
func (c webSocketConn) Foreign() bool { return c.foreign }

// NetConn returns the connection that carries the WebSocket.
func (c webSocketConn) NetConn() net.Conn { return c.below }

// RemoteAddr implements net.Conn.
func (c webSocketConn) RemoteAddr() net.Addr { return c.below.RemoteAddr() }

// LocalAddr implements net.Conn.
func (c webSocketConn) LocalAddr() net.Addr { return c.below.LocalAddr() }
