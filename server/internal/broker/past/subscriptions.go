package past

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// In MQTT, a message without a subscriber is gone by design, and a device would take an old command for a new one. So a rescue that does
// not ask for such messages gives an MQTT queue only those that one of its subscriptions had awaited, as behind a missing binding between
// exchanges.

// subscriptions knows since when MQTT queues have had their bindings.
type subscriptions struct {
	host *state.Host
	// made has the records of the bindings that were made in the history and still exist, by queue and by bindingKey.
	made map[string]map[string]segment.LSN
	// matching returns the records of a queue's bindings that match a message's keys, valid until the next call. It is a function
	// in order to hide its routers, for the reason given at state.Router.
	matching func(q *queue.Queue, m *router.Message) []segment.LSN
}

const subscriptionsExchange = "subscriptions"

func newSubscriptions(host *state.Host) *subscriptions {
	s := &subscriptions{host: host, made: map[string]map[string]segment.LSN{}}
	routers := map[*queue.Queue]*router.Router[segment.LSN]{}
	var scratch router.Scratch[segment.LSN]
	var matched []segment.LSN
	s.matching = func(q *queue.Queue, m *router.Message) []segment.LSN {
		if routers[q] == nil {
			routers[q] = newSubscriptionRouter(s, q)
		}
		keys := router.Message{Exchange: []byte(subscriptionsExchange), Key: m.Key, ExtraKeys: m.ExtraKeys}
		matched, _, _ = routers[q].Route(matched[:0], &keys, &scratch) // the exchange exists
		return matched
	}
	return s
}

// note follows a change of the topology, unless s is nil.
func (s *subscriptions) note(c *state.Change, at segment.LSN) {
	switch name := c.Binding.Destination; {
	case s == nil:
	case c.Op == schema.DeleteQueue:
		delete(s.made, c.Queue.Name)
	case c.Binding.DestinationKind != router.ToQueue || !schema.IsMQTTQueue(name):
	case c.Op == schema.Unbind:
		delete(s.made[name], bindingKey(&c.Binding))
	case s.made[name] == nil:
		s.made[name] = map[string]segment.LSN{bindingKey(&c.Binding): at}
	default:
		s.made[name][bindingKey(&c.Binding)] = at
	}
}

// precede reports whether a queue had a subscription for a message's keys when it was published in record lsn. The topology lock is held.
func (s *subscriptions) precede(q *queue.Queue, m *router.Message, lsn segment.LSN) bool {
	if segment.LSN(q.ID) > lsn {
		return false
	}
	return slices.ContainsFunc(s.matching(q, m), func(made segment.LSN) bool { return made < lsn })
}

// newSubscriptionRouter returns a router that leads from a key to the records of a queue's matching bindings.
func newSubscriptionRouter(s *subscriptions, q *queue.Queue) *router.Router[segment.LSN] {
	r := router.New[segment.LSN]()
	_, _ = r.Declare(router.Exchange{Name: subscriptionsExchange, Type: router.Topic}) // the first of its router
	for _, b := range s.host.Topology.Router.SomeBindings(router.ToQueue, q.Name, math.MaxInt) {
		// A binding that is older than the history counts from the queue's declaration. The host's router has accepted its key.
		name := bindingKey(&b)
		_ = r.AddQueue(name, max(s.made[q.Name][name], segment.LSN(q.ID)))
		_, _ = r.Bind(router.Binding{Source: subscriptionsExchange, Destination: name, DestinationKind: router.ToQueue, Key: b.Key})
	}
	return r
}
