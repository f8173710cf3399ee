package federation

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Limits of one virtual host. A single policy can ask for a link for each queue and upstream, and each link has up to three connections.
const (
	maxRunning = 1000
	maxListed  = 10_000 // the links between the two limits are shown as down
)

// Plan is the [bridge.Planner] of federation.
func Plan(b *broker.Broker, vh *broker.VHost) (plans []bridge.Plan, follows bool) {
	u := readUpstreams(b.Access(), vh.Name)
	if len(u.all) == 0 {
		return nil, false
	}
	inventory := vh.Inventory()
	for w := range wantedLinks(vh.Host.Host, &inventory, u) {
		p := link{w, b, vh}.plan()
		if len(plans) >= maxRunning {
			p.Version, p.ReconnectDelay = "", 0
			p.Link = bridge.Failing{Cause: fmt.Errorf("the virtual host has more than %d federation links, which is the limit", maxRunning)}
		}
		if plans = append(plans, p); len(plans) == maxListed {
			break
		}
	}
	return plans, true
}

// link is what the links of exchanges and of queues have in common. It is immutable.
type link struct {
	wanted
	broker *broker.Broker
	host   *broker.VHost
}

func (l link) plan() bridge.Plan {
	end := bridge.End{Protocol: string(spec.AMQP091)}
	p := bridge.Plan{
		Key: l.Key, Owner: l.parameter.Owner, ReconnectDelay: l.upstream.ReconnectDelay,
		Version: fmt.Sprint(l.version, l.checkDelegates(false)), // the link restarts when a delegate loses or gains a permission
		Source:  end.At(l.upstream.URIs[0]), Destination: end.At(spec.LocalURI(l.VHost)),
	}
	for _, d := range l.delegates {
		if expires := time.UnixMilli(d.user.Expires); d.user.Expires != 0 && (p.Expires.IsZero() || expires.Before(p.Expires)) {
			p.Expires = expires
		}
	}
	if l.Kind == bridge.FederatedQueue {
		prefetch := l.queuePrefetch()
		p.Source.Queue, p.Destination.Queue, p.Link = l.Remote, l.Local, queueLink{l, prefetch}
		p.Version += fmt.Sprint(" ", l.queue.ID, " ", prefetch)
	} else {
		p.Source.Exchange, p.Destination.Exchange, p.Link = l.Remote, l.Local, exchangeLink{l, new(bool), new(string)}
		p.Version += fmt.Sprint(" ", l.exchange.Type, l.exchange.Arguments)
		if p.Transient = !l.exchange.Durable || l.exchange.AutoDelete; p.Transient {
			p.Version += " transient"
		}
	}
	return p
}

// checkDelegates refuses a link that would give a user more than the user's own permissions. Only an attempt may wait for the server of an
// external backend, so the planner leaves such users out.
func (l link) checkDelegates(external bool) error {
	for _, d := range l.delegates {
		if !external && d.user.Backend != "" {
			continue
		}
		if err := d.mayRun(l.broker.Control(), l.wanted); err != nil {
			return err
		}
	}
	return nil
}

// checkDeclaration refuses to declare something at an upstream in this broker, unless the delegates may do that.
func (l link) checkDeclaration(uri spec.URI, what access.Resource) error {
	if !uri.IsLocal() {
		return nil
	}
	for _, d := range l.delegates {
		if err := d.check(l.broker.Control(), uri.VHost, func(permits *access.Cache) error { return permits.Check(access.Configure, what) }); err != nil {
			return err
		}
	}
	return nil
}

// clusterOf returns the cluster name of the broker at the other end, or "" if it gives none.
func clusterOf(conn *client.Conn) string {
	name, _ := conn.Server()["cluster_name"].(string)
	return name
}

// destination publishes to the link's own virtual host. A queue's messages are mandatory, so that they stay at the upstream if the queue
// is deleted while they are on their way. An exchange's are not: one whose binding has just been removed must not block the link.
func (l link) destination(a *bridge.Attempt) forward.OpenDestination {
	config := forward.PublisherConfig{Mandatory: l.Kind == bridge.FederatedQueue, NoConfirm: l.upstream.AckMode != spec.OnConfirm}
	return func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		conn, err := a.DialOne(ctx, bridge.Destination, spec.URI{VHost: l.VHost})
		if err != nil {
			return nil, err
		}
		return forward.Publish(conn, feedback, config)
	}
}
