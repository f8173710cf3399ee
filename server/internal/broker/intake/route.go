package intake

import (
	"bytes"
	"errors"
	"slices"
	"weak"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Intake routes and admits messages. The zero value is ready, and must not be copied after its first use.
type Intake struct {
	// Keeps reports whether a dead letter that no queue takes is written to the log for a rescue. If it is nil, none is.
	Keeps func(*state.Host, *message.Message) bool

	inquiry state.Inquiry
	// The cache can take megabytes and keep deleted queues alive, so only parked refers to it between batches. An idle owner loses it
	// to the garbage collector.
	cache    *cache
	parked   weak.Pointer[cache]
	extended map[routeAndSet]*state.Route // nil between batches: see withSubscribers
	letters  []letter                     // of the last admission
}

// cache remembers the routes of one virtual host.
type cache struct {
	routes any // a *router.Cache, hidden for the reason given at state.Router
	host   *state.Host
}

// Park lets the garbage collector take the remembered routes. Call it at the end of a batch.
func (in *Intake) Park() {
	in.cache, in.extended, in.letters, in.inquiry.Subject = nil, nil, nil, nil
}

func (in *Intake) unpark(h *state.Host) {
	if in.cache = in.parked.Value(); in.cache == nil || in.cache.host != h {
		in.cache = &cache{state.NewRouteCache(h), h}
		in.parked = weak.Make(in.cache)
	}
	if in.inquiry.Message.Delayed == nil {
		in.inquiry.Init()
		in.inquiry.Message.Delayed = in.inquiry.Delayed
	}
}

// Match is the answer of an exchange.
type Match struct {
	Route *state.Route
	// Internal says that clients must not publish to the exchange.
	Internal bool
	// ByKeys says that the route holds for every message with the same keys, until the topology changes.
	ByKeys bool
}

// Match finds the queues whose bindings match a message's routing key or one of the further keys, and sets its Delay. Errors are
// [router.NoExchange], or say that the headers cannot be decoded.
func (in *Intake) Match(h *state.Host, p *message.Message, further [][]byte) (Match, error) {
	decision, cached, err := decide(in, h, p, p.Keys.RoutingKey(), further, namesakesOf(h, p, further...))
	if err != nil {
		return Match{}, err
	}
	route, ok := decision.Set.Memo.(*state.Route)
	if !ok {
		h.Topology.RLock()
		route = h.RouteLocked(decision.Set.Queues(), decision.Set.Kept())
		h.Topology.RUnlock()
		decision.Set.Memo = route
	}
	p.Delay = in.inquiry.Delay
	// A route that the cache did not keep may be valid for this message only.
	return Match{route.ForMessage(h, &p.Header), decision.Internal, cached && len(further) == 0 && route.IsForAll()}, nil
}

// Route is Match and WithTopic for a message that needs no permissions, by all its keys. The route is empty if the exchange is missing. An
// error says that the headers cannot be decoded, and comes with an empty route too.
func (in *Intake) Route(h *state.Host, p *message.Message) (*state.Route, error) {
	m, err := in.Match(h, p, p.FurtherKeys())
	if err == nil {
		m.Route, err = in.WithTopic(h, p, m.Route)
	}
	if err == nil {
		return m.Route, nil
	}
	if _, missing := errors.AsType[router.NoExchange](err); missing {
		err = nil
	}
	return &state.Route{}, err
}

// namesakesOf returns the users whose bindings must not match the plain key of an MQTT topic: see [access.State.Namesakes].
func namesakesOf(h *state.Host, p *message.Message, exact ...[]byte) []string {
	if len(exact) != 1 {
		return nil
	}
	return h.Control().State().Namesakes(h.Name, p.RoutedFrom(), exact[0])
}

// decide asks the cache, and the router if necessary, where a message goes with the given keys. It is not a method, because its result
// is generic: see [state.Router].
func decide(
	in *Intake, h *state.Host, p *message.Message, key []byte, further [][]byte, namesakes []string,
) (d router.Decision[*queue.Queue], cached bool, err error) {
	if in.cache == nil || in.cache.host != h {
		in.unpark(h)
	}
	routes, i := in.cache.routes.(*router.Cache[*queue.Queue]), &in.inquiry
	i.Message.Exchange, i.Message.Key, i.Message.ExtraKeys = p.RoutedFrom(), key, further
	i.Subject, i.Delay = p, 0
	if len(namesakes) > 0 {
		i.Message.Skips = func(b *router.Binding) bool {
			return b.Source == string(p.RoutedFrom()) && slices.Contains(namesakes, h.MakerLocked(b))
		}
		defer func() { i.Message.Skips = nil }()
	} else if d, cached = routes.Lookup(&i.Message); cached {
		return d, true, nil
	}
	err = i.Ask(h, func() (err error) {
		d, err = routes.Route(&i.Message)
		return err
	})
	return d, false, err
}

// A routing key of the MQTT exchange is a topic with dots for slashes, so it cannot name a topic that contains a dot. A key that is written
// with slashes can.

// KeyAsTopic returns the binding key of the MQTT topic that a message's routing key spells with slashes, or "" if it spells none.
func KeyAsTopic(h *state.Host, p *message.Message) string {
	exchange, key := p.RoutedFrom(), p.Keys.RoutingKey()
	if len(exchange) == 0 || string(exchange) != h.Control().TopicExchange() || bytes.IndexByte(key, '/') < 0 || !message.ValidTopic(key) {
		return ""
	}
	return message.BindingKey(string(key))
}

// WithTopic adds the MQTT subscribers of [KeyAsTopic] to a route. Other queues see the key as it is, as in RabbitMQ, unless the message has
// [message.Message.KeyMayBeTopic]. Errors are those of Match.
func (in *Intake) WithTopic(h *state.Host, p *message.Message, route *state.Route) (*state.Route, error) {
	exact := KeyAsTopic(h, p)
	if exact == "" {
		return route, nil
	}
	route, err := in.withSubscribers(h, p, route, []byte(exact))
	if err != nil || !p.KeyMayBeTopic {
		return route, err
	}
	for _, key := range [][]byte{[]byte(exact), message.RoutingKey(nil, p.Keys.RoutingKey())} {
		decision, _, err := decide(in, h, p, key, nil, namesakesOf(h, p, []byte(exact)))
		if err != nil {
			return nil, err
		}
		route = route.With(h, queuesOf(h, decision.Set, false))
	}
	return route, nil
}

// routeAndSet identifies a route that was extended by the subscribers in a set of queues.
type routeAndSet struct {
	route *state.Route
	set   any // a *router.Set
}

// withSubscribers adds the MQTT queues of a topic to a route. The result is reused within a batch, because each new route with many queues
// costs a record.
func (in *Intake) withSubscribers(h *state.Host, p *message.Message, route *state.Route, exact []byte) (*state.Route, error) {
	decision, cached, err := decide(in, h, p, exact, nil, nil)
	if err != nil || len(decision.Set.Queues()) == 0 {
		return route, err
	}
	key := routeAndSet{route, decision.Set}
	if extended := in.extended[key]; extended != nil {
		return extended, nil
	}
	extended := route.With(h, queuesOf(h, decision.Set, true))
	if cached {
		if in.extended == nil {
			in.extended = make(map[routeAndSet]*state.Route)
		}
		in.extended[key] = extended
	}
	return extended, nil
}

// queuesOf returns the queues of a set that belong to MQTT subscribers, or the others.
func queuesOf(h *state.Host, set *router.Set[*queue.Queue], mqtt bool) []*queue.Queue {
	return slices.DeleteFunc(slices.Clone(set.Queues()), func(q *queue.Queue) bool { return h.Control().IsTopicQueue(q.Name) != mqtt })
}
