package node

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"sync"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Config says which addresses are understood. The zero value allows all.
type Config struct {
	// NoV1Addresses refuses all addresses but those of version 2, and with that JMS.
	NoV1Addresses bool
	// NoAutoCreate refuses a bare name whose queue is missing, instead of declaring it.
	NoAutoCreate bool
	// Members returns the node names of the cluster's members. It is nil on a single node.
	Members func() []string
}

// Registry holds what the connections of one broker must know about each other. It is safe for concurrent use.
type Registry struct {
	broker *broker.Broker

	// mu may be taken with any lock of the broker held. Only a link's gone function runs under it.
	mu struct {
		sync.Mutex
		containers  map[container]int    // connections
		subscribers map[*queue.Queue]int // links of each subscription
		queues      map[name]watches     // publishers of each queue
		topics      map[name]watches     // subscribers of each temporary topic; never nil while it exists
		// declaredDurable holds the exclusive queues that were declared as durable. None is, but clients expect to read back what they sent.
		declaredDurable map[name]bool
	}
}

type container struct {
	vhost *broker.VHost
	user  access.Identity
	id    string
}

// name identifies a queue or a temporary topic.
type name struct {
	vhost *broker.VHost
	text  string
}

// watch is a link that is detached when its queue or temporary topic is deleted.
type watch struct {
	of   name
	gone func(*wire.Error)
}

type watches map[*watch]struct{}

// New returns the registry of a broker.
func New(b *broker.Broker) *Registry {
	r := &Registry{broker: b}
	r.mu.containers = make(map[container]int)
	r.mu.subscribers = make(map[*queue.Queue]int)
	r.mu.queues = make(map[name]watches)
	r.mu.topics = make(map[name]watches)
	r.mu.declaredDurable = make(map[name]bool)
	b.WatchTopology(broker.TopologyWatcher{QueueChanged: r.queueChanged, HostDeleted: r.hostDeleted})
	return r
}

// Client resolves the addresses of one connection. It is owned by the connection's reader.
type Client struct {
	registry  *Registry
	conn      *broker.Connection
	vhost     *broker.VHost
	cfg       Config
	container container
	origin    string // stands for the container id in messages and in the bindings of no-local subscriptions
	closed    bool
}

// Connect registers a connection. If sole is true, it refuses one whose user already has that container id in the virtual host
// (A1-CONN-09).
func (r *Registry) Connect(c *broker.Connection, cfg Config, containerID string, sole bool) (*Client, error) {
	client := &Client{
		registry: r, conn: c, vhost: c.VHost(), cfg: cfg, origin: originOf(containerID),
		container: container{c.VHost(), c.User().Identity(), containerID},
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if sole && r.mu.containers[client.container] > 0 {
		err := wire.Errorf(wire.InvalidField, "container id '%s' is in use by another connection; each needs its own client id", excerpt(containerID))
		err.Info = wire.Map{{Key: wire.Symbol("invalid-field"), Value: wire.Symbol("container-id")}}
		return nil, err
	}
	r.mu.containers[client.container]++
	return client, nil
}

// originOf returns short, printable text for a container id. A connection without an id is like no other.
func originOf(containerID string) string {
	const most = 64
	switch {
	case containerID == "":
		return topology.RandomName()
	case len(containerID) > most || oneLine(containerID) != containerID:
		return digest(containerID)
	}
	return containerID
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Close frees the container id. The client's links must be closed first. A second call does nothing.
func (c *Client) Close() {
	if c.closed {
		return
	}
	c.closed = true
	r := c.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	decrement(r.mu.containers, c.container)
}

// decrement lowers a count, and removes it at zero.
func decrement[K comparable](counts map[K]int, key K) {
	if counts[key]--; counts[key] <= 0 {
		delete(counts, key)
	}
}

// withQueue calls f with the registry locked if the queue exists, and reports whether it does. Its deletion is reported after f.
func (r *Registry) withQueue(q name, f func()) bool {
	return q.vhost.IfQueueExists(q.text, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		f()
	})
}

// watchQueue has a publisher detached when its queue is deleted (A1-LINK-14). It returns false if the queue is missing.
func (r *Registry) watchQueue(w *watch) bool {
	return r.withQueue(w.of, func() {
		if r.mu.queues[w.of] == nil {
			r.mu.queues[w.of] = make(watches)
		}
		r.mu.queues[w.of][w] = struct{}{}
	})
}

func (r *Registry) unwatchQueue(w *watch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.queues[w.of], w)
	if len(r.mu.queues[w.of]) == 0 {
		delete(r.mu.queues, w.of)
	}
}

// queueChanged follows deletions. A queue that has just been declared has no entries.
func (r *Registry) queueChanged(vh *broker.VHost, d *queue.Declaration) {
	q := name{vh, d.Name}
	r.mu.Lock()
	defer r.mu.Unlock()
	for w := range r.mu.queues[q] {
		w.gone(wire.Errorf(wire.ResourceDeleted, "queue '%s' in vhost '%s' was deleted", oneLine(d.Name), vh.Name))
	}
	delete(r.mu.queues, q)
	delete(r.mu.declaredDurable, q)
}

// hostDeleted removes the entries that belong to no link. The broker closes the connections, which removes the others.
func (r *Registry) hostDeleted(vh *broker.VHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.mu.declaredDurable, func(q name, _ bool) bool { return q.vhost == vh })
}
