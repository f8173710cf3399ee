package federation

import (
	"maps"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// place is an exchange anywhere.
type place struct {
	cluster, vhost, exchange string
	identity                 string // of the cluster; empty if its broker gives none
}

// entry adds the fields that name the place's virtual host to an entry of a trail.
func (p place) entry(fields amqp.Table) amqp.Table {
	fields[trail.ClusterField], fields[trail.VHostField] = p.cluster, p.vhost
	if p.identity != "" {
		fields[trail.IdentityField] = p.identity
	}
	return fields
}

// isIn reports whether an entry of a trail names the place's virtual host.
func (p place) isIn(entry amqp.Table) bool {
	if identity, ok := entry[trail.IdentityField]; ok && p.identity != "" {
		return identity == p.identity && entry[trail.VHostField] == p.vhost
	}
	return entry[trail.ClusterField] == p.cluster && entry[trail.VHostField] == p.vhost
}

// bindingSet holds the bindings that a link needs at its upstream. Local bindings that differ only in their destination count as one. It
// does no I/O, and belongs to one goroutine.
type bindingSet struct {
	local, upstream place
	maxHops         int64
	needed          map[string]*neededBinding // by router.Binding.Criteria
}

// neededBinding is a binding at the upstream, but for the entry that this link adds to x-bound-from.
type neededBinding struct {
	key       string
	arguments amqp.Table
	hops      int64 // how many links it may still cross, with this one
	uses      int   // local bindings
}

// apply counts changes of the local bindings, and returns what the upstream must bind and unbind.
func (s *bindingSet) apply(changes []bindingChange) (bind, unbind []*neededBinding) {
	if s.needed == nil {
		s.needed = make(map[string]*neededBinding, len(changes))
	}
	// Additions come first, so that a binding which stays needed is never removed.
	for _, adding := range []bool{true, false} {
		for _, change := range changes {
			if change.by > 0 != adding {
				continue
			}
			b := change.binding
			hops := s.hopsLeft(b.Arguments)
			if hops <= 0 {
				continue
			}
			b.Arguments = withoutStrictMatch(b.Arguments)
			criteria := b.Criteria()
			needed := s.needed[criteria]
			if needed == nil {
				needed = &neededBinding{key: b.Key, arguments: b.Arguments, hops: hops}
				s.needed[criteria], bind = needed, append(bind, needed)
			}
			if needed.uses += change.by; needed.uses == 0 {
				delete(s.needed, criteria)
				unbind = append(unbind, needed)
			}
		}
	}
	return bind, unbind
}

// hopsLeft returns how many links a local binding may cross. It goes as far as the messages that it asks for can come, and never back to
// a broker that it came from. A malformed x-bound-from stops it.
func (s *bindingSet) hopsLeft(arguments amqp.Table) int64 {
	value, passedOn := arguments[trail.BindingArgument]
	if !passedOn {
		return s.maxHops
	}
	entries, _ := value.([]any)
	var hops int64
	for i, item := range entries {
		entry, _ := item.(amqp.Table)
		if s.upstream.isIn(entry) {
			return 0
		}
		if i == 0 {
			hops, _ = amqp.Int(entry["hops"])
		}
	}
	return min(max(hops, 1)-1, s.maxHops)
}

// withoutStrictMatch removes the conditions on "x-" headers from a binding with x-match all-with-x. The upstream would take x-bound-from for
// one more of them, and match nothing. The local binding still tests them.
func withoutStrictMatch(arguments amqp.Table) amqp.Table {
	if arguments["x-match"] != "all-with-x" {
		return arguments
	}
	loose := amqp.Table{"x-match": "all"}
	for name, value := range arguments {
		if !strings.HasPrefix(name, "x-") || name == trail.BindingArgument {
			loose[name] = value
		}
	}
	return loose
}

// argumentsOf returns a binding's arguments at the upstream. They name the letter of the internal exchange, because RabbitMQ passes each
// such binding on without counting: the removal of the old letter's must not remove the new one's.
func (s *bindingSet) argumentsOf(b *neededBinding, letter string) amqp.Table {
	earlier, _ := b.arguments[trail.BindingArgument].([]any)
	arguments := make(amqp.Table, len(b.arguments)+1)
	maps.Copy(arguments, b.arguments)
	arguments[trail.BindingArgument] = append([]any{s.local.entry(amqp.Table{
		"exchange": s.local.vhost + ":" + s.local.exchange + " " + letter, "hops": int16(b.hops),
	})}, earlier...)
	return arguments
}
