package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/frontend"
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
	conns        frontend.Group
	definitions  *definitionsFile
	control      *control.Server // nil if the socket could not be created
	web          web

	underWay context.Context // for HTTP requests and calls to login services; Shutdown cancels it after loginGrace
	giveUp   context.CancelFunc

	mu struct {
		sync.Mutex
		front   *frontend.Config // for new connections
		amqp    amqp091.Config   // for new AMQP connections
		closed  bool             // new clients are refused
		clients sync.WaitGroup   // connection readers, and the goroutine that waits for HTTP requests
	}
}

// Open binds the ports, opens the data folder and recovers its contents. Clients can connect at once, and are served when Serve runs.
// Probes are answered from the beginning.
// The ports come first so that a server that cannot listen fails before it spends minutes on recovery.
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
	err = s.listen(&cfg)
	if s.openHTTP(); err == nil {
		err = s.openBroker(&cfg, logins, defined)
	}
	if err == nil {
		if s.mqtt, err = mqtt.New(cfg.mqtt(), s.broker); err != nil {
			err = errors.Join(err, s.broker.Close())
		}
	}
	if err != nil {
		s.stopListeners(false)
		s.closeHTTP()
		return nil, err
	}
	s.mu.front = s.frontConfig(&cfg)
	api := s.answerHTTP(&cfg)
	if s.control, err = control.Listen(cfg.Data, operator{s.broker, cfg.Version, api.Operator()}, cfg.Logger); err != nil {
		cfg.Logger.Warn("no control socket: backups and log tools cannot ask this broker while it runs", "error", err)
		s.control = nil
	}
	return s, nil
}

// openBroker opens the data folder and applies the definitions; defined is nil if there is no definitions file.
func (s *Server) openBroker(cfg *Config, logins []access.Step, defined *definitions.Definitions) (err error) {
	s.broker, err = broker.Open(broker.Config{
		Data: cfg.Data, Sync: cfg.Sync, Direct: directWrites[cfg.DirectWrites], SegmentSize: cfg.SegmentSize, RetainBytes: cfg.RetainBytes,
		RetainTime: cfg.RetainTime, CheckpointEvery: cfg.CheckpointEvery, Repair: cfg.Repair, Logger: cfg.Logger,
		ConsumerTimeout: cfg.ConsumerTimeout, HeavyRate: cfg.HeavyRate, KeepUnroutable: cfg.KeepUnroutable, SyncGather: cfg.SyncGather, EveryReturnFails: cfg.NackCounts,
		NoFirstStart: defined != nil && len(defined.Users) > 0, // AUTH-06
		Alarms:       alarm.Config{Memory: cfg.MemoryLimit, DiskFree: uint64(cfg.DiskFreeLimit)},
		FirstStart:   cfg.First.access(), LoopbackUsers: cfg.LoopbackUsers, Logins: logins, Limits: access.NodeLimits(cfg.Limits),
		LoginWait: cfg.LoginWait, Version: cfg.Version,
	})
	if err != nil {
		return err
	}
	if defined == nil { // otherwise the warnings follow the definitions, which may remove their cause
		for _, w := range s.broker.Access().Warnings() {
			cfg.Logger.Warn(w.Text, "vhost", w.VHost, "users", w.Users)
		}
		return nil
	}
	s.definitions.mu.Lock()
	defer s.definitions.mu.Unlock()
	if err := s.definitions.applyLocked(s.broker, defined); err != nil {
		return errors.Join(err, s.broker.Close())
	}
	return nil
}

// Addr returns the first address for AMQP without TLS, or nil if there is none.
func (s *Server) Addr() net.Addr { return first(s.Addrs(false)) }

// TLSAddr returns the first address for AMQP over TLS, or nil if there is none.
func (s *Server) TLSAddr() net.Addr { return first(s.Addrs(true)) }

// Addrs returns the addresses for AMQP with or without TLS, except those for WebSocket.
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

// Recovery reports what was recovered from the data folder.
func (s *Server) Recovery() broker.Recovery { return s.broker.Recovery() }

// Serve accepts connections until Shutdown is called. It may be called once.
func (s *Server) Serve() error {
	close(s.web.serving)
	var accepting sync.WaitGroup
	for _, l := range s.listeners {
		if !l.answersProbes() {
			accepting.Go(func() { s.accept(l) })
		}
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
	s.mu.Lock()
	front := s.mu.front
	s.mu.Unlock()
	if l.service == serviceMQTT {
		s.mqtt.Serve(front, conn)
	} else {
		s.serveAMQP(front, l, conn)
	}
}

// frontConfig returns the settings that the connections of all protocols share.
func (s *Server) frontConfig(cfg *Config) *frontend.Config {
	front := frontend.NewConfig(s.broker, &s.conns, s.logger)
	front.StallTimeout = cmp.Or(cfg.StallTimeout, front.StallTimeout)
	front.ProxiesListed = slices.ContainsFunc(s.listeners, func(l *listener) bool { return len(l.proxies) > 0 })
	return &front
}

// serveAMQP is a separate function so that its copy of the settings does not enlarge the stacks of MQTT connections.
func (s *Server) serveAMQP(front *frontend.Config, l *listener, conn net.Conn) {
	s.mu.Lock()
	cfg := s.mu.amqp
	s.mu.Unlock()
	cfg.Listener = s.accessKind(l)
	amqp091.Serve(front, cfg, conn)
}

// stopListeners stops the listeners that answer probes, or all the others, in parallel and waits for them.
func (s *Server) stopListeners(web bool) {
	var stopping sync.WaitGroup
	for _, l := range s.listeners {
		if l.answersProbes() == web {
			stopping.Go(l.stop)
		}
	}
	stopping.Wait()
}

// enter registers a user of the broker, or returns false if the server is shutting down. After true, the caller must call
// s.mu.clients.Done.
func (s *Server) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.closed {
		s.mu.clients.Add(1)
	}
	return !s.mu.closed
}

// ServeConn serves an AMQP client on a connection that did not come from a port, such as an in-process pipe. It returns at once. The
// connection is treated like one to a port without TLS.
func (s *Server) ServeConn(conn net.Conn) { s.start(&listener{service: serviceAMQP}, conn) }

// Failed is closed when a write or sync of the log has failed; neither is ever retried. From then on nothing is stored or confirmed,
// and Shutdown returns the cause.
func (s *Server) Failed() <-chan struct{} { return s.broker.Failed() }

// loginGrace is how long Shutdown waits for login services. A later answer counts as a refusal.
const loginGrace = time.Second

// Shutdown notifies the clients, waits for their connections and requests to end, writes a checkpoint and closes the data folder.
func (s *Server) Shutdown() error {
	s.refuseRequests()
	defer s.closeHTTP() // last, or a supervisor would take a long checkpoint for a dead process
	s.stopListeners(false)
	s.endRequests()
	if s.control != nil {
		if err := s.control.Close(); err != nil {
			s.logger.Warn("control socket not closed", "error", err)
		}
	}
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	s.broker.Stop()
	s.mqtt.Stop()
	s.conns.Stop()
	defer time.AfterFunc(loginGrace, s.giveUp).Stop()
	s.mu.clients.Wait()
	s.conns.Wait() // parked MQTT connections are not among the clients
	s.mqtt.Wait()
	return s.broker.Close()
}
