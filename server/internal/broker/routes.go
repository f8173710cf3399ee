package broker

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// routes remembers the routes of a connection's messages while the topology does not change. Owned by
// the connection's reader.
type routes struct {
	vhost    *VHost
	host     *state.Host
	topology state.Router

	copies [][]byte // scratch
	intake intake.Intake

	// The last route: most publishers use one key.
	generation uint64
	lastKeys   []byte
	last       *state.Route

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
	r.intake.Keeps = keepsUnroutable
}

// maxKeptRoute is the number of queues above which the last route is not kept between batches.
const maxKeptRoute = 64

// park lets the garbage collector take the cache, at the end of a batch.
func (r *routes) park() {
	r.intake.Park()
	if r.last != nil && len(r.last.Queues) > maxKeptRoute {
		r.last, r.permitted = nil, 0
	}
}

// find returns the queues of a message, by its routing key and the further keys in copies. Errors are *refusal.Error.
func (r *routes) find(p *message.Message, copies [][]byte) (*state.Route, error) {
	generation := r.topology.Generation()
	if len(copies) == 0 && r.last != nil && generation == r.generation && string(r.lastKeys) == string(p.Keys) {
		return r.last, nil
	}
	m, err := r.intake.Match(r.host, p, copies)
	if err != nil {
		return nil, r.refusalFor(err)
	}
	exchange := p.Keys.Exchange()
	if m.Internal {
		return nil, r.vhost.InternalExchange(string(exchange))
	}
	if r.vhost.Sharded() {
		for _, key := range append([][]byte{p.Keys.RoutingKey()}, copies...) {
			if err := r.vhost.CheckShardRoute(string(exchange), string(key), len(m.Route.Queues) > 0); err != nil {
				return nil, err
			}
		}
	}
	if x := r.exchange; x == nil || r.exchangeAt != generation || x.name != string(exchange) {
		r.exchange, r.exchangeAt = r.vhost.countsOf(string(exchange)), generation
	}
	r.last = nil
	if m.ByKeys && (len(m.Route.Queues) > 0 || !r.vhost.Sharded()) { // another shard may gain a partition for the key
		r.generation, r.last, r.permitted = generation, m.Route, 0
		r.lastKeys = append(r.lastKeys[:0], p.Keys...)
	}
	return m.Route, nil
}

// admit asks the queues on a route for room, behind the messages of a batch.
func (r *routes) admit(b *state.Batch, p *message.Message, route *state.Route, fate intake.Fate) intake.Admission {
	return r.intake.Admit(b, r.host, p, route, fate)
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
