package api

import (
	"fmt"
	"net/netip"
)

const (
	// LogCommandsPath answers with [LogGroups]. Below it, a view answers with the frames of package logquery, one per line.
	LogCommandsPath = "/api/log-commands"
	// AMQPPath answers with [AMQPPorts], or carries an AMQP connection if the request is for a WebSocket.
	AMQPPath = "/api/amqp"
)

// LogGroups says which logs a user can read.
type LogGroups struct {
	Count  int            `json:"count"`  // of the cluster's raft groups
	Groups []int          `json:"groups"` // that may have records for the user; at least one
	VHosts map[string]int `json:"vhosts"` // the group of each of the user's virtual hosts
	// Shards has all groups of those hosts that are sharded.
	Shards map[string][]int `json:"shards,omitempty"`
}

// AMQPPorts are the addresses at which a node accepts AMQP without TLS.
type AMQPPorts struct {
	Addresses []string `json:"addresses"`
}

// LocalAddress returns the address at which a program on the same machine reaches a listener.
func LocalAddress(listener string) string {
	if address, _ := netip.ParseAddrPort(listener); address.Addr().IsUnspecified() {
		return fmt.Sprint("127.0.0.1:", address.Port())
	}
	return listener
}
