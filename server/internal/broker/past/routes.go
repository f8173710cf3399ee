package past

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The kinds of a [LostRoutes].
const (
	ExchangeDeletion Kind = "delete-exchange"
	Unbinding        Kind = "unbind"
)

// LostRoutes is the deletion of an exchange or of a binding.
type LostRoutes struct {
	Kind     Kind
	Record   segment.LSN
	Time     int64  // in ms
	Exchange string // that was deleted, or the binding's source
	Bindings []router.Binding
	// Exchanges may have gone with it: the deleted one, and the auto-delete sources of the bindings.
	Exchanges []router.Exchange
	// Replaced has the exchanges of the bindings that have been declared again since.
	Replaced map[string]Declarers
}

// Declarers are the users who declared two exchanges of one name.
type Declarers struct{ Before, Now access.Identity }

// ExchangeOf returns the exchange that a record has deleted or unbound from, or "".
func (h History) ExchangeOf(record segment.LSN) (name string, err error) {
	if !h.Log.HasAny(segment.Range{From: record, To: record}) {
		return "", nil
	}
	err = h.walk(record, record, func(r segment.Record, _ []segment.QueueID) error {
		return h.changes(r, func(c *state.Change) {
			if r.Kind() == segment.KindTopology && (c.Op == schema.DeleteExchange || c.Op == schema.Unbind) {
				name = cmp.Or(c.Binding.Source, c.Exchange.Name)
			}
		}, schema.DeleteExchange, schema.Unbind)
	})
	return name, err
}

// LostRoutes finds the loss in a record. If that is 0, it finds the exchange's latest loss that still has an effect. Errors are
// *refusal.Error unless the log fails.
func (h History) LostRoutes(exchange string, record segment.LSN) (*LostRoutes, error) {
	c := routeChronicle{name: exchange, record: record, exchanges: map[string]declaredExchange{}, bindings: map[destination]map[string]router.Binding{}}
	c.whole = firstSnapshot(h.Log)
	err := h.skimming(0).walk(h.undoStarts(nil)[0], h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if r.LSN() == c.whole {
			clear(c.bindings)
		}
		return h.changes(r, func(change *state.Change) { c.apply(change, r) }, exchange, "exchange.", schema.DeleteQueue)
	})
	if err != nil {
		return nil, err
	}
	for _, l := range slices.Backward(c.losses) {
		if record != 0 || h.stillMisses(l) {
			return l, nil
		}
	}
	return nil, refusal.Errorf(refusal.Precondition, "the log has no deletion of exchange '%s' in vhost '%s', or of a binding from it, that is left to undo. %s",
		exchange, h.Host.Name, h.undoReach())
}

// stillMisses reports whether an undo could bring back anything of a loss.
func (h History) stillMisses(l *LostRoutes) bool {
	h.Host.Topology.RLock()
	defer h.Host.Topology.RUnlock()
	routes := h.Host.Topology.Router
	if _, exists := routes.Exchange(l.Exchange); !exists {
		return len(l.Exchanges) > 0
	}
	return slices.ContainsFunc(l.Bindings, func(b router.Binding) bool {
		exists, err := routes.CheckBind(b)
		return err == nil && !exists
	})
}

// maxRouteLosses limits how far back an undo without a record goes.
const maxRouteLosses = 1000

// routeChronicle follows the bindings from and to one exchange through the log.
type routeChronicle struct {
	name   string
	record segment.LSN // of the only loss that is wanted, or 0
	whole  segment.LSN // as in a chronicle
	losses []*LostRoutes

	exchanges map[string]declaredExchange
	bindings  map[destination]map[string]router.Binding
}

type declaredExchange struct {
	router.Exchange
	by access.Identity
}

type destination struct {
	name     string
	exchange bool
}

