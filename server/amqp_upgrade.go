package server

import (
	"cmp"
	"net/http"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/role"
)

// serveAPI answers a request to the management API. A WebSocket at api.AMQPPath carries AMQP for 'millrace replay --url', but only after
// the API has accepted the request's login. The client then logs in again, as on a port for AMQP.
func (s *Server) serveAPI(w http.ResponseWriter, r *http.Request) {
	// A browser, which always names an origin, would add its user's session to the request of any page.
	if r.Method != http.MethodGet || r.URL.Path != api.AMQPPath || r.Header.Get("Upgrade") == "" || r.Header.Get("Origin") != "" {
		s.node.ServeAPI(w, r)
		return
	}
	plain, answer := r.Clone(r.Context()), &refusalWriter{ResponseWriter: w}
	plain.Header.Del("Upgrade")
	s.node.ServeAPI(answer, plain)
	if answer.status != http.StatusOK {
		return
	}
	clear(w.Header())
	if !s.node.Enter() {
		role.NotServing(w)
		return
	}
	defer s.node.Leave()
	s.node.Admit(role.ConnOf(r))
	defer s.node.Dismiss(role.ConnOf(r))
	// The listener is not marked as secure, so a certificate for the management port is no login for AMQP.
	s.upgrade(&listener{service: serviceAMQP}, w, r, &websocket.AcceptOptions{Subprotocols: []string{"amqp"}})
}

// refusalWriter passes on a response unless its status is 200.
type refusalWriter struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements http.ResponseWriter.
func (w *refusalWriter) WriteHeader(status int) {
	if w.status = status; status != http.StatusOK {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements http.ResponseWriter.
func (w *refusalWriter) Write(p []byte) (int, error) {
	if w.status = cmp.Or(w.status, http.StatusOK); w.status == http.StatusOK {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}
