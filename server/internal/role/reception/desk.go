package reception

import (
	"log/slog"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/stomp"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
)

// Config holds what does not change while a node runs.
type Config struct {
	// Lobby counts the connections. A referred connection stays in it.
	Lobby *frontend.Lobby
	// Identity, NodeName and SyncLevel are those of [frontend.Reception], and ProxiesListed is that of [frontend.Config].
	Identity            func() string
	NodeName, SyncLevel string
	ProxiesListed       bool
	// LoginWait is [backoff.Logins.Longest].
	LoginWait time.Duration
	Logger    *slog.Logger
}

// Settings are those that a broker's front ends would have for a connection.
type Settings struct {
	// Only the configuration of the port's protocol is set.
	MQTT     *mqtt.Config
	AMQP     *amqpmux.Config
	Streams  *streams.Config
	STOMP    *stomp.Config
	Listener access.Listener
}

// Desk receives the clients of one node. It is safe for concurrent use.
type Desk struct {
	cfg      Config
	conns    frontend.Group
	failures backoff.Logins
}

// New returns a desk.
func New(cfg Config) *Desk {
	return &Desk{cfg: cfg, conns: frontend.Group{Lobby: cfg.Lobby}, failures: backoff.Logins{Longest: cfg.LoginWait}}
}

// Receive runs a client's handshake until a broker must take over. If it returns nil, it has closed the connection.
func (d *Desk) Receive(directory *access.Control, s *Settings, conn net.Conn) *frontend.Arrival {
	front := &frontend.Config{
		Reception: &frontend.Reception{Control: directory, Failures: &d.failures, NodeName: d.cfg.NodeName, SyncLevel: d.cfg.SyncLevel, Identity: d.cfg.Identity},
		Group:     &d.conns, Logger: d.cfg.Logger, ProxiesListed: d.cfg.ProxiesListed,
		StallTimeout: -1, // the handshake has its own timeout
	}
	arrival := &frontend.Arrival{Conn: conn}
	switch {
	case s.MQTT != nil:
		mqtt.Receive(front, s.MQTT, arrival)
	case s.STOMP != nil:
		stomp.Serve(front, s.STOMP, arrival)
	case s.Streams != nil:
		new(streams.Server).Serve(front, s.Streams, streams.Port{Security: s.Listener}, arrival)
	default:
		amqpmux.Mux{}.Serve(front, s.AMQP, s.Listener, arrival)
	}
	if !arrival.Referred {
		return nil
	}
	return arrival
}

// Stop ends the handshakes in progress, and later ones, as a broker's shutdown does. It does not wait.
func (d *Desk) Stop() { d.conns.Stop() }
