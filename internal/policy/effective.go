package policy

import (
	"cmp"

	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// EffectiveQueue merges the settings from a queue's arguments with its policies, and returns the result and those policies. Policies also
// apply to exclusive and server-named queues (POL-05).
func (s *Set) EffectiveQueue(name string, arguments Settings) (Settings, Applied) {
	return s.ForQueue(name, &arguments).effective(arguments, aside.IsQueue(name))
}

// effective is EffectiveQueue once the policies are known. setAside says that the queue holds messages that were set aside.
func (w Winners) effective(arguments Settings, setAside bool) (Settings, Applied) {
	if arguments.FilePieces > 0 {
		arguments.MaxLengthBytes = arguments.fileRoom()
		return arguments, Applied{}
	}
	applied := w.merged()
	granted := Defaults(arguments.Type)
	for key, value := range applied.Definition {
		if k, ok := keys[key]; ok {
			k.set(&granted, value) // a value that is no longer valid has no effect
		}
	}
	granted.grantDeduplication(applied.Definition)
	if setAside && arguments.Overflow.Value == RejectPublish { // it has the only copies, which must wait for an operator
		limits := Defaults(arguments.Type)
		limits.MaxLength, limits.MaxLengthBytes, limits.HistoryTime = granted.MaxLength, granted.MaxLengthBytes, granted.HistoryTime
		granted = limits
	}
	return resolve(merge(arguments, granted)), applied
}

// merge merges the arguments with what policies grant (POL-03).
func merge(arguments, granted Settings) Settings {
	m := arguments
	m.MessageTTL = least(arguments.MessageTTL, granted.MessageTTL)
	m.Expires = least(arguments.Expires, granted.Expires)
	m.HistoryTime, m.LocalBytes = granted.HistoryTime, granted.LocalBytes
	m.MaxLength = leastLimit(arguments.MaxLength, granted.MaxLength)
	m.MaxLengthBytes = leastLimit(arguments.MaxLengthBytes, granted.MaxLengthBytes)
	m.Overflow = either(arguments.Overflow, granted.Overflow)
	if m.Type == Quorum {
		m.Overflow = either(granted.Overflow, arguments.Overflow)
	}
	m.DeadLetterExchange = either(arguments.DeadLetterExchange, granted.DeadLetterExchange)
	m.DeadLetterRoutingKey = either(arguments.DeadLetterRoutingKey, granted.DeadLetterRoutingKey)
	m.DeadLetterStrategy = either(arguments.DeadLetterStrategy, granted.DeadLetterStrategy)
	m.DeliveryLimit = both(arguments.DeliveryLimit, granted.DeliveryLimit, leastLimit)
	m.ConsumerTimeout = both(arguments.ConsumerTimeout, granted.ConsumerTimeout, leastTimeout)
	m.DelayedRetry = either(granted.DelayedRetry, arguments.DelayedRetry)
	m.DelayedRetryMin = either(granted.DelayedRetryMin, arguments.DelayedRetryMin)
	m.DelayedRetryMax = either(granted.DelayedRetryMax, arguments.DelayedRetryMax)
	m.RetryDelays = either(arguments.RetryDelays, granted.RetryDelays)
	m.MessageGroups = either(arguments.MessageGroups, granted.MessageGroups)
	m.LastValueKey = either(arguments.LastValueKey, granted.LastValueKey)
	m.DeliverAfterSync = arguments.DeliverAfterSync || granted.DeliverAfterSync // neither can turn it off
	// A stream's policy wins, as on RabbitMQ. Arguments never change, so nothing else could make a stream keep more.
	if m.Type == Stream && granted.MaxLengthBytes >= 0 {
		m.MaxLengthBytes = granted.MaxLengthBytes
	}
	m.Deduplication = mergeDeduplication(arguments.Deduplication, granted.Deduplication)
	m.MaxAge = either(granted.MaxAge, arguments.MaxAge)
	m.MaxSegmentBytes = either(granted.MaxSegmentBytes, arguments.MaxSegmentBytes)
	m.FilterBytes = either(granted.FilterBytes, arguments.FilterBytes)
	return m
}

// resolve resets the settings that a quorum queue accepts but does not implement.
func resolve(s Settings) Settings {
	if s.Type != Quorum {
		return s
	}
	if s.Overflow.Value == RejectPublishDLX {
		s.Overflow.Value = DropHead
	}
	if s.Overflow.Value != RejectPublish || !s.DeadLetterExchange.OK { // DLX-11
		s.DeadLetterStrategy.Value = AtMostOnce
	}
	return s
}

// either returns the first value that is set.
func either[T any](a, b Optional[T]) Optional[T] {
	if a.OK {
		return a
	}
	return b
}

// both combines the two values if both are set.
func both[T any](a, b Optional[T], join func(a, b T) T) Optional[T] {
	if a.OK && b.OK {
		return some(join(a.Value, b.Value))
	}
	return either(a, b)
}

func least[T cmp.Ordered](a, b Optional[T]) Optional[T] {
	return both(a, b, func(a, b T) T { return min(a, b) })
}

// leastLimit returns the lesser of two limits; a negative one is none.
func leastLimit(a, b int64) int64 {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// leastTimeout returns the lesser of two timeouts; 0 means no limit, so an argument cannot lift an operator's limit.
func leastTimeout[T ~int64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// EffectiveExchange returns the settings of an exchange with the given arguments, and the policies that apply to it. The default exchange
// has no settings (ROUTE-05).
func (s *Set) EffectiveExchange(name string, arguments amqp.Table) (ExchangeSettings, Applied) {
	if name == "" {
		return ExchangeSettings{}, Applied{}
	}
	applied := s.ForExchange(name).merged()
	var settings ExchangeSettings
	if alternate, ok := arguments[keyAlternateExchange].(string); ok { // the argument wins (ROUTE-03)
		settings.AlternateExchange = some(alternate)
	} else if alternate, ok := applied.Definition[keyAlternateExchange].(string); ok {
		settings.AlternateExchange = some(alternate)
	}
	settings.DelayedMessage, _ = applied.Definition[keyDelayedMessage].(bool)
	return settings, applied
}
