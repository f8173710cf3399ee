package definitions

import (
	"errors"
	"maps"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
)

// exchangeArguments are those that mean something to some type of exchange.
var exchangeArguments = []string{
	"alternate-exchange", "x-delayed-type", "hash-header", "hash-property", "x-recent-history-length", "x-recent-history-no-store",
	"x-message-deduplication", "x-deduplication-header", "x-cache-size", "x-cache-ttl", "x-cache-persistence",
}

func (d *Definitions) readExchanges(r *record) {
	seen := make(seen)
	for item := range each(r, "exchanges") {
		x := Exchange{
			Where: item.where(), VHost: item.vhost(), Name: item.name("name"), Type: item.text("type"),
			Durable: item.flag("durable", true), AutoDelete: item.flag("auto_delete", false), Internal: item.flag("internal", false),
			Arguments: item.arguments("arguments", exchangeArguments...),
		}
		item.markKnown("policy", "user_who_performed_action")
		if m, ok := item.fields["name"]; ok && x.Name == "" && m.value.kind == text {
			continue // the default exchange is always there
		}
		if !item.repeats(seen, x.VHost, x.Name) {
			d.Exchanges = append(d.Exchanges, x)
		}
	}
}

func (d *Definitions) readQueues(r *record) {
	seen := make(seen)
	for item := range each(r, "queues") {
		q := Queue{
			Where: item.where(), VHost: item.vhost(), Name: item.name("name"), Durable: item.flag("durable", true),
			AutoDelete: item.flag("auto_delete", false), Arguments: item.arguments("arguments", policy.Arguments()...),
		}
		item.markKnown("policy", "user_who_performed_action")
		if m, ok := item.fields["name"]; ok && q.Name == "" && m.value.kind == text {
			m.fault("the queue name is empty")
		}
		q.readType(item)
		q.ServerNamed = item.flag("server_named", false)
		if item.flag("exclusive", false) {
			item.fault("exclusive queues belong to a connection and cannot be defined")
			continue
		}
		if t, ok := q.Arguments[queueType].(string); ok && !isSupported(t) {
			item.fault("Millrace does not support queues of type %q", t)
			continue
		}
		if item.repeats(seen, q.VHost, q.Name) {
			continue
		}
		if item.hasNoFaults() {
			item.checkQueue(&q, d.defaultTypes(q.VHost))
		}
		d.Queues = append(d.Queues, q)
	}
}

const queueType = "x-queue-type"

// readType copies the field "type" into the arguments, unless they have a type. It takes precedence over the virtual host's default.
func (q *Queue) readType(r *record) {
	implicit := r.flag("implicit_type", false)
	if t, ok := r.optionalText("type"); ok && q.Arguments[queueType] == nil {
		q.Arguments[queueType], implicit = t, true
	}
	q.ImplicitType = implicit && q.Arguments[queueType] == policy.Classic.String()
}

// isSupported reports whether there are queues of a type here.
func isSupported(name string) bool {
	_, ok := policy.ParseType(name)
	return ok
}

// defaultTypes returns the possible default types for queues of a virtual host. If the file does not set one, the broker
// decides, so there are several.
func (d *Definitions) defaultTypes(vhost string) []policy.Type {
	for i := range d.VHosts {
		if v := &d.VHosts[i]; v.Name == vhost && v.DefaultQueueType != nil {
			t, _ := policy.ParseType(*v.DefaultQueueType)
			return []policy.Type{t}
		}
	}
	return []policy.Type{policy.Classic, policy.Quorum, policy.Stream}
}

// checkQueue reports what queue.declare would refuse with every one of the default types. It reports each invalid argument at
// its own position.
func (r *record) checkQueue(q *Queue, types []policy.Type) {
	facts := policy.Queue{VHost: q.VHost, Name: q.Name, ServerNamed: q.ServerNamed, Durable: q.Durable, AutoDelete: q.AutoDelete}
	for _, t := range types {
		facts.DefaultType = t
		if _, err := policy.ParseQueue(facts, q.Arguments); err == nil {
			return
		}
	}
	facts.DefaultType = types[0]
	arguments := maps.Clone(q.Arguments)
	for {
		_, err := policy.ParseQueue(facts, arguments)
		var refused *refusal.Error
		if !errors.As(err, &refused) {
			return
		}
		name := firstNamed(refused.Text, arguments)
		where := r.where()
		if m, ok := r.fields["arguments"]; ok && name != "" {
			for at, place := range m.members {
				if at == name {
					where = place.where()
				}
			}
		}
		r.document.faults.Add(where, "%s", refused.Text)
		if name == "" || name == queueType {
			return // without its type, a queue has other faults than it has
		}
		delete(arguments, name)
	}
}

// firstNamed returns the argument that a text names first; of those that begin alike, the longest.
func firstNamed(text string, arguments table) string {
	first, at := "", len(text)
	for name := range arguments {
		if i := strings.Index(text, name); i >= 0 && (i < at || i == at && len(name) > len(first)) {
			first, at = name, i
		}
	}
	return first
}

func (d *Definitions) readBindings(r *record) {
	for item := range each(r, "bindings") {
		b := Binding{
			Where: item.where(), VHost: item.vhost(), Source: item.name("source"), Destination: item.name("destination"),
			Arguments: item.arguments("arguments"),
		}
		if _, ok := item.field("routing_key"); ok { // fanout and headers exchanges need none
			b.RoutingKey = item.name("routing_key")
		}
		item.markKnown("properties_key")
		switch kind := item.text("destination_type"); kind {
		case "exchange":
			b.ToExchange = true
		case "queue", "":
		default:
			item.fields["destination_type"].fault("expected queue or exchange, got %q", kind)
		}
		if m, ok := item.fields["source"]; ok && b.Source == "" && m.value.kind == text {
			continue // the default exchange has its bindings by itself
		}
		d.Bindings = append(d.Bindings, b)
	}
}
