package history

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// InternalKind is what users call the broker's own bookkeeping. The log stores it as publishes to hidden queues and drops from them, so
// [KindOf] cannot recognize it: see [Topology.Bookkeeping].
const InternalKind = "internal"

// Bookkeeping names the state that a record stores or releases for the broker itself, such as "bridge state". queues are those of a
// publish. The result is empty for all other records, which include retained and delayed messages and the steps of prepared transactions.
func (t *Topology) Bookkeeping(r segment.Record, queues []segment.QueueID) string {
	var id segment.QueueID // of a malformed record it stays 0, which no queue has
	switch r.Kind() {
	case segment.KindPublish:
		return t.storedState(r, queues)
	case segment.KindSettle:
		s, _ := r.Settle()
		id = s.Queue
	case segment.KindHorizon:
		h, _ := r.Horizon()
		id = h.Queue
	}
	if q := t.Queue(id); q != nil && q.Keeps != "" && !q.HoldsDelayed() {
		return q.String()
	}
	return ""
}

// storedState is Bookkeeping for a publish. The queue decides, because a client can publish the same bytes. The key decides only if the
// log no longer knows the queue.
func (t *Topology) storedState(r segment.Record, queues []segment.QueueID) string {
	if len(queues) != 1 || r.Flags()&segment.FlagNative != 0 { // a retained message is native
		return ""
	}
	q := t.Queue(queues[0])
	if q == nil || q.HoldsClientState() {
		if name := stateNames[stateOwner(r)]; name != "" {
			return name
		}
	}
	if q != nil && (q.HoldsClientState() || q.HoldsKeys()) {
		return q.String()
	}
	return ""
}

var stateNames = map[string]string{schema.MQTT: "MQTT session state", schema.Bridge: "bridge state"}

// stateOwner returns the owner of a publish's key, or "" if that is not the key of a stored value.
func stateOwner(r segment.Record) string {
	p, err := r.Publish()
	if err != nil {
		return ""
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	if prefix := schema.PrefixOf(string(key)); len(exchange) == 0 && prefix != schema.MQTTRetained {
		return prefix.Owner()
	}
	return ""
}
