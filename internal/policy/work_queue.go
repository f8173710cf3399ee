package policy

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// The arguments of work queues. RabbitMQ has none of them.
const (
	argRetryDelays  = "x-retry-delays"
	argGroups       = "x-message-groups"
	argPlainGroups  = "message-groups"
	argLastValueKey = "x-last-value-key"
)

func messageGroups(s *Settings, value any) string {
	on, ok := value.(bool)
	if !ok {
		return "expected true or false, got " + amqp.TypeName(value)
	}
	s.MessageGroups = some(on)
	return ""
}

func lastValueKey(s *Settings, value any) string {
	name, ok := value.(string)
	if !ok || name == "" || len(name) > maxShortstr {
		return `expected the name of a header, such as "sensor", of up to 255 bytes`
	}
	s.LastValueKey = some(name)
	return ""
}

// checkWorkQueue refuses arguments that cannot work together.
func (q Queue) checkWorkQueue(s *Settings, args amqp.Table) error {
	switch {
	case args[argGroups] != nil && args[argPlainGroups] != nil && args[argGroups] != args[argPlainGroups]:
		return q.invalid(argGroups, "it contradicts "+argPlainGroups+"; use only one of them")
	case s.MessageGroups.Value && s.MaxPriority > 0:
		return q.invalid(argGroups, "groups keep their order, so they cannot have x-max-priority; use a queue for each priority")
	case s.MessageGroups.Value && s.LastValueKey.OK:
		return q.invalid(argGroups, "groups deliver every message, so they cannot have "+argLastValueKey+"; use only one of them")
	case s.Overflow.Value == DropLowestPriority && s.Type == Classic && s.MaxPriority == 0:
		return q.invalid("x-overflow", "drop-lowest-priority needs priorities; add x-max-priority, or use drop-head")
	}
	return nil
}

// isForWorkQueues reports whether an argument is one of those above.
func isForWorkQueues(arg string) bool {
	return arg == argRetryDelays || arg == argGroups || arg == argPlainGroups || arg == argLastValueKey
}
