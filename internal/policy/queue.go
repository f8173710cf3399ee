package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Queue holds the fields of a queue declaration other than its arguments.
type Queue struct {
	VHost string
	// Name is the queue's final name, which the broker may have generated.
	Name        string
	ServerNamed bool
	// Durable, Exclusive and AutoDelete are as the client sent them.
	Durable, Exclusive, AutoDelete bool
	// DefaultType is the virtual host's default. It applies to durable queues that are neither exclusive nor auto-delete (QUEUE-18).
	DefaultType Type
}

// ParseQueue parses the arguments of a declaration, and accepts unknown ones. The result ignores policies: see Set.EffectiveQueue. Errors
// are *refusal.Error.
//
// Only the first error is reported. The checks run in a fixed order: the type, the name, the arguments' values, arguments of other queue
// types, and the properties.
func ParseQueue(q Queue, args amqp.Table) (Settings, error) {
	t, err := q.queueType(args)
	if err != nil {
		return Settings{}, err
	}
	s := Defaults(t)
	s.JMSDestination = isJMSDestination(q.Name, args)
	if q.ServerNamed {
		if t != Classic { // QUEUE-04
			return Settings{}, refuse("Cannot declare a server-named queue for type %s", t.module())
		}
		if s.NamePrefix, err = NamePrefix(q, args); err != nil {
			return Settings{}, err
		}
	}
	if err := q.parseArguments(&s, args); err != nil {
		return Settings{}, err
	}
	if err := q.parseRefinements(&s, args); err != nil {
		return Settings{}, err
	}
	if err := cmp.Or(q.checkProperties(t), q.checkWorkQueue(&s, args), checkStream(&s)); err != nil {
		return Settings{}, err
	}
	return s, nil
}

// ParseStored parses the arguments of an existing queue. A version that did not know an argument accepted any value for it, so an invalid
// one is ignored, and the others still apply.
func ParseStored(q Queue, args amqp.Table) Settings {
	if s, err := ParseQueue(q, args); err == nil {
		return s
	}
	if s, err := ParseQueue(q, withoutDeduplication(args)); err == nil { // these only make sense together
		return s
	}
	valid, names := maps.Clone(args), append([]string{argType}, Arguments()...)
	maps.DeleteFunc(valid, func(name string, _ any) bool { return slices.Contains(names, name) })
	settings := Defaults(Classic)
	for _, name := range names {
		if value, ok := args[name]; ok {
			valid[name] = value
		}
		if s, err := ParseQueue(q, valid); err == nil {
			settings = s
		} else {
			delete(valid, name)
		}
	}
	return settings
}

// NamePrefix returns x-name-prefix, with which the name of a server-named queue begins. ParseQueue refuses the same prefixes; NamePrefix is
// for callers that must generate the name first. Errors are *refusal.Error.
func NamePrefix(q Queue, args amqp.Table) (Optional[string], error) {
	value, ok := args[argNamePrefix]
	if !ok {
		return Optional[string]{}, nil
	}
	prefix, ok := value.(string)
	switch {
	case !ok:
		return Optional[string]{}, q.invalid(argNamePrefix, unacceptable(value))
	case len(prefix) > maxNamePrefix: // QUEUE-03
		return Optional[string]{}, refuse("Queue name prefix '%s' exceeds the %d-byte limit", prefix, maxNamePrefix)
	case !utf8.ValidString(prefix): // a name goes out as a shortstr (WIRE-13)
		return Optional[string]{}, q.invalid(argNamePrefix, "invalid_utf8")
	}
	return some(prefix), nil
}

// defaultType returns the type of a queue without x-queue-type (QUEUE-18). A server-named queue is Classic, because no other type allows
// such a name.
func (q Queue) defaultType() Type {
	if !q.Durable || q.Exclusive || q.AutoDelete || q.ServerNamed {
		return Classic
	}
	return q.DefaultType
}

func (q Queue) queueType(args amqp.Table) (Type, error) {
	value, ok := args[argType]
	if !ok {
		return q.defaultType(), nil
	}
	name, ok := value.(string)
	if !ok {
		return Classic, q.invalid(argType, unacceptable(value))
	}
	t, ok := ParseType(name)
	if !ok {
		return Classic, q.invalid(argType, router.StringTerm(fmt.Sprintf("unsupported queue type '%s'", name)))
	}
	return t, nil
}

// parseArguments stores the arguments that the queue's type supports, and then refuses those of other types (QARG-01).
func (q Queue) parseArguments(s *Settings, args amqp.Table) error {
	exchange, hasExchange := args[argDeadLetterExchange]
	if _, ok := exchange.(string); hasExchange && !ok {
		return refusal.InvalidArgument.Errorf("invalid type '%s' for arg '%s' in queue '%s' in vhost '%s'",
			amqp.TypeName(exchange), argDeadLetterExchange, q.Name, q.VHost)
	}
	for _, a := range arguments {
		value, ok := args[a.name]
		if !ok || !a.types.has(s.Type) {
			continue
		}
		reason := a.set(s, value)
		if reason == "" && a.name == argDeadLetterKey && !hasExchange {
			reason = "routing_key_but_no_dlx_defined" // a policy's exchange does not count
		}
		if reason != "" {
			return q.invalid(a.name, reason)
		}
	}
	for _, a := range arguments {
		if _, ok := args[a.name]; ok && !a.types.has(s.Type) {
			return q.wrongType(a.name, s.Type)
		}
	}
	return nil
}

// checkProperties refuses the properties that quorum queues and streams do not support (QARG-02).
func (q Queue) checkProperties(t Type) error {
	if t == Classic {
		return nil
	}
	var property string
	switch {
	case q.AutoDelete:
		property = "auto-delete"
	case q.Exclusive:
		property = "exclusive-owner"
	case !q.Durable:
		property = "non-durable"
	default:
		return nil
	}
	return refusal.InvalidArgument.Errorf("invalid property '%s' for queue '%s' in vhost '%s'", property, q.Name, q.VHost)
}

// checkStream refuses sizes that a stream cannot have. RabbitMQ's texts name no queue; the second has an extra space.
func checkStream(s *Settings) error {
	const maxSegmentBytes, minFilterBytes, maxFilterBytes = 3000000000, 16, 255
	if s.MaxSegmentBytes.Value > maxSegmentBytes {
		return refuse("Exceeded max value for %s", argSegmentBytes)
	}
	if f := s.FilterBytes; f.OK && (f.Value < minFilterBytes || f.Value > maxFilterBytes) {
		return refuse("Invalid value for  %s", argFilterBytes)
	}
	return nil
}

func refuse(format string, args ...any) *refusal.Error {
	return refusal.Errorf(refusal.Precondition, format, args...)
}

// invalid returns the error for an argument with an invalid value. The reason is an Erlang term.
func (q Queue) invalid(arg, reason string) *refusal.Error {
	return refusal.InvalidArgument.Errorf("invalid arg '%s' for queue '%s' in vhost '%s': %s",
		arg, q.Name, q.VHost, reason)
}

// wrongType returns the error for an argument that the queue's type does not support.
func (q Queue) wrongType(arg string, t Type) *refusal.Error {
	if isForWorkQueues(arg) {
		return q.invalid(arg, "a stream keeps every message in its place; use a classic or quorum queue")
	}
	return refusal.InvalidArgument.Errorf("invalid arg '%s' for queue '%s' in vhost '%s' of queue type %s",
		arg, q.Name, q.VHost, t.module())
}
