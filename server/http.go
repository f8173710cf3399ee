package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/console"
	"github.com/millrace-mq/millrace/server/internal/metrics"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// httpListener is a port for the management API, or for metrics alone.
type httpListener struct {
	net.Listener
	secure  bool
	metrics bool // without login
	http    *http.Server
}

// listenHTTP takes the ports of the management API. One that nobody has asked for may be taken: the broker does without.
func (c Config) listenHTTP(certificates *certificates) (all []*httpListener, err error) {
	add := func(address string, secure bool) error {
		if address == "" {
			return nil
		}
		l, err := listenOn(address, c.Logger)
		if err != nil {
			return err
		}
		if secure {
			config := certificates.config()
			config.ClientAuth = tls.NoClientCert // users log in with passwords here
			config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
				now := certificates.current.Load().Clone()
				now.ClientAuth = tls.NoClientCert
				return now, nil
			}
			l = tls.NewListener(l, config)
		}
		all = append(all, &httpListener{Listener: l, secure: secure})
		return nil
	}
	if err := add(c.HTTPListen, false); err != nil {
		if !c.HTTPOptional {
			return nil, fmt.Errorf("management API: %w", err)
		}
		c.Logger.Warn("no management API: its port is taken; choose another with --http", "error", err)
	}
	if err := add(c.HTTPSListen, true); err != nil {
		closeHTTP(all)
		return nil, fmt.Errorf("management API: %w", err)
	}
	if c.MetricsListen != "" {
		l, err := listenOn(c.MetricsListen, c.Logger)
		if err != nil {
			closeHTTP(all)
			return nil, fmt.Errorf("metrics: %w", err)
		}
		all = append(all, &httpListener{Listener: l, metrics: true})
	}
	return all, nil
}

func closeHTTP(all []*httpListener) {
	for _, l := range all {
		l.Close()
	}
}

// answerHTTP makes the management API and the metrics, and says which port answers with which, before anybody serves or stops.
func (s *Server) answerHTTP(cfg *Config) *admin.API {
	m := monitor.New(s.broker)
	numbers := metrics.New(metrics.Config{Broker: s.broker, Monitor: m, Version: cfg.Version, MQTT: s.countMQTT})
	api := admin.New(admin.Config{
		Broker: s.broker, Monitor: m, Metrics: numbers, MQTT: s.mqtt, Listeners: s.openPorts, Certificates: s.shownCertificates, LogTool: cfg.LogTool, Version: cfg.Version, Logger: cfg.Logger,
	})
	for _, l := range s.http {
		if l.metrics {
			l.http = s.httpServer(numbers)
			continue
		}
		l.http = s.httpServer(console.Handler(api))
		l.http.RegisterOnShutdown(api.EndStreams)
	}
	return api
}

// httpServer makes a server whose requests Shutdown waits for. The limits keep clients that stand still from holding a connection for
// ever; whole definitions may take a while.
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
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 5 * time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		WriteTimeout: 10 * time.Minute, // for a client that takes no bytes
		BaseContext:  func(net.Listener) context.Context { return s.underWay },
		ErrorLog:     slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

// serve answers until stop is called.
func (l *httpListener) serve() {
	_ = l.http.Serve(l.Listener) // says only that it was closed
}

// stop lets what is under way end, but not for long.
func (l *httpListener) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if errors.Is(l.http.Shutdown(ctx), context.DeadlineExceeded) {
		l.http.Close()
	}
	l.Close()
}

// HTTPAddr is the address of the management API, nil if there is none.
func (s *Server) HTTPAddr() net.Addr { return s.httpAddr(false) }

// MetricsAddr is the address of the port for metrics alone, nil if there is none.
func (s *Server) MetricsAddr() net.Addr { return s.httpAddr(true) }

func (s *Server) httpAddr(metrics bool) net.Addr {
	for _, l := range s.http {
		if l.metrics == metrics {
			return l.Addr()
		}
	}
	return nil
}

func (s *Server) openPorts() []admin.Listener {
	var all []admin.Listener
	for _, l := range s.listeners {
		protocol := "amqp"
		if l.tls != nil {
			protocol = "amqp/ssl"
		}
		all = append(all, admin.Listener{Protocol: protocol, Address: l.Addr()})
	}
	for _, l := range s.mqttPorts {
		all = append(all, admin.Listener{Protocol: l.protocol(), Address: l.Addr()})
	}
	for _, l := range s.http {
		protocol := "http"
		switch {
		case l.metrics:
			protocol = "http/prometheus"
		case l.secure:
			protocol = "https"
		}
		all = append(all, admin.Listener{Protocol: protocol, Address: l.Addr()})
	}
	return all
}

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
