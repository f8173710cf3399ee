package server

import (
	"fmt"
	"net"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/federation"
)

// bridgeHosts returns the hosts that bridges may dial.
func (c *Config) bridgeHosts() (bridge.Hosts, error) {
	hosts, err := bridge.ParseHosts(c.BridgeHosts)
	if err != nil {
		return hosts, fmt.Errorf("bridge hosts: %w", err)
	}
	return hosts, nil
}

// newBridges returns the supervisor of the term's shovels and federation links.
func (t *term) newBridges(cfg *Config) *bridge.Supervisor {
	hosts, _ := cfg.bridgeHosts() // already validated
	return bridge.New(bridge.Config{
		Broker: t.broker, Serve: t.serveBridge, Hosts: hosts, Logger: t.server.logger,
		Planners: []bridge.Planner{bridge.PlanShovels, federation.Plan},
	})
}

// serveBridge serves a bridge's connection to this broker in a new goroutine, or closes it if the term is closing.
func (t *term) serveBridge(conn net.Conn) {
	if !t.enter(&t.clients) {
		conn.Close()
		return
	}
	go func() {
		defer t.clients.Done()
		t.serve(serviceAMQP, access.ListenerTCP, conn)
	}()
}
