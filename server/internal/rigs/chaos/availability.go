//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
)

const (
	// maxOutage is how long a sound majority may take to serve again, and how long a node that turns clients away may stay ready.
	maxOutage = 10 * time.Second
	// canaryQueue keeps only the newest message of the canaries.
	canaryQueue = "canary"
)

var errUnavailable = errors.New("the cluster is unavailable")

// awaitService checks availability while each group has a sound majority. Each virtual host must serve its load and a new client, and
// each node must serve new clients or stop being ready.
func (r *run) awaitService() {
	began, since := time.Now(), r.stopwatch.elapsed()
	r.awaitPromptly("a confirm from the majority", since, r.newConfirms())

	var c canaries
	defer c.start(r.ctx, r.members, r.loads)()
	r.awaitPromptly("a new client to be served", since, func(context.Context) error {
		for _, l := range r.loads {
			if !slices.ContainsFunc(r.members, func(n *node) bool { return c.served(n, l) }) {
				return fmt.Errorf("no node serves %s in group %d", l.vhost, l.group)
			}
		}
		return nil
	})
	r.totals.current.outage = max(r.totals.current.outage, time.Since(began))

	r.awaitPromptly("each ready node to serve", r.stopwatch.elapsed(), func(ctx context.Context) error {
		for _, n := range r.members {
			if err := c.checkNode(ctx, n, r.members, r.loads); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitPromptly is like await, but also fails maxOutage after since, which is a reading of the stopwatch.
func (r *run) awaitPromptly(what string, since time.Duration, attempt func(context.Context) error) {
	r.await(what, func(ctx context.Context) error {
		late := r.stopwatch.elapsed()-since > maxOutage
		err := attempt(ctx)
		if err != nil && late {
			r.fail(fmt.Errorf("%w: waited over %v for %s: %w", errUnavailable, maxOutage, what, err))
		}
		return err
	})
}

// newConfirms returns an attempt that succeeds once each virtual host has confirmed a durable message that was sent after this call.
func (r *run) newConfirms() func(context.Context) error {
	barriers := map[*load][]barrier{}
	for _, l := range r.loads {
		for _, f := range l.flows {
			if !f.lossy {
				barriers[l] = append(barriers[l], f.barrier())
			}
		}
	}
	return func(context.Context) error {
		for _, l := range r.loads {
			if !slices.ContainsFunc(barriers[l], barrier.confirmedSince) {
				return fmt.Errorf("no publisher of %s in group %d got one", l.vhost, l.group)
			}
		}
		return nil
	}
}

// isReady asks the node as a load balancer does.
func (n *node) isReady(ctx context.Context) bool {
	if !n.Active() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := apitest.At("http://"+n.HTTP).Fetch(ctx, http.MethodGet, "/health/ready", nil)
	return err == nil
}

// canaries are new clients, one for each virtual host on each node. Each tries until it has had one message confirmed. The load cannot
// replace them: its connections are older than the fault.
type canaries struct{ confirmed sync.Map }

type canary struct {
	via  *node
	load *load
}

// start starts the canaries. The result ends them and waits for them.
func (c *canaries) start(ctx context.Context, nodes []*node, loads []*load) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	for _, n := range nodes {
		for _, l := range loads {
			clients.Go(func() {
				one := canary{n, l}
				for one.publish(ctx) != nil {
					if !sleep(ctx, tick) {
						return
					}
				}
				c.confirmed.Store(one, true)
			})
		}
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

func (c *canaries) served(via *node, l *load) bool {
	_, ok := c.confirmed.Load(canary{via, l})
	return ok
}

// checkNode fails if a node is ready although one of its canaries waits. The manual makes one exception: a node that serves some group
// stays ready while it knows no leader of another, unless a ready node serves them all.
func (c *canaries) checkNode(ctx context.Context, n *node, members []*node, loads []*load) error {
	waiting := slices.DeleteFunc(slices.Clone(loads), func(l *load) bool { return c.served(n, l) })
	if len(waiting) == 0 || !n.isReady(ctx) {
		return nil
	}
	view, err := n.view(ctx)
	if err != nil {
		return fmt.Errorf("node %s: %w", n, err)
	}
	hasStandIn := slices.ContainsFunc(members, func(other *node) bool {
		return !slices.ContainsFunc(loads, func(l *load) bool { return !c.served(other, l) }) && other.isReady(ctx)
	})
	for _, l := range waiting {
		if hasStandIn || len(waiting) == len(loads) || l.group >= len(view.Groups) || view.Groups[l.group].Leader != "" {
			return fmt.Errorf("node %s is ready, but serves no new client of %s in group %d", n, l.vhost, l.group)
		}
	}
	return nil
}

// publish connects, and waits for the confirm of a persistent message that fills a packet.
func (c canary) publish(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.via.AMQP)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	ch, err := c.load.openChannel(conn, "")
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, mtu)}
	confirmation, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", c.load.canaryQueue, false, false, m)
	if err != nil {
		return err
	}
	if acked, err := confirmation.WaitContext(ctx); !acked {
		return errors.Join(errors.New("not confirmed"), err)
	}
	return nil
}
