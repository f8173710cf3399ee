package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
)

// Server is a running server.
type Server struct {
	broker       *broker.Broker
	listeners    []*listener
	mqtt         *mqtt.Server
	certificates *certificates // nil without TLS
	logger       *slog.Logger
	stopper      amqp091.Stopper
	definitions  *definitionsFile
	control      *control.Server // nil where there can be no socket

	underWay context.Context // of HTTP requests and of questions to login services; ends when Shutdown has waited long enough
	giveUp   context.CancelFunc

	mu struct {
		sync.Mutex
		amqp    amqp091.Config // for new connections
		closed  bool           // no client is let in any more
		clients sync.WaitGroup // who use the broker: the readers of connections, and HTTP requests
	}
}

// Open takes the port, opens the data folder and recovers what it holds. Clients can connect at once
// and are served when Serve runs. The port comes first: a server that cannot listen should not spend
// minutes on recovery before it says so.
func Open(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{logger: cfg.Logger}
	s.underWay, s.giveUp = context.WithCancel(context.Background())
	var err error
	var defined *definitions.Definitions
	if s.definitions, defined, err = readDefinitions(cfg); err != nil {
		return nil, err
	}
	if s.certificates, err = cfg.certificates(); err != nil {
		return nil, err
	}
	logins, err := cfg.Logins.steps(s.underWay, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s.mu.amqp = cfg.amqp()
	if err = s.listen(&cfg); err == nil {
		err = s.openBroker(&cfg, logins, defined)
	}
	if err == nil {
		if s.mqtt, err = mqtt.New(cfg.mqtt(), s.broker); err != nil {
			err = errors.Join(err, s.broker.Close())
		}
	}
	if err != nil {
		s.stopListeners()
		return nil, err
	}
	api := s.answerHTTP(&cfg)
	if s.control, err = control.Listen(cfg.Data, operator{s.broker, cfg.Version, api.Operator()}, cfg.Logger); err != nil {
		cfg.Logger.Warn("no control socket: backups and log tools cannot ask this broker while it runs", "error", err)
		s.control = nil
	}
	return s, nil
}

// openBroker opens the data folder, and brings about what a definitions file says; defined is nil without one.
func (s *Server) openBroker(cfg *Config, logins []access.Step, defined *definitions.Definitions) (err error) {
	s.broker, err = broker.Open(broker.Config{
		Data: cfg.Data, Sync: cfg.Sync, SegmentSize: cfg.SegmentSize, RetainBytes: cfg.RetainBytes,
		RetainTime: cfg.RetainTime, CheckpointEvery: cfg.CheckpointEvery, Repair: cfg.Repair, Logger: cfg.Logger,
		ConsumerTimeout: cfg.ConsumerTimeout, HeavyRate: cfg.HeavyRate, KeepUnroutable: cfg.KeepUnroutable, SyncGather: cfg.SyncGather, EveryReturnFails: cfg.NackCounts,
		NoFirstStart: defined != nil && len(defined.Users) > 0, // AUTH-06
		Alarms:       alarm.Config{Memory: cfg.MemoryLimit, DiskFree: uint64(cfg.DiskFreeLimit)},
		FirstStart:   cfg.First.access(), LoopbackUsers: cfg.LoopbackUsers, Logins: logins, Limits: access.NodeLimits(cfg.Limits),
		LoginWait: cfg.LoginWait, Version: cfg.Version,
	})
	if err != nil || defined == nil {
		return err
	}
	s.definitions.mu.Lock()
	defer s.definitions.mu.Unlock()
	if err := s.definitions.applyLocked(s.broker, defined); err != nil {
		return errors.Join(err, s.broker.Close())
	}
	return nil
}

// Addr is the address that the server listens on without TLS, the first of several; nil if it does not.
func (s *Server) Addr() net.Addr { return first(s.Addrs(false)) }

// TLSAddr is the address that it listens on for TLS, the first of several; nil if it does not.
func (s *Server) TLSAddr() net.Addr { return first(s.Addrs(true)) }

// Addrs are all addresses that the server listens on, those for TLS or the others.
func (s *Server) Addrs(secure bool) []net.Addr {
	if secure {
		return s.addrs("amqp/ssl")
	}
	return s.addrs("amqp")
}

// WebSocketAddrs returns the addresses for AMQP over WebSocket, with or without TLS.
func (s *Server) WebSocketAddrs(secure bool) []net.Addr {
	if secure {
		return s.addrs("https/web-amqp")
	}
	return s.addrs("http/web-amqp")
}

func first(all []net.Addr) net.Addr {
	if len(all) == 0 {
		return nil
	}
	return all[0]
}

// Recovery tells what the data folder held.
func (s *Server) Recovery() broker.Recovery { return s.broker.Recovery() }

// Serve accepts connections until Shutdown is called.
func (s *Server) Serve() error {
	var accepting sync.WaitGroup
	for _, l := range s.listeners {
		accepting.Go(func() { s.accept(l) })
	}
	if s.control != nil {
		accepting.Go(s.control.Serve)
	}
	accepting.Wait()
	return nil
}

// start serves a connection in a new goroutine, or closes it if the server is shutting down.
func (s *Server) start(l *listener, conn net.Conn) {
	if !s.enter() {
		conn.Close()
		return
	}
	go func() {
		defer s.mu.clients.Done()
		s.serve(l, conn)
	}()
}

// serve hands a connection to the front end of its listener. The caller must have called enter.
func (s *Server) serve(l *listener, conn net.Conn) {
	if l.service == serviceMQTT {
		s.mqtt.Serve(conn)
	} else {
		s.serveAMQP(l, conn)
	}
}

// serveAMQP is a separate function so that its copy of the settings does not enlarge the stacks of MQTT connections.
func (s *Server) serveAMQP(l *listener, conn net.Conn) {
	s.mu.Lock()
	cfg := s.mu.amqp
	s.mu.Unlock()
	cfg.Listener = s.accessKind(l)
	amqp091.Serve(cfg, s.broker, conn, &s.stopper)
}

// stopListeners stops all listeners in parallel and waits for them.
func (s *Server) stopListeners() {
	var stopping sync.WaitGroup
	for _, l := range s.listeners {
		stopping.Go(l.stop)
	}
	stopping.Wait()
}

// enter lets a client use the broker until it is Done, unless the server shuts down.
func (s *Server) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.closed {
		s.mu.clients.Add(1)
	}
	return !s.mu.closed
}

// ServeConn serves a client whose connection came some other way than to a port: within the process, over a pipe. It
// returns at once; the connection is as one that came to a port without TLS.
func (s *Server) ServeConn(conn net.Conn) { s.start(&listener{service: serviceAMQP}, conn) }

// Failed is closed when a write or a sync of the log has failed, which is never tried again. Nothing is stored or
// confirmed from then on; what Shutdown returns says why.
func (s *Server) Failed() <-chan struct{} { return s.broker.Failed() }

// loginPatience is how long Shutdown waits for login services: what they say later is a no.
const loginPatience = time.Second

// Shutdown tells the clients, waits until their connections and requests have ended, writes a checkpoint and closes
// the data folder.
func (s *Server) Shutdown() error {
	s.stopListeners()
	if s.control != nil {
		if err := s.control.Close(); err != nil {
			s.logger.Warn("control socket not closed", "error", err)
		}
	}
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	s.broker.Stop()
	s.stopper.Stop()
	s.mqtt.Stop()
	defer time.AfterFunc(loginPatience, s.giveUp).Stop()
	s.mu.clients.Wait()
	s.mqtt.Wait()
	return s.broker.Close()
}
