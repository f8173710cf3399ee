package main

import (
	"context"
	"fmt"
	"net/http"
)

// Each shovel has a flow, which is published to the queue of its name and consumed from that name with shovelled appended. Both promise to
// forward each message once.
const (
	localShovel  = "local-shovel"  // moves a message in one batch of the log
	remoteShovel = "remote-shovel" // publishes over the network, through any node, with sequence numbers
	shovelled    = "-out"
)

// createShovels creates the shovels through the leader. The queues have been declared.
func createShovels(ctx context.Context, leader *node, nodes []*node) error {
	remote := ""
	for _, n := range nodes {
		remote += fmt.Sprintf(`,"amqp://%s:%s@%s/%%2F?heartbeat=2&connection_timeout=2000"`, user, password, n.amqp)
	}
	for name, to := range map[string]string{localShovel: `"amqp://"`, remoteShovel: "[" + remote[1:] + "]"} {
		value := fmt.Sprintf(`{"value": {"src-uri": "amqp://", "src-queue": %q, "dest-uri": %s, "dest-queue": %q, "reconnect-delay": 1}}`,
			name, to, name+shovelled)
		if _, err := leader.request(ctx, http.MethodPut, "/api/parameters/shovel/%2F/"+name, value); err != nil {
			return err
		}
	}
	return nil
}
