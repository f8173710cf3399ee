package bridge

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// ShovelArgument is the argument that names the shovel to which a queue belongs.
const ShovelArgument = "x-shovel"

// sourceQueue is the durable queue through which a shovel reads an exchange. It keeps scheduled messages, and collects others while the
// shovel is down. The broker chooses its name, so it needs the same permissions as the exclusive queue of RabbitMQ's shovel.
//
// A shovel has one at each broker among its alternatives. It stores them as client state, without credentials.
type sourceQueue struct {
	Name     string `json:"name"`
	Broker   string `json:"broker"` // host and port; empty for this one
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Key      string `json:"key"`
}

const (
	sourceQueuesSuffix = "/queues"
	// maxSourceQueues bounds the stored list, which grows if settings change while their sources are unreachable.
	maxSourceQueues = 64
)

func sourceQueuesKey(k Key) string { return progressKey(k) + sourceQueuesSuffix }

func brokerOf(u spec.URI) string {
	if u.IsLocal() {
		return ""
	}
	return u.Address()
}

// sourceQueues is the stored list of a shovel's queues. The running shovel and the cleanups of its former sources share it.
type sourceQueues struct {
	mu   sync.Mutex // comes before the broker's locks
	host *broker.VHost
	key  string
	list []sourceQueue // replaced, never modified
}

// load reads the list, unless it is already that of the host.
func (l *sourceQueues) load(host *broker.VHost, key string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.host == host {
		return nil
	}
	var list []sourceQueue
	value, err := host.LoadState(key)
	if err == nil && value != nil {
		err = json.Unmarshal(value, &list)
	}
	if err != nil {
		return fmt.Errorf("read the names of the shovel's queues: %w", err)
	}
	l.host, l.key, l.list = host, key, list
	return nil
}

func (l *sourceQueues) all() []sourceQueue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.list
}

// replace removes the entry of a name, and puts the given ones first. It does not wait for the sync.
func (l *sourceQueues) replace(name string, with ...sourceQueue) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := slices.Concat(with, slices.DeleteFunc(slices.Clone(l.list), func(q sourceQueue) bool { return q.Name == name }))
	if list = list[:min(len(list), maxSourceQueues)]; slices.Equal(list, l.list) {
		return nil
	}
	change := broker.StateChange{Key: l.key}
	if len(list) > 0 {
		change.Value, _ = json.Marshal(list) // strings always encode
	}
	if err := l.host.StoreState(change); err != nil {
		return fmt.Errorf("store the names of the shovel's queues: %w", err)
	}
	l.list = list
	return nil
}

// bindSourceQueue finds or declares the shovel's queue at a broker, and leaves it with the one binding.
func (s *shovel) bindSourceQueue(a *Attempt, conn *client.Conn, u spec.URI, exchange, key string) (*amqp.QueueDeclareOk, error) {
	conn.SetTimeout(client.CallTimeout)
	defer conn.SetTimeout(0)
	stored := a.job.queues
	old, queue, err := findSourceQueue(conn, stored.all())
	if err == nil && queue == nil {
		queue, err = askQueue(conn, &amqp.QueueDeclare{Durable: true, Arguments: amqp.Table{"x-queue-type": "classic", ShovelArgument: s.parameter.Name}})
	}
	if err != nil {
		return nil, err
	}
	s.queue.Store(queue.Queue)
	q := sourceQueue{queue.Queue, brokerOf(u), u.VHost, exchange, key}
	if old.Name != "" {
		// The new binding comes first, so a message that matches both is not missed.
		if err = q.bind(conn); err == nil && (old.Exchange != exchange || old.Key != key) {
			err = old.unbind(conn)
		}
		if err == nil {
			err = stored.replace(q.Name, q)
		}
		return queue, err
	}
	// The name is safe before the queue is bound, so no crash leaves an unknown queue that collects messages.
	if err = cmp.Or(stored.replace(q.Name, q), s.broker.AwaitAllSafe()); err == nil {
		err = q.bind(conn)
	}
	if err != nil { // the next attempt may not know the name, or may not be allowed to undo this binding
		if _, failed := conn.Ask(&amqp.QueueDelete{Queue: q.Name, IfEmpty: true}, amqp.QueueDeleteOkID); failed == nil {
			_ = stored.replace(q.Name) // a stale name does no harm
		}
	}
	return queue, err
}

// findSourceQueue returns the first of the shovel's queues that a broker has, or zero values. It asks for each, because a broker may
// have several addresses.
func findSourceQueue(conn *client.Conn, queues []sourceQueue) (sourceQueue, *amqp.QueueDeclareOk, error) {
	for _, q := range queues {
		if found, err := askQueue(conn, &amqp.QueueDeclare{Queue: q.Name, Passive: true}); !client.ClosedWith(err, amqp.NotFound) {
			return q, found, err
		}
	}
	return sourceQueue{}, nil, nil
}

func (q sourceQueue) bind(conn *client.Conn) error {
	_, err := conn.Ask(&amqp.QueueBind{Queue: q.Name, Exchange: q.Exchange, RoutingKey: q.Key}, amqp.QueueBindOkID)
	return err
}

func (q sourceQueue) unbind(conn *client.Conn) error {
	_, err := conn.Ask(&amqp.QueueUnbind{Queue: q.Name, Exchange: q.Exchange, RoutingKey: q.Key}, amqp.QueueUnbindOkID)
	if client.ClosedWith(err, amqp.NotFound) {
		return nil
	}
	return err
}

func askQueue(conn *client.Conn, m *amqp.QueueDeclare) (*amqp.QueueDeclareOk, error) {
	answer, err := conn.Ask(m, amqp.QueueDeclareOkID)
	ok, _ := answer.(*amqp.QueueDeclareOk)
	return ok, err
}
