package entity

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
)

func (s *Session) bind(m *amqp010.ExchangeBind) error {
	b := router.Binding{Source: router.CleanName(m.Exchange), Destination: router.CleanName(m.Queue), Key: m.BindingKey}
	x, err := s.checkEnds(&b)
	if err != nil {
		return err
	}
	if b.Arguments, err = decodeArguments(m.Arguments); err != nil {
		return err
	}
	if x.Type == router.Headers {
		if err := s.checkHeadersBinding(&b); err != nil {
			return err
		}
	}
	return s.conn.BindQueue(b.Source, b.Destination, b.Key, b.Arguments)
}

// checkHeadersBinding refuses what qpidd refuses, with its code.
func (s *Session) checkHeadersBinding(b *router.Binding) error {
	if _, ok := b.Arguments["x-match"]; !ok {
		return amqp010.Errorf(amqp010.InternalError, "a binding of headers exchange '%s' needs the argument x-match, 'all' or 'any'", b.Source)
	}
	if same := s.withSameKey(b); len(same) > 0 && !slices.ContainsFunc(same, func(other router.Binding) bool { return b.Same(&other) }) {
		return amqp010.Errorf(amqp010.InternalError,
			"queue '%s' is already bound to headers exchange '%s' with the key '%s' and other arguments; use another key", b.Destination, b.Source, b.Key)
	}
	return nil
}

// unbind removes all bindings with the key, since the command has no arguments.
func (s *Session) unbind(m *amqp010.ExchangeUnbind) error {
	b := router.Binding{Source: router.CleanName(m.Exchange), Destination: router.CleanName(m.Queue), Key: m.BindingKey}
	if _, err := s.checkEnds(&b); err != nil {
		return err
	}
	var err error
	s.conn.PutOffSyncs()
	for _, found := range s.withSameKey(&b) {
		if err = s.conn.UnbindQueue(b.Source, b.Destination, b.Key, found.Arguments); err != nil {
			break
		}
	}
	return cmp.Or(err, s.conn.AwaitSyncs())
}

// checkEnds refuses to bind or unbind without the permissions, or if an end is missing or locked. It returns the exchange.
func (s *Session) checkEnds(b *router.Binding) (x router.Exchange, err error) {
	if b.Source == "" {
		return x, errDefaultExchange()
	}
	if err := cmp.Or(checkText(b.Source, b.Key), s.conn.MayReadFrom(b.Source, b.Key)); err != nil {
		return x, err
	}
	if _, err := s.useQueue(b.Destination, access.Write); err != nil {
		return x, err
	}
	x, exists := s.vhost.ExchangeNamed(b.Source)
	if !exists {
		return x, s.vhost.NoExchange(b.Source)
	}
	return x, nil
}

// withSameKey returns the bindings that have the ends and the key of b.
func (s *Session) withSameKey(b *router.Binding) []router.Binding {
	return slices.DeleteFunc(s.bindingsTo(b.Destination, b.Source), func(other router.Binding) bool { return other.Key != b.Key })
}

// bindingsTo returns the bindings from an exchange to a queue, in no order. The default exchange has one, with the queue's name.
func (s *Session) bindingsTo(queue, exchange string) []router.Binding {
	if exchange == "" {
		return []router.Binding{{Destination: queue, Key: queue}}
	}
	return slices.DeleteFunc(s.vhost.BindingsOf(router.ToQueue, queue), func(b router.Binding) bool { return b.Source != exchange })
}

// bound answers whether an exchange has a binding with all of the given queue, key and arguments. If not, it says which of them no binding
// has. An empty one matches any binding.
func (s *Session) bound(m *amqp010.ExchangeBound) (amqp010.Struct, error) {
	exchange, queue := router.CleanName(m.Exchange), router.CleanName(m.Queue)
	args, err := decodeArguments(m.Arguments)
	if err != nil {
		return nil, err
	}
	_, found := s.visibleExchange(exchange)
	result := &amqp010.ExchangeBoundResult{ExchangeNotFound: !found, QueueNotFound: queue != "" && s.visibleQueue(queue) == nil}
	if result.ExchangeNotFound || result.QueueNotFound {
		return result, nil
	}
	var own []router.Binding
	if queue != "" {
		own = s.bindingsTo(queue, exchange)
		result.QueueNotMatched = len(own) == 0
	}
	if key := m.BindingKey; key != "" && exchange == "" {
		result.KeyNotMatched = s.visibleQueue(key) == nil
	} else if key != "" {
		result.KeyNotMatched = !s.anyBinding(exchange, own, func(b router.Binding) bool { return b.Key == key })
	}
	if len(args) > 0 {
		result.ArgsNotMatched = !s.anyBinding(exchange, own, func(b router.Binding) bool { return hasArguments(b, args) })
	}
	return result, nil
}

func hasArguments(b router.Binding, args amqp.Table) bool {
	wanted := b
	wanted.Arguments = args
	return len(b.Arguments) == len(args) && b.Same(&wanted)
}

// maxPermissionChecks bounds the queues whose visibility one exchange.bound checks, because each check may be a request to another server.
const maxPermissionChecks = 1024

// anyBinding reports whether an exchange has a matching binding to a queue that the user may see. own is some of those, to try first.
func (s *Session) anyBinding(exchange string, own []router.Binding, matches func(router.Binding) bool) bool {
	if slices.ContainsFunc(own, matches) {
		return true
	}
	hidden := map[string]bool{}
	for _, b := range s.vhost.BindingsOf(router.ToExchange, exchange) {
		if b.DestinationKind != router.ToQueue || hidden[b.Destination] || !matches(b) {
			continue
		}
		if s.maySee(access.Queue(b.Destination)) {
			return true
		}
		if hidden[b.Destination] = true; len(hidden) == maxPermissionChecks {
			break
		}
	}
	return false
}
