package policy

import (
	"maps"
	"reflect"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Reader is [ParseStored] for a pass over many queues. Neighbours usually have the same declaration, so it keeps its last result.
// The zero value is ready to use.
type Reader struct {
	facts    Queue // without the name
	args     amqp.Table
	settings *Settings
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
