package broker

import (
	"errors"
	"weak"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// routes remembers the routes of a connection's messages while the topology does not change. Owned by
// the connection's reader.
type routes struct {
	vhost    *VHost
	host     *state.Host
	topology state.Router

	copies  [][]byte      // scratch
	inquiry state.Inquiry // scratch
	// The cache can take megabytes and keep deleted queues alive, so only parked refers to it between batches. An idle connection
	// loses it to the garbage collector.
	cache  *router.Cache[*queue.Queue]
	parked weak.Pointer[router.Cache[*queue.Queue]]

	// The last route: most publishers use one key.
	generation uint64
	lastKeys   []byte
	last       *state.Route

	extended map[routeAndSet]*state.Route // nil between batches: see withSubscribers

	exchange   *exchangeCounts // of the last message's exchange
	exchangeAt uint64          // the topology's generation when it was looked up

	// permitted is the generation of access at which lastKeys were allowed, or 0. If byTopic is set, the user has topic permissions. They
	// depend on the exchange's type, so the answer then also expires with the topology's generation.
	permitted uint64
	byTopic   bool
	plain     bool // the permitted keys name neither the MQTT exchange nor a direct reply
}

// permits reports whether keys are the last message's, and are known to be allowed at a generation of access.
func (r *routes) permits(keys amqp.Keys, generation uint64) bool {
	return r.permitted == generation && generation != 0 && string(r.lastKeys) == string(keys) &&
		(!r.byTopic || r.generation == r.topology.Generation())
}

// permit records that the current message's keys are allowed. It does nothing unless find has kept them as the last keys.
func (r *routes) permit(generation uint64, byTopic bool) {
	if r.last != nil {
		r.permitted, r.byTopic = generation, byTopic
		r.plain = !r.toTopicExchange(r.lastKeys) && !isReply(r.lastKeys)
	}
}

// lastIfPlain returns the route of the last keys if it is current and they have no special meaning. Otherwise it returns nil.
func (r *routes) lastIfPlain() *state.Route {
	if !r.plain || r.generation != r.topology.Generation() {
		return nil
	}
	return r.last
}

// forgetPermission makes the next publish check its permissions.
func (r *routes) forgetPermission() { r.permitted = 0 }

// lastExchange returns the counts of the exchange that routed the last message.
func (r *routes) lastExchange() *exchangeCounts { return r.exchange }

func (r *routes) init(vh *VHost) {
	r.vhost, r.host, r.topology = vh, vh.Host.Host, vh.Topology.Router
	r.inquiry.Init()
	r.inquiry.Message.Delayed = r.inquiry.Delayed
}

// maxKeptRoute is the number of queues above which the last route is not kept between batches.
const maxKeptRoute = 64

// park lets the garbage collector take the cache, at the end of a batch.
func (r *routes) park() {
	r.cache, r.extended = nil, nil
	if r.last != nil && len(r.last.Queues) > maxKeptRoute {
		r.last, r.permitted = nil, 0
	}
}

// unpark sets the cache, to a new one if the last one was collected.
func (r *routes) unpark() {
	if r.cache = r.parked.Value(); r.cache == nil {
		r.cache = router.NewCache(state.RouterOf(r.host))
		r.parked = weak.Make(r.cache)
	}
}

// find returns the queues of a message, by its routing key and the further keys in copies. Errors are *refusal.Error.
func (r *routes) find(p *message.Message, copies [][]byte) (*state.Route, error) {
	generation := r.topology.Generation()
	if len(copies) == 0 && r.last != nil && generation == r.generation && string(r.lastKeys) == string(p.Keys) {
		return r.last, nil
	}
	decision, cached, err := r.decide(p, p.Keys.RoutingKey(), copies)
	if err != nil {
		return nil, err
	}
	i := &r.inquiry
	if decision.Internal {
		return nil, r.vhost.InternalExchange(string(i.Message.Exchange))
	}
	if x := r.exchange; x == nil || r.exchangeAt != generation || x.name != string(i.Message.Exchange) {
		r.exchange, r.exchangeAt = r.vhost.countsOf(string(i.Message.Exchange)), generation
	}
	found, ok := decision.Set.Memo.(*state.Route)
	if !ok {
		r.host.Topology.RLock()
		found = r.vhost.RouteLocked(decision.Set.Queues(), decision.Set.Kept())
		r.host.Topology.RUnlock()
		decision.Set.Memo = found
	}
	p.Delay = i.Delay
	// A route that the cache did not keep may be valid for this message only.
	if r.last = nil; cached && len(copies) == 0 && found.IsForAll() {
		r.generation, r.last, r.permitted = generation, found, 0
		r.lastKeys = append(r.lastKeys[:0], p.Keys...)
	}
	return found.ForMessage(r.host, &p.Header), nil
}

// decide asks the route cache, and the router if necessary, where a message goes with the given keys. Errors are *refusal.Error.
func (r *routes) decide(p *message.Message, key []byte, copies [][]byte) (decision router.Decision[*queue.Queue], cached bool, err error) {
	i := &r.inquiry
	i.Message.Exchange, i.Message.Key, i.Message.ExtraKeys = p.Keys.Exchange(), key, copies
	i.Subject, i.Delay = p, 0
	if r.cache == nil {
		r.unpark()
	}
	if decision, cached = r.cache.Lookup(&i.Message); cached {
		return decision, true, nil
	}
	if err := i.Ask(r.host, func() (err error) {
		decision, err = r.cache.Route(&i.Message)
		return err
	}); err != nil {
		return decision, false, r.refusalFor(err)
	}
	return decision, false, nil
}

func (r *routes) refusalFor(err error) error {
	var noExchange router.NoExchange
	if errors.As(err, &noExchange) { // PUB-01
		if noExchange.Name == router.TransactionExchange {
			return r.vhost.broker.notADecision()
		}
		return r.vhost.NoExchange(noExchange.Name)
	}
	return message.Undecodable(err)
}

// carbonCopies returns the routing keys in a message's CC and BCC headers (CC-01). The log keeps both headers, because the message may
// be routed again. Consumers do not see BCC (CC-02). Errors are *refusal.Error.
func (r *routes) carbonCopies(p *message.Message) ([][]byte, error) {
	table, ok := p.Header.Headers()
	if !ok || p.Flags&segment.FlagNative != 0 { // other protocols have headers of the same names that mean nothing
		return nil, nil
	}
	keys, _, err := message.AppendCopies(r.copies[:0], table, message.HeaderCopies)
	if err != nil {
		return nil, err
	}
	keys, blind, err := message.AppendCopies(keys, table, message.HeaderBlindCopies)
	r.copies = keys[:0]
	if blind {
		p.Flags |= segment.FlagBlindCopies
	}
	return keys, err
}
