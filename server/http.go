package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/console"
	"github.com/millrace-mq/millrace/server/internal/metrics"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// headerTimeout is the time that an HTTP client has to send its request header, and a proxy its PROXY header before that.
const headerTimeout = 10 * time.Second

// requestGrace is the time that HTTP requests in progress have to finish when the server stops.
const requestGrace = 2 * time.Second

// web is the state of the ports for the API and the metrics. They answer probes from before the recovery until the data folder is
// closed, and all other requests from Serve until Shutdown.
type web struct {
	// Set by answerHTTP, before serving is closed.
	api      *admin.API
	handlers map[service]http.Handler

	anonymous *anonymousConns // of the WebSocket ports too; set before the ports are bound

	serving   chan struct{}   // closed by Serve
	stopping  chan struct{}   // closed by refuseRequests, with the server's lock held
	cutOff    context.Context // once it has ended, requests in progress lose their connections
	cut       context.CancelFunc
	requests  sync.WaitGroup // those in progress, except probes
	accepting sync.WaitGroup
}

// connKey is the context key for the connection that carries an HTTP request.
type connKey struct{}

// openHTTP starts to accept on the ports for the API and the metrics.
func (s *Server) openHTTP() {
	s.web.serving, s.web.stopping = make(chan struct{}), make(chan struct{})
	s.web.cutOff, s.web.cut = context.WithCancel(context.Background())
	for _, l := range s.listeners {
		if l.answersProbes() {
			l.http = s.httpServer(func(w http.ResponseWriter, r *http.Request) { s.serveHTTP(l.service, w, r) })
			s.web.accepting.Go(func() { s.accept(l) })
		}
	}
}

// answerHTTP creates the management API and the metrics. It must run before Serve and Shutdown.
func (s *Server) answerHTTP(cfg *Config) *admin.API {
	m := monitor.New(s.broker)
	numbers := metrics.New(metrics.Config{Broker: s.broker, Monitor: m, Version: cfg.Version, MQTT: s.countMQTT})
	api := admin.New(admin.Config{
		Broker: s.broker, Monitor: m, Metrics: numbers, MQTT: s.mqtt, Listeners: s.openPorts, Certificates: s.shownCertificates, LogTool: cfg.LogTool, Version: cfg.Version, Logger: cfg.Logger,
		Admitted: admitRequest,
	})
	scrape := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer admitRequest(r)() // the handler refuses all but a few at once
		numbers.ServeHTTP(w, r)
	})
	s.web.api, s.web.handlers = api, map[service]http.Handler{serviceMetrics: scrape, serviceAPI: console.Handler(api)}
	return api
}

// httpServer returns the server of one port. The timeouts keep a stalled client from holding a connection forever, but leave time to
// transfer large definitions.
func (s *Server) httpServer(handler http.HandlerFunc) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout, ReadTimeout: 5 * time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: maxHeaderBytes,
		WriteTimeout: 10 * time.Minute, // for a client that stops reading
		BaseContext:  func(net.Listener) context.Context { return s.underWay },
		ConnContext:  withConn,
		ErrorLog:     slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

// serveHTTP answers a request. During the recovery all but probes wait, like the clients of other protocols.
func (s *Server) serveHTTP(of service, w http.ResponseWriter, r *http.Request) {
	defer httpConnOf(r).awaitRequest()
	if s.answerProbe(w, r) {
		return
	}
	select {
	case <-s.web.serving:
	case <-s.web.stopping:
	case <-r.Context().Done():
	}
	if !s.enterRequest() {
		w.Header().Set("Connection", "close")
		http.Error(w, "the broker is not serving", http.StatusServiceUnavailable)
		return
	}
	defer s.web.requests.Done()
	defer context.AfterFunc(s.web.cutOff, func() { r.Context().Value(connKey{}).(net.Conn).Close() })()
	s.web.handlers[of].ServeHTTP(w, r)
}

// enterRequest registers a request, or returns false if the server is not serving. After true, the caller must call s.web.requests.Done.
func (s *Server) enterRequest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isClosed(s.web.serving) || isClosed(s.web.stopping) {
		return false
	}
	s.web.requests.Add(1)
	return true
}

// refuseRequests makes the server unready, and refuses new requests other than probes.
func (s *Server) refuseRequests() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isClosed(s.web.stopping) {
		close(s.web.stopping)
	}
}

// endRequests waits for the requests in progress, and closes the connections of those that take longer than requestGrace. Their
// handlers may still be running when it returns; they count among the server's clients.
func (s *Server) endRequests() {
	s.web.api.EndStreams()
	defer time.AfterFunc(requestGrace, s.web.cut).Stop()
	s.mu.clients.Go(func() {
		s.web.requests.Wait()
		s.web.cut()
	})
	<-s.web.cutOff.Done()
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

func (s *Server) shownCertificates() []monitor.Certificate {
	if s.certificates == nil {
		return nil
	}
	var all []monitor.Certificate
	for _, c := range s.certificates.current.Load().Certificates {
		if c.Leaf != nil {
			all = append(all, monitor.Certificate{Subject: c.Leaf.Subject.String(), Ends: c.Leaf.NotAfter})
		}
	}
	return all
}
