package bridge

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// ShovelArgument is the argument that names the shovel to which a queue belongs.
const ShovelArgument = "x-shovel"

// sourceQueue is the durable queue through which a shovel reads an exchange of Millrace. Scheduled messages wait in it, so it must outlast
// the connection. The broker chooses its name, so it needs the same permissions as the exclusive queue that a shovel has at other brokers.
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

func loadSourceQueues(host *broker.VHost, key string) (queues []sourceQueue, err error) {
	value, err := host.LoadState(key)
	if err == nil && value != nil {
		err = json.Unmarshal(value, &queues)
	}
	if err != nil {
		return nil, fmt.Errorf("read the names of the shovel's queues: %w", err)
	}
	return queues, nil
}

// storeSourceQueues returns when the list is safe.
func (s *shovel) storeSourceQueues(k Key, queues []sourceQueue) (err error) {
	if !slices.Equal(queues, s.queues) {
		change := broker.StateChange{Key: sourceQueuesKey(k)}
		if len(queues) > 0 {
			change.Value, _ = json.Marshal(queues) // strings always encode
		}
		err = s.host.StoreState(change)
	}
	if err == nil {
		s.queues, err = queues, s.broker.AwaitAllSafe()
	}
	if err != nil {
		return fmt.Errorf("store the names of the shovel's queues: %w", err)
	}
	return nil
}

// bindSourceQueue finds or declares the shovel's queue at a broker, and leaves it with the one binding. The binding is stored before it is
// made, so no crash leaves a queue that collects messages for nobody.
func (s *shovel) bindSourceQueue(a *Attempt, conn *client.Conn, u spec.URI, exchange, key string) (*amqp.QueueDeclareOk, error) {
	conn.SetTimeout(client.CallTimeout)
	defer conn.SetTimeout(0)
	old, queue, err := s.findSourceQueue(conn)
	if err == nil && queue == nil {
		queue, err = askQueue(conn, &amqp.QueueDeclare{Durable: true, Arguments: amqp.Table{"x-queue-type": "classic", ShovelArgument: s.parameter.Name}})
	} else if err == nil && (old.Exchange != exchange || old.Key != key) {
		err = old.unbind(conn)
	}
	if err != nil {
		return nil, err
	}
	// An entry with the same address stays: a name in DNS or a load balancer may lead to its broker again.
	queues := slices.DeleteFunc(slices.Clone(s.queues), func(q sourceQueue) bool { return q.Name == queue.Queue })
	queues = slices.Insert(queues[:min(len(queues), maxSourceQueues-1)], 0, sourceQueue{queue.Queue, brokerOf(u), u.VHost, exchange, key})
	if err = s.storeSourceQueues(a.job.Key, queues); err == nil {
		_, err = conn.Ask(&amqp.QueueBind{Queue: queue.Queue, Exchange: exchange, RoutingKey: key}, amqp.QueueBindOkID)
	}
	if err != nil && old.Name == "" { // the next attempt may not know the name, or may not be allowed to undo this binding
		if _, failed := conn.Ask(&amqp.QueueDelete{Queue: queue.Queue, IfEmpty: true}, amqp.QueueDeleteOkID); failed == nil {
			_ = s.storeSourceQueues(a.job.Key, queues[1:]) // a stale name does no harm
		}
	}
	return queue, err
}

// findSourceQueue returns the first of the shovel's queues that a broker has, or zero values. It asks for each, because a broker may
// have several addresses.
func (s *shovel) findSourceQueue(conn *client.Conn) (sourceQueue, *amqp.QueueDeclareOk, error) {
	for _, q := range s.queues {
		if found, err := askQueue(conn, &amqp.QueueDeclare{Queue: q.Name, Passive: true}); !client.ClosedWith(err, amqp.NotFound) {
			return q, found, err
		}
	}
	return sourceQueue{}, nil, nil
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
