package amqp1

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// Server holds what the connections of one broker share. It is safe for concurrent use.
type Server struct {
	broker *broker.Broker
	nodes  *node.Registry

	mu struct {
		sync.Mutex
		publishers map[*conn]struct{} // are woken when the alarms change
		unwatch    chan struct{}      // stops the goroutine that does so
	}
}

// New returns a server for b. It must be called before b serves clients.
func New(b *broker.Broker) *Server {
	s := &Server{broker: b, nodes: node.New(b)}
	s.mu.publishers = make(map[*conn]struct{})
	return s
}

// Serve speaks AMQP 1.0, from the protocol header on. It closes the connection, and returns when both of its goroutines have ended.
// s may be nil at a [frontend.Reception].
func (s *Server) Serve(cfg *Config, front *frontend.AMQPConn) {
	c := &conn{AMQPConn: front, server: s, cfg: *cfg, frameMax: initialFrameMax, peerFrameMax: wire.MinMaxFrameSize}
	c.mu.sessions = make(map[uint16]*session)
	c.inbound = message.AMQP1{DurableDefault: cfg.DurableDefault, OmitSections: cfg.OmitSections}
	c.outbound = c.inbound
	c.Attach("AMQP 1-0", c)
	err := c.Run()
	c.release(endedByLoss)
	c.HangUp(err)
}
