package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/transport/httpconn"
	"github.com/millrace-mq/millrace/server/internal/admin/console"
	"github.com/millrace-mq/millrace/server/internal/role"
)

// headerTimeout is the time that an HTTP client has to send its request header, and a proxy its PROXY header before that.
const headerTimeout = 10 * time.Second

// web is the state of the ports for the API and the metrics. They answer probes from before the recovery until the data folder is
// closed, and all other requests from Serve until Shutdown.
type web struct {
	anonymous *httpconn.Anonymous // of the WebSocket ports too; set before the ports are bound

	serving   chan struct{} // closed by Serve
	stopping  chan struct{} // closed by refuseRequests
	stop      sync.Once     // closes stopping
	accepting sync.WaitGroup
}

// openHTTP starts to accept on the ports for the API and the metrics.
func (s *Server) openHTTP() {
	s.web.serving, s.web.stopping = make(chan struct{}), make(chan struct{})
	handlers := map[service]http.Handler{
		serviceAPI: console.Handler(http.HandlerFunc(s.serveAPI)),
		serviceMetrics: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer httpconn.AdmitRequest(r)() // the handler refuses all but a few at once
			s.node.ServeMetrics(w, r)
		}),
	}
	if s.config.MetricsLogin {
		handlers[serviceMetrics] = http.HandlerFunc(s.serveMetricsWithLogin)
	}
	for _, l := range s.listeners {
		if !l.answersProbes() {
			continue
		}
		handler := func(w http.ResponseWriter, r *http.Request) { s.serveHTTP(handlers[l.service], w, r) }
		if l.service == serviceAPI {
			handler = s.config.pathPrefix().strip(handler)
		}
		l.http = s.httpServer(handler)
		s.web.accepting.Go(func() { s.accept(l) })
	}
}

// serveMetricsWithLogin passes requests for metrics, and no others, to the management API.
func (s *Server) serveMetricsWithLogin(w http.ResponseWriter, r *http.Request) {
	switch strings.TrimRight(r.URL.EscapedPath(), "/") {
	case "/metrics", "/metrics/per-object", "/metrics/detailed":
		s.node.ServeAPI(w, r)
	default:
		http.NotFound(w, r)
	}
}

// httpServer returns the server of one port. The timeouts keep a stalled client from holding a connection forever, but leave time to
// transfer large definitions.
func (s *Server) httpServer(handler http.HandlerFunc) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout, ReadTimeout: 5 * time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: httpconn.MaxHeaderBytes,
		WriteTimeout: 10 * time.Minute, // for a client that stops reading
		BaseContext:  func(net.Listener) context.Context { return s.node.Context() },
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return httpconn.WithConn(role.WithConn(ctx, conn), conn)
		},
		ErrorLog: slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

// serveHTTP answers a request. During the recovery all but probes wait, like the clients of other protocols.
func (s *Server) serveHTTP(handler http.Handler, w http.ResponseWriter, r *http.Request) {
	defer httpconn.Of(r).AwaitRequest()
	if s.answerProbe(w, r) {
		return
	}
	select {
	case <-s.web.serving:
	case <-s.web.stopping:
	case <-r.Context().Done():
	}
	if !chans.Closed(s.web.serving) || chans.Closed(s.web.stopping) {
		role.NotServing(w)
		return
	}
	handler.ServeHTTP(w, r)
}

// refuseRequests makes the server unready, and refuses new requests other than probes.
func (s *Server) refuseRequests() {
	s.web.stop.Do(func() { close(s.web.stopping) })
}

// closeHTTP closes the ports for the API and the metrics.
func (s *Server) closeHTTP() {
	s.refuseRequests()
	s.stopListeners(true)
	s.web.accepting.Wait()
}

// HTTPAddr returns the address of the management API, or nil if there is none.
func (s *Server) HTTPAddr() net.Addr { return first(s.addrs("http", "https")) }

// MetricsAddr returns the address of the metrics-only port, or nil if there is none.
func (s *Server) MetricsAddr() net.Addr { return first(s.addrs("http/prometheus")) }
