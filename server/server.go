package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Server is a running server.
type Server struct {
	// Immutable after Open.
	role        role
	listeners   []*listener
	logger      *slog.Logger
	definitions *definitionsFile
	control     *control.Server // nil if the socket could not be created
	web         web

	certificates      *certificates // for AMQP and MQTT; nil if they have no TLS port
	httpsCertificates *certificates // for the management API; nil if it has no TLS port

	config      atomic.Pointer[Config] // the settings in use; replaced under the lock
	lobby       frontend.Lobby
	memoryLimit atomic.Int64 // in bytes; sets the size of the lobby

	underWay context.Context // for HTTP requests and WebSockets; Shutdown cancels it
	giveUp   context.CancelFunc

	mu struct {
		sync.Mutex
		closed  bool           // new clients are refused
		clients sync.WaitGroup // the goroutines that serve or relay a connection
	}
}

// role is what differs between a [single] node and a [member] of a cluster.
type role interface {
	// open opens the data folder. It is called once the ports are bound, and the other methods only after it has succeeded.
	open(cfg *Config) error
	// serve serves a client of AMQP or MQTT.
	serve(l *listener, conn net.Conn)
	// serveAPI and serveMetrics answer the requests to their ports, except probes and the console's files.
	serveAPI(http.ResponseWriter, *http.Request)
	serveMetrics(http.ResponseWriter, *http.Request)
	// operator returns what answers at the control socket.
	operator() control.Operator

	// whyNotReady, whyNotLeader and whyNotStop are the checks of the probes. They return "" for success. whyNotStop may be
	// called before open.
	whyNotReady() string
	whyNotLeader() string
	whyNotStop() string

	// reconfigure applies the settings that can change. The caller holds the server's lock.
	reconfigure(cfg *Config)
	// define applies a reading of the definitions file; previous may be nil.
	define(next, previous *reading) error
	recovery() broker.Recovery
	failed() <-chan struct{}

	// endRequests is the first step of a shutdown, and close the last.
	endRequests()
	close() error
}

// Open binds the ports, opens the data folder and recovers its contents. Clients can connect at once, and are served when Serve runs.
// Probes are answered from the beginning.
// The ports come first so that a server that cannot listen fails before it spends minutes on recovery.
// A member of a cluster does not wait for its recovery or for a leader.
func Open(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{logger: cfg.Logger}
	s.underWay, s.giveUp = context.WithCancel(context.Background())
	s.setConfigLocked(&cfg)
	var err error
	if s.definitions, err = readDefinitions(&cfg); err != nil {
		return nil, err
	}
	if err = s.loadCertificates(&cfg); err != nil {
		return nil, err
	}
	if _, err = cfg.Logins.steps(s.underWay, cfg.Logger); err != nil { // each term makes its own; this checks their files
		return nil, err
	}
	s.role = &single{server: s}
	if cfg.Cluster.Peers != "" {
		s.role = newMember(s)
	}
	err = s.listen(&cfg)
	if s.openHTTP(); err == nil {
		err = s.role.open(&cfg)
	}
	if err != nil {
		s.stopListeners(false)
		s.closeHTTP()
		return nil, err
	}
	if s.control, err = control.Listen(cfg.Data, s.role.operator(), cfg.Logger); err != nil {
		cfg.Logger.Warn("cannot create the control socket; local commands and online backups will not work", "error", err)
		s.control = nil
	}
	return s, nil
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

// Recovery reports what was recovered from the data folder. A member of a cluster recovers in the background, and reports nothing.
func (s *Server) Recovery() broker.Recovery { return s.role.recovery() }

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
		s.turnAway(conn)
		return
	}
	go func() {
		defer s.mu.clients.Done()
		s.role.serve(l, conn)
	}()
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

// enter registers a client, or returns false if the server is shutting down. After true, the caller must call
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
// and Shutdown returns the cause. A member of a cluster also fails if it cannot join, is removed, or has definitions that cannot be applied.
func (s *Server) Failed() <-chan struct{} { return s.role.failed() }

// Shutdown notifies the clients, waits for their connections and requests to end, writes a checkpoint and closes the data folder. The
// leader of a cluster hands over first.
func (s *Server) Shutdown() error {
	s.refuseRequests()
	defer s.closeHTTP() // last, or a supervisor would take a long checkpoint for a dead process
	s.stopListeners(false)
	s.role.endRequests()
	if s.control != nil {
		if err := s.control.Close(); err != nil {
			s.logger.Warn("cannot close the control socket", "error", err)
		}
	}
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	defer s.giveUp()
	return s.role.close()
}

// turnAway closes a connection that will not be served.
func (s *Server) turnAway(conn net.Conn) {
	frontend.NewStream(conn).Abort() // a WebSocket would wait for its client
	conn.Close()
	s.lobby.Dismiss(conn)
}
