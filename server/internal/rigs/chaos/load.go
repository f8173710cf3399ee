//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tick is the time between a client's bursts of messages or acknowledgements.
	tick = 100 * time.Millisecond
	// window is how many messages a publisher leaves unconfirmed.
	window = 200
	// loginTimeout is longer than the time for which a node without a leader holds a connection.
	loginTimeout = 10 * time.Second
)

// load is the clients of one virtual host or shard. They reconnect until stop is called. Plain hosts have the same queues and MQTT client ids.
type load struct {
	vhost       string
	group       int
	canaryQueue string
	// tag is in each message. A host that is deleted and made again gets another tag.
	tag string

	nodes   []*node
	log     *logFile
	fail    func(error)
	cancel  context.CancelFunc
	perTick float64 // messages of one flow

	flows   []*flow
	backlog *flow
	drain   atomic.Bool // the backlog's consumer is to run
	paused  atomic.Bool // the publishers are to send nothing
	deleted atomic.Bool // the host's deletion has begun, so its queues and sessions may be gone
	clients sync.WaitGroup
}

// session is what a client does with one connection. It returns when the connection has failed. count numbers the client's connections.
type session func(ctx context.Context, conn net.Conn, via *node, count uint32) error

// start starts the clients. The queues have been declared.
func (l *load) start(ctx context.Context, rate float64) {
	ctx, l.cancel = context.WithCancel(ctx)
	add := func(name string, lossy bool) *flow {
		l.flows = append(l.flows, &flow{name: name, host: l.tag, group: l.group, lossy: lossy})
		return l.flows[len(l.flows)-1]
	}
	var clients []func()
	client := func(name string, address func(*node) string, nodes []*node, s session) {
		clients = append(clients, func() { l.reconnect(ctx, name, address, nodes, s) })
	}
	amqp, mqtt := func(n *node) string { return n.AMQP }, func(n *node) string { return n.MQTT }

	// These publishers stay with their nodes, so the leader and each relay always have one.
	for _, n := range l.nodes {
		f := add("classic-via-"+n.Name, false)
		client(f.name, amqp, []*node{n}, l.publisher(f, "classic"))
	}
	client(transientFlow, amqp, l.nodes, l.publisher(add(transientFlow, false), "classic"))
	client(scratchQueue, amqp, l.nodes, l.publisher(add(scratchQueue, true), scratchQueue))
	for _, queue := range []string{"quorum", streamQueue, "expiring", failingQueue, backlogQueue} {
		client(queue, amqp, l.nodes, l.publisher(add(queue, false), queue))
	}
	l.backlog = l.flows[len(l.flows)-1]
	left, right := add("tx-left", false), add("tx-right", false)
	left.twin, right.twin = right, left
	client("transactions", amqp, l.nodes, l.transactor(left, right))
	for _, queue := range []string{"classic", scratchQueue, "quorum", streamQueue, "dead-letters", failingQueue, backlogQueue, left.name, right.name} {
		client("consumer of "+queue, amqp, l.nodes, l.consumer(queue))
	}

	left, right = add("held-left", false), add("held-right", false)
	left.twin, right.twin = right, left
	client("transactional messages", amqp, l.nodes, l.holder(left, right))
	client("consumer of "+left.name, amqp, l.nodes, l.consumer(left.name))
	client("consumer of "+right.name, amqp, l.nodes, l.consumer(right.name))

	for _, name := range []string{localShovel, remoteShovel} {
		client(name, amqp, l.nodes, l.publisher(add(name, false), name))
		client("consumer of "+name+shovelled, amqp, l.nodes, l.consumer(name+shovelled))
	}

	// AMQP 1.0 shares a queue with 0-9-1 in each direction.
	client("amqp1", amqp, l.nodes, l.publisher1(add("amqp1", false), "amqp1"))
	client("amqp1-to-classic", amqp, l.nodes, l.publisher1(add("amqp1-to-classic", false), "classic"))
	client("amqp091-to-amqp1", amqp, l.nodes, l.publisher(add("amqp091-to-amqp1", false), "amqp1"))
	left, right = add("tx1-left", false), add("tx1-right", false)
	left.twin, right.twin = right, left
	client("amqp1 transactions", amqp, l.nodes, l.transactor1(left, right))
	client("consumer of amqp1", amqp, l.nodes, l.consumer1("amqp1", false))
	client("consumer of "+left.name, amqp, l.nodes, l.consumer1(left.name, true))
	client("consumer of "+right.name, amqp, l.nodes, l.consumer(right.name))

	client("bundles", streamAddress, l.nodes, l.namedPublisher(add("bundles", false), l.vhost, streamQueue))
	subscribed := new(atomic.Bool)
	client("mqtt", mqtt, l.nodes, l.mqttPublisher(add("mqtt", false), subscribed))
	client("mqtt subscriber", mqtt, l.nodes, l.mqttSubscriber(subscribed))

	l.perTick = rate * tick.Seconds() / float64(len(l.flows))
	for _, run := range clients {
		l.clients.Go(run)
	}
}

// stop ends the clients and waits for them.
func (l *load) stop() {
	l.cancel()
	l.clients.Wait()
}

// reconnect runs one session after the other, each with a random one of the nodes.
func (l *load) reconnect(ctx context.Context, name string, address func(*node) string, nodes []*node, s session) {
	dialer := net.Dialer{Timeout: loginTimeout}
	for count := uint32(1); sleep(ctx, tick+rand.N(tick)); count++ {
		via := nodes[rand.N(len(nodes))]
		for via.removed.Load() { // at least three nodes are members
			via = l.nodes[rand.N(len(l.nodes))]
		}
		conn, err := dialer.DialContext(ctx, "tcp", address(via))
		if err != nil {
			continue
		}
		l.log.note("%s in %s: connection %d to node %s begins", name, l.tag, count, via)
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		err = s(ctx, conn, via, count)
		stop()
		conn.Close()
		l.log.note("%s in %s: connection %d to node %s ends: %v", name, l.tag, count, via, err)
	}
}

// burst returns how many messages a publisher sends in this tick.
func (l *load) burst() int {
	if l.paused.Load() {
		return 0
	}
	return int(l.perTick + rand.Float64())
}

// check ends the run if err is a violation.
func (l *load) check(err error) {
	if err != nil {
		l.fail(err)
	}
}

// confirm records that the broker has confirmed messages.
func (l *load) confirm(messages ...sending) {
	for _, s := range messages {
		l.check(s.ledger.confirm(s))
	}
}

// reportGone ends the run because a queue or session is missing, unless the host is being deleted.
func (l *load) reportGone(what string) {
	if !l.deleted.Load() {
		l.fail(fmt.Errorf("%w: %s is gone from %s", errLost, what, l.tag))
	}
}

// deliver records a delivery in the ledger of its flow.
func (l *load) deliver(m message, redelivered bool) {
	if m.host != l.tag {
		l.fail(fmt.Errorf("%w: a client of %s got %v", errForeign, l.tag, m))
		return
	}
	for _, f := range l.flows {
		if f.name == m.flow {
			l.check(f.deliver(m, redelivered))
		}
	}
}

// consume records that a committed transaction has accepted messages.
func (l *load) consume(messages []message) {
	for _, m := range messages {
		for _, f := range l.flows {
			if f.name == m.flow {
				f.consume(m)
			}
		}
	}
}

// sleep waits, and reports whether ctx is still alive.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
