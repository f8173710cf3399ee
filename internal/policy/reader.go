package policy

import (
	"maps"
	"reflect"

	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Reader is [ParseStored] for a pass over many queues. Neighbours usually have the same declaration, so it keeps its last result.
// The zero value is ready to use.
type Reader struct {
	facts    Queue // without the name
	args     amqp.Table
	settings *Settings

	merged    mergeInputs
	effective *Settings
}

// mergeInputs determines a queue's effective settings. A [Set] never changes a policy in place, so pointers identify them.
type mergeInputs struct {
	arguments *Settings
	winners   Winners
	setAside  bool
}

// Read returns the same pointer as the last call if the settings are known to be equal. They are read only.
func (r *Reader) Read(q Queue, args amqp.Table) *Settings {
	facts := q
	facts.Name = ""
	if r.settings == nil || facts != r.facts || r.settings.JMSDestination != isJMSDestination(q.Name, args) || !maps.EqualFunc(args, r.args, reflect.DeepEqual) {
		r.facts, r.args, r.settings = facts, args, new(ParseStored(q, args))
	}
	return r.settings
}

// Effective is Read followed by [Set.EffectiveQueue].
func (r *Reader) Effective(policies *Set, q Queue, args amqp.Table) *Settings {
	arguments := r.Read(q, args)
	if next := (mergeInputs{arguments, policies.ForQueue(q.Name, arguments), aside.IsQueue(q.Name)}); next != r.merged {
		settings, _ := next.winners.effective(*arguments, next.setAside)
		r.merged, r.effective = next, &settings
	}
	return r.effective
}
