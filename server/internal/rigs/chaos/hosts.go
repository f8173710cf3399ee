//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
)

const (
	defaultHost = "/"
	// roamingHost shares a group with another host. A fault deletes it, and makes it again in another group.
	roamingHost = "roaming"
)

// addHosts starts the load of one virtual host in each group, and with several groups those of shardedHost and roamingHost.
func (r *run) addHosts() {
	r.addHost(defaultHost, 0)
	for group := 1; group < r.groups; group++ {
		r.addHost(fmt.Sprint("host-", group), group)
	}
	if r.groups > 2 {
		r.addShardedHost()
	}
	if r.groups > 1 {
		r.addHost(roamingHost, r.groups-1)
	}
}

// addHost creates a virtual host with its queues and shovels, and starts its clients.
func (r *run) addHost(name string, group int) {
	l := &load{vhost: name, group: group, canaryQueue: canaryQueue, tag: name, nodes: r.all, log: r.clientLog, fail: r.fail}
	if name == roamingHost {
		l.tag = fmt.Sprint(name, "-", len(r.deleted)+1)
	}
	via := r.runningNode()
	r.note("create %s in group %d through node %s", l.tag, group, via)
	if name != defaultHost {
		r.await("virtual host "+name+" to be created", func(ctx context.Context) error { return l.createHost(ctx, via) })
	} else {
		r.await("x-transaction-id to be turned on in "+name, func(ctx context.Context) error {
			_, err := via.Request(ctx, http.MethodPut, "/api/vhosts/"+url.PathEscape(name), `{"ignore_transaction_id": false}`)
			return err
		})
	}
	r.await("the queues of "+name+" to be declared", func(context.Context) error { return l.declareQueues(via) })
	r.await("the shovels of "+name+" to be created", func(ctx context.Context) error { return l.createShovels(ctx, via) })
	l.start(r.ctx, r.ratePerHost())
	r.loads = append(r.loads, l)
}

func (r *run) ratePerHost() float64 { return float64(r.rate) / float64(r.groups+min(r.groups-1, 2)) }

// createHost creates the virtual host, checks its group, and lets the clients' user in.
func (l *load) createHost(ctx context.Context, via *node) error {
	if _, err := via.Request(ctx, http.MethodPut, "/api/vhosts/"+l.vhost, fmt.Sprintf(`{"group": %d, "ignore_transaction_id": false}`, l.group)); err != nil {
		return err
	}
	body, err := via.Request(ctx, http.MethodGet, "/api/vhosts/"+l.vhost, "")
	if err != nil {
		return err
	}
	var host struct{ Group int }
	if err := json.Unmarshal(body, &host); err != nil || host.Group != l.group {
		return fmt.Errorf("want group %d, got %s", l.group, body)
	}
	return admitUser(ctx, via, l.vhost)
}

func admitUser(ctx context.Context, via *node, vhost string) error {
	_, err := via.Request(ctx, http.MethodPut, "/api/permissions/"+vhost+"/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	return err
}

// recreateHost deletes roamingHost while its clients work, and makes it again in another group. No former message may appear there.
func (r *run) recreateHost() {
	former, via := r.loads[len(r.loads)-1], r.runningNode()
	r.note("delete %s through node %s", former.tag, via)
	former.deleted.Store(true)
	r.await("virtual host "+roamingHost+" to be deleted", func(ctx context.Context) error {
		_, err := via.Request(ctx, http.MethodDelete, "/api/vhosts/"+roamingHost, "")
		if errors.Is(err, apitest.StatusError(http.StatusNotFound)) { // an earlier attempt has succeeded without an answer
			return nil
		}
		return err
	})
	former.stop()
	r.loads, r.deleted = r.loads[:len(r.loads)-1], append(r.deleted, former)
	r.addHost(roamingHost, (former.group+1+r.rand.IntN(r.groups-1))%r.groups)
}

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
