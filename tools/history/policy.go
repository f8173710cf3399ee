package history

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/pattern"
)

// policies are those of a virtual host that affect routing, deduplicate or let queues expire.
type policies struct {
	lists [2][]policy // the users', the operators'; in the order of precedence
}

type policy struct {
	name       string
	scope      string
	priority   int64
	pattern    *pattern.Pattern
	definition amqp.Table
}

func (p *policies) list(operator bool) *[]policy {
	if operator {
		return &p.lists[1]
	}
	return &p.lists[0]
}

// put adds a policy, or replaces the one of the same name.
func (p *policies) put(t amqp.Table) error {
	f := schema.Fields{Table: t}
	made := policy{name: f.Text("name"), priority: f.Int("priority"), definition: schema.Field[amqp.Table](&f, "definition")}
	source, scope, operator := f.Text("pattern"), f.Text("apply_to"), f.Flag("operator")
	if f.Err != nil {
		return fieldError(&f)
	}
	p.remove(made.name, operator)
	sets := func(key string) bool { return made.definition[key] != nil }
	if made.scope = cmp.Or(scope, "all"); !made.covers("exchanges") && !sets("expires") && !sets(deduplicateIDs) && !sets(deduplicateHeaders) {
		return nil
	}
	var err error
	if made.pattern, err = pattern.Compile(source); err != nil {
		return fmt.Errorf("policy %q: %w: %w", made.name, segment.ErrCorrupt, err)
	}
	list := p.list(operator)
	at, _ := slices.BinarySearchFunc(*list, made, func(a, b policy) int { // POL-01
		return cmp.Or(-cmp.Compare(a.priority, b.priority), cmp.Compare(a.name, b.name))
	})
	*list = slices.Insert(*list, at, made)
	return nil
}

func (p *policies) remove(name string, operator bool) {
	list := p.list(operator)
	*list = slices.DeleteFunc(*list, func(have policy) bool { return have.name == name })
}

// exchange returns the alternate exchange that policies give an exchange, and whether they make it hold messages with a
// delay. What an operator says goes first (POL-03).
func (p *policies) exchange(name string) (alternate string, delays bool) {
	for _, list := range p.lists {
		at := slices.IndexFunc(list, func(have policy) bool { return have.covers("exchanges") && have.pattern.Match(name) })
		if at < 0 {
			continue
		}
		if value, ok := list[at].definition["alternate-exchange"].(string); ok {
			alternate = value
		}
		if value, ok := list[at].definition["delayed-message"].(bool); ok {
			delays = value
		}
	}
	return alternate, delays
}

func (p *policy) covers(scopes ...string) bool {
	return p.scope == "all" || slices.Contains(scopes, p.scope)
}

// setting returns the name of the first policy that matches a queue and sets a key, or "".
func (p *policies) setting(key string, q *Queue) string {
	kind := "classic_queues"
	if q.Quorum {
		kind = "quorum_queues"
	} else if q.Stream {
		kind = "streams"
	}
	for _, list := range slices.Backward(p.lists[:]) {
		for _, have := range list {
			if have.definition[key] != nil && have.covers("queues", kind) && have.pattern.Match(q.Name) {
				return have.name
			}
		}
	}
	return ""
}
