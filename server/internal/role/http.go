package role

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// RequestGrace is the time that HTTP requests in progress have to finish when the server stops.
const RequestGrace = 2 * time.Second

// connKey is the context key for the connection that carries an HTTP request.
type connKey struct{}

// WithConn returns the context for the requests on a connection. A term that ends closes that connection if a request takes too long.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// ConnOf returns the connection that was passed to [WithConn], or nil for a request to the control socket.
func ConnOf(r *http.Request) net.Conn {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return conn
}

// NotServing answers a request while the server starts or stops.
func NotServing(w http.ResponseWriter) {
	w.Header().Set("Connection", "close")
	http.Error(w, "the broker is starting or stopping", http.StatusServiceUnavailable)
}

// breakConnection ends the reads and writes of a request. Any goroutine may call it.
func breakConnection(w http.ResponseWriter, r *http.Request) {
	if conn := ConnOf(r); conn != nil {
		frontend.NewStream(conn).Abort()
		conn.Close()
		return
	}
	control := http.NewResponseController(w) // of the control socket
	_, _ = control.SetReadDeadline(time.Now()), control.SetWriteDeadline(time.Now())
}
