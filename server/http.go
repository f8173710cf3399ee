package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/console"
	"github.com/millrace-mq/millrace/server/internal/metrics"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// headerTimeout is the time that an HTTP client has to send its request header, and a proxy its PROXY header before that.
const headerTimeout = 10 * time.Second

// answerHTTP creates the management API and the metrics, and assigns them to their listeners. It must run before Serve and Shutdown.
func (s *Server) answerHTTP(cfg *Config) *admin.API {
	m := monitor.New(s.broker)
	numbers := metrics.New(metrics.Config{Broker: s.broker, Monitor: m, Version: cfg.Version, MQTT: s.countMQTT})
	api := admin.New(admin.Config{
		Broker: s.broker, Monitor: m, Metrics: numbers, MQTT: s.mqtt, Listeners: s.openPorts, Certificates: s.shownCertificates, LogTool: cfg.LogTool, Version: cfg.Version, Logger: cfg.Logger,
	})
	for _, l := range s.listeners {
		if l.service == serviceMetrics {
			l.http = s.httpServer(numbers)
		} else if l.service == serviceAPI {
			l.http = s.httpServer(console.Handler(api))
			l.http.RegisterOnShutdown(api.EndStreams)
		}
	}
	return api
}

// httpServer returns a server whose requests Shutdown waits for. The timeouts keep a stalled client from holding a connection forever,
// but leave time to transfer large definitions.
func (s *Server) httpServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !s.enter() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			defer s.mu.clients.Done()
			handler.ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: headerTimeout, ReadTimeout: 5 * time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		WriteTimeout: 10 * time.Minute, // for a client that stops reading
		BaseContext:  func(net.Listener) context.Context { return s.underWay },
		ErrorLog:     slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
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
