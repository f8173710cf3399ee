package server

import (
	"context"
	"crypto/tls"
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
	plain        *listener // for connections without TLS; it may have no port
	http         []*httpListener
	mqtt         *mqtt.Server
	mqttPorts    []*mqttListener
	certificates *certificates // nil without TLS
	logger       *slog.Logger
	stopper      amqp091.Stopper
	definitions  *definitionsFile
	control      *control.Server // nil where there can be no socket

	underWay context.Context // of HTTP requests and of questions to login services; ends when Shutdown has waited long enough
	giveUp   context.CancelFunc

	mu struct {
		sync.Mutex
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
	if s.plain, s.listeners, err = cfg.listen(s.certificates); err != nil {
		return nil, err
	}
	if s.http, err = cfg.listenHTTP(s.certificates); err == nil {
		err = s.listenMQTT(&cfg)
	}
	if err == nil {
		err = s.openBroker(&cfg, logins, defined)
	}
	if err == nil {
		if s.mqtt, err = mqtt.New(cfg.mqtt(), s.broker); err != nil {
			err = errors.Join(err, s.broker.Close())
		}
	}
	if err != nil {
		closeAll(s.listeners)
		closeHTTP(s.http)
		closeMQTT(s.mqttPorts)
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
func (s *Server) Addrs(secure bool) (all []net.Addr) {
	for _, l := range s.listeners {
		if (l.tls != nil) == secure {
			all = append(all, l.Addr())
		}
	}
	return all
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
	for _, l := range s.http {
		accepting.Go(l.serve)
	}
	for _, l := range s.mqttPorts {
		accepting.Go(func() { s.acceptMQTT(l) })
	}
	if s.control != nil {
		accepting.Go(s.control.Serve)
	}
	accepting.Wait()
	return nil
}

func (s *Server) accept(l *listener) {
	for {
		conn, err := l.Accept()
		if err != nil { // it was closed
			return
		}
		if l.tls != nil {
			conn = tls.Server(conn, l.tls) // the handshake is the connection's own business
		}
		s.serve(l, conn)
	}
}

func (s *Server) serve(l *listener, conn net.Conn) {
	if !s.enter() {
		conn.Close()
		return
	}
	s.mu.Lock()
	session := l.session
	s.mu.Unlock()
	go func() {
		defer s.mu.clients.Done()
		amqp091.Serve(session, s.broker, conn, &s.stopper)
	}()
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
func (s *Server) ServeConn(conn net.Conn) { s.serve(s.plain, conn) }

// Failed is closed when a write or a sync of the log has failed, which is never tried again. Nothing is stored or
// confirmed from then on; what Shutdown returns says why.
func (s *Server) Failed() <-chan struct{} { return s.broker.Failed() }

// loginPatience is how long Shutdown waits for login services: what they say later is a no.
const loginPatience = time.Second

// Shutdown tells the clients, waits until their connections and requests have ended, writes a checkpoint and closes
// the data folder.
func (s *Server) Shutdown() error {
	closeAll(s.listeners)
	closeMQTT(s.mqttPorts)
	var ports sync.WaitGroup
	for _, l := range s.http {
		ports.Go(l.stop)
	}
	ports.Wait()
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
