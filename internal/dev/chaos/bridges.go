package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// Each shovel has a flow, which is published to the queue of its name and consumed from that name with shovelled appended. Both promise to
// forward each message once.
const (
	localShovel  = "local-shovel"  // moves a message in one batch of the log
	remoteShovel = "remote-shovel" // publishes over the network, through any node, with sequence numbers
	shovelled    = "-out"
)

// createShovels creates the shovels through a node. The queues have been declared.
func (l *load) createShovels(ctx context.Context, via *node) error {
	remote, vhost := "", url.PathEscape(l.vhost)
	for _, n := range l.nodes {
		remote += fmt.Sprintf(`,"amqp://%s:%s@%s/%s?heartbeat=2&connection_timeout=2000"`, user, password, n.AMQP, vhost)
	}
	local := `"amqp:///` + vhost + `"` // without a name it would be the virtual host "/", not that of the shovel
	for name, to := range map[string]string{localShovel: local, remoteShovel: "[" + remote[1:] + "]"} {
		value := fmt.Sprintf(`{"value": {"src-uri": %s, "src-queue": %q, "dest-uri": %s, "dest-queue": %q, "reconnect-delay": 1}}`,
			local, name, to, name+shovelled)
		if _, err := via.Request(ctx, http.MethodPut, "/api/parameters/shovel/"+vhost+"/"+name, value); err != nil {
			return err
		}
	}
	return nil
}
