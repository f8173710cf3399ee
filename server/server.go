package server

import (
	"log/slog"
	"net"
	"sync"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/transport/httpconn"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/role"
)

// Server is a running server.
type Server struct {
	// Immutable after Open.
	node        *role.Node
	config      *Config // as passed to Open
	listeners   []*listener
	portFault   string // says which optional port was taken, if any
	logger      *slog.Logger
	definitions *role.DefinitionsFile
	control     *control.Server // nil if the socket could not be created
	web         web

	certificates      *certificates // for AMQP and MQTT; nil if they have no TLS port
	httpsCertificates *certificates // for the management API; nil if it has no TLS port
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
	s := &Server{config: &cfg, logger: cfg.Logger}
	cluster, err := cfg.Cluster.resolve()
	if err != nil {
		return nil, err
	}
	s.definitions, err = role.ReadDefinitions(cfg.Definitions, cfg.DefinitionsStrict, cfg.DefinitionsSkipIfUnchanged, cfg.Data, cfg.Logger)
	if err != nil {
		return nil, err
	}
	if err = s.loadCertificates(&cfg); err != nil {
		return nil, err
	}
	backup, cold, err := cfg.Backup.open()
	if err != nil {
		return nil, err
	}
	s.node = role.NewNode(cfg.settings(), s.definitions, cluster, backup, cold)
	if _, err = cfg.Logins.steps(s.node.Context(), cfg.Logger); err != nil { // each term makes its own; this checks their files
		return nil, err
	}
	err = s.listen(&cfg)
	s.openHTTP()
	if err == nil {
		err = s.node.Open(role.Ports{
			Listeners: s.openPorts, Certificates: s.shownCertificates, ProxiesListed: s.proxiesListed(), Fault: s.portFault,
			AdmitRequest: httpconn.AdmitRequest, NewHTTPServer: s.httpServer, ReserveUsed: reserveUsed,
		})
	}
	if err != nil {
		s.stopListeners(false)
		s.closeHTTP()
		return nil, err
	}
	if err := cfg.Backup.coldTarget().Write(cfg.Data); err != nil {
		cfg.Logger.Warn("cannot note the backup's target in the data folder; the log tools may not find the cold parts of streams", "error", err)
	}
	if s.control, err = control.Listen(cfg.Data, s.node.Operator(), cfg.Logger); err != nil {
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

// Listeners returns the addresses of all ports but the cluster's, by RabbitMQ's name for their protocol, such as "amqp/ssl".
func (s *Server) Listeners() map[string][]net.Addr {
	all := make(map[string][]net.Addr)
	for _, l := range s.listeners {
		all[l.protocol] = s.addrs(l.protocol)
	}
	return all
}

// ClusterNode returns the name of this node and the address of its cluster port, or "" and nil for a single node.
func (s *Server) ClusterNode() (name string, address net.Addr) { return s.node.Identity() }

func first(all []net.Addr) net.Addr {
	if len(all) == 0 {
		return nil
	}
	return all[0]
}

// Recovery reports what was recovered from the data folder. A member of a cluster recovers in the background, and reports nothing.
func (s *Server) Recovery() broker.Recovery { return s.node.Recovery() }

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

// ServeConn serves an AMQP client on a connection that did not come from a port, such as an in-process pipe. It returns at once. The
// connection is treated like one to a port without TLS.
func (s *Server) ServeConn(conn net.Conn) { s.node.Start(role.Endpoint{}, conn) }

// Failed is closed when a write or sync of the log has failed; neither is ever retried. From then on nothing is stored or confirmed,
// and Shutdown returns the cause. A member of a cluster also fails if it cannot join, is removed, or has definitions that cannot be applied.
func (s *Server) Failed() <-chan struct{} { return s.node.Failed() }

// Shutdown notifies the clients, waits for their connections and requests to end, writes a checkpoint and closes the data folder. The
// leader of a cluster hands over first.
func (s *Server) Shutdown() error {
	s.refuseRequests()
	defer s.closeHTTP() // last, or a supervisor would take a long checkpoint for a dead process
	s.stopListeners(false)
	s.node.EndRequests()
	if s.control != nil {
		if err := s.control.Close(); err != nil {
			s.logger.Warn("cannot close the control socket", "error", err)
		}
	}
	return s.node.Close()
}