func (c *routeChronicle) apply(change *state.Change, r segment.Record) {
	b, name := change.Binding, change.Exchange.Name
	to := destination{b.Destination, b.DestinationKind == router.ToExchange}
	isLoss := change.Op == schema.Unbind && b.Source == c.name || change.Op == schema.DeleteExchange && name == c.name
	if isLoss && r.LSN() < c.whole && !c.define(change, r) {
		return
	}
	switch change.Op {
	case schema.DeclareExchange:
		c.declare(change, r.Kind() == segment.KindTopology)
	case schema.Bind:
		if b.Source == c.name || to == (destination{c.name, true}) {
			if c.bindings[to] == nil {
				c.bindings[to] = map[string]router.Binding{}
			}
			c.bindings[to][bindingKey(&b)] = b
		}
	case schema.Unbind:
		// An MQTT client has unsubscribed, which is no accident.
		delete(c.bindings[to], bindingKey(&b))
		if b.Source == c.name && (c.record != 0 || !schema.IsMQTTQueue(b.Destination)) {
			c.add(Unbinding, r, []router.Binding{b})
		}
	case schema.DeleteQueue:
		delete(c.bindings, destination{change.Queue.Name, false})
	case schema.DeleteExchange:
		if name == c.name {
			var all []router.Binding
			for _, some := range c.bindings {
				all = slices.AppendSeq(all, maps.Values(some))
			}
			c.add(ExchangeDeletion, r, all)
			clear(c.bindings)
		}
		delete(c.bindings, destination{name, true})
		maps.DeleteFunc(c.bindings[destination{c.name, true}], func(_ string, b router.Binding) bool { return b.Source == name })
	}
}

// define takes the exchanges and bindings from the record of a loss, and reports whether that has all that an undo needs.
func (c *routeChronicle) define(loss *state.Change, r segment.Record) bool {
	clear(c.bindings)
	err := loss.EachDefined(func(entry *state.Change) {
		switch entry.Op {
		case schema.DeclareExchange:
			c.declare(entry, false)
		case schema.Bind:
			c.apply(entry, r)
		}
	})
	return err == nil && (len(loss.Definition) > 0 || loss.Op == schema.Unbind)
}

// declare notes an exchange. A snapshot only repeats a declaration, and lacks its user.
func (c *routeChronicle) declare(change *state.Change, isNew bool) {
	name := change.Exchange.Name
	before, known := c.exchanges[name]
	if known && !isNew {
		return
	}
	c.exchanges[name] = declaredExchange{change.Exchange, change.Declarer}
	for _, l := range c.losses {
		if first, again := l.Replaced[name]; again {
			l.Replaced[name] = Declarers{first.Before, change.Declarer}
		} else if known && slices.ContainsFunc(l.Bindings, func(b router.Binding) bool { return b.Source == name || b.Destination == name }) {
			l.Replaced[name] = Declarers{before.by, change.Declarer}
		}
	}
}

func (c *routeChronicle) add(kind Kind, r segment.Record, bindings []router.Binding) {
	if r.Kind() != segment.KindTopology || c.record != 0 && c.record != r.LSN() {
		return
	}
	slices.SortFunc(bindings, func(a, b router.Binding) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
	})
	l := &LostRoutes{Kind: kind, Record: r.LSN(), Time: r.Time(), Exchange: c.name, Bindings: bindings, Replaced: map[string]Declarers{}}
	if x, known := c.exchanges[c.name]; known && (kind == ExchangeDeletion || x.AutoDelete) {
		l.Exchanges = append(l.Exchanges, x.Exchange)
	}
	for i, b := range bindings {
		if x := c.exchanges[b.Source]; x.AutoDelete && b.Source != c.name && (i == 0 || bindings[i-1].Source != b.Source) {
			l.Exchanges = append(l.Exchanges, x.Exchange)
		}
	}
	c.losses = append(c.losses[max(len(c.losses)-maxRouteLosses, 0):], l)
}

// DistinctBindings removes the repeats from a list. The deletions of both ends of a binding may have it.
func DistinctBindings(all []router.Binding) []router.Binding {
	type key struct {
		to   destination
		from string
	}
	seen := make(map[key]bool)
	return slices.DeleteFunc(all, func(b router.Binding) bool {
		k := key{destination{b.Destination, b.DestinationKind == router.ToExchange}, bindingKey(&b)}
		repeats := seen[k]
		seen[k] = true
		return repeats
	})
}
