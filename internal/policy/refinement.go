package policy

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// Arguments that refine another one. RabbitMQ has none of them. A redeclaration does not compare them, so a client that knows only the
// arguments that they refine can share the queue.
const (
	// ArgMinPriority refines x-max-priority: lower priorities count as this one.
	ArgMinPriority = "x-min-priority"
	// ArgGroupHeader refines x-message-groups: it names the header that has a message's group.
	ArgGroupHeader = "x-group-header"
	// ArgDeadLetterOnDelete refines x-dead-letter-exchange: the exchange also gets the messages of the queue when that is deleted.
	ArgDeadLetterOnDelete = "x-dead-letter-on-delete"
)

var refinements = []argument{
	{ArgMinPriority, onClassic, atMost(255, "max_value_exceeded", integer(0, func(s *Settings, n int64) { s.MinPriority = uint8(n) })), nil},
	{ArgGroupHeader, notOnStream, name(func(s *Settings) *Optional[string] { return &s.GroupHeader }), nil},
	{ArgDeadLetterOnDelete, notOnStream, boolean(func(s *Settings, v bool) { s.DeadLetterOnDelete = v }), nil},
	{ArgFilePieces, onStream, atMost(MaxFilePieces, "value_too_large", integer(1, func(s *Settings, n int64) { s.FilePieces = n })), nil},
}

func (q Queue) parseRefinements(s *Settings, args amqp.Table) error {
	for _, a := range refinements {
		value, ok := args[a.name]
		if !ok {
			continue
		}
		if !a.types.has(s.Type) {
			return q.wrongType(a.name, s.Type)
		}
		if reason := a.set(s, value); reason != "" {
			return q.invalid(a.name, reason)
		}
	}
	if s.MinPriority > s.MaxPriority {
		return q.invalid(ArgMinPriority, "it must not be above x-max-priority")
	}
	return nil
}

// MinPriority returns the priority up to which a queue with these arguments treats all messages alike.
func MinPriority(args amqp.Table) uint8 {
	n, _ := amqp.Int(args[ArgMinPriority])
	return uint8(n)
}
