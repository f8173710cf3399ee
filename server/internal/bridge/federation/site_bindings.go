package federation

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// bindingsAtOnce is how many bindings are sent with one answer.
	bindingsAtOnce = 500
	// bindingsPerCheck is how many bindings a check sends again, on average.
	bindingsPerCheck = 1000
	// maxRefused is how many bindings the upstream may refuse before the link fails. Each of them costs several round trips.
	maxRefused = 1000
)

// update passes changes of the local bindings on.
func (s *site) update(changes []bindingChange) error {
	bind, unbind := s.bindings.apply(changes)
	if err := s.send(bind, true); err != nil {
		return err
	}
	err := s.send(unbind, false)
	for _, b := range unbind {
		delete(s.refused, b)
	}
	return err
}

// check fails if an exchange of the link is gone. It also sends the bindings again, the more rarely the more there are: the upstream
// exchange may have been deleted and declared again, or may now accept what it has refused.
func (s *site) check() error {
	for _, name := range []string{s.bindings.upstream.exchange, s.internal(s.letter)} {
		if exists, err := s.hasExchange(name); !exists {
			return cmp.Or(err, fmt.Errorf("exchange '%s' was deleted", name))
		}
	}
	if s.checks++; s.checks*bindingsPerCheck < len(s.bindings.needed) {
		return nil
	}
	s.checks = 0
	return s.bindAll()
}

// bindAll sends all needed bindings. The upstream ignores those that it has.
func (s *site) bindAll() error {
	return s.send(slices.Collect(maps.Values(s.bindings.needed)), true)
}

// send makes or removes bindings at the upstream. A binding that the upstream refuses is noted, and does not hold up the others.
func (s *site) send(bindings []*neededBinding, bind bool) error {
	for batch := range slices.Chunk(bindings, bindingsAtOnce) {
		err := s.sendBatch(batch, bind)
		if !isRefusal(err) {
			if err != nil {
				return err
			}
			for _, b := range batch {
				delete(s.refused, b)
			}
			continue
		}
		if len(batch) == 1 {
			if s.refused[batch[0]] = err; len(s.refused) > maxRefused {
				return errors.New(s.refusals())
			}
			continue
		}
		for i := range batch { // the upstream does not say which one it has refused
			if err := s.send(batch[i:i+1], bind); err != nil {
				return err
			}
		}
	}
	return nil
}

func isRefusal(err error) bool {
	return client.ClosedWith(err, amqp.AccessRefused) || client.ClosedWith(err, amqp.PreconditionFailed)
}

// sendBatch asks for an answer only to the last method. That answer covers the others, since a channel works in order.
func (s *site) sendBatch(batch []*neededBinding, bind bool) error {
	last := len(batch) - 1
	var frames []byte
	for _, b := range batch[:last] {
		m, _ := s.method(b, bind, true)
		frames = amqp.AppendMethod(frames, client.FirstChannel, m)
	}
	if len(frames) > 0 {
		s.conn.SetTimeout(client.CallTimeout)
		if err := s.conn.Write(frames); err != nil {
			return err
		}
	}
	_, err := s.ask(s.method(batch[last], bind, false))
	return err
}

func (s *site) method(b *neededBinding, bind, noWait bool) (m amqp.Method, answer amqp.MethodID) {
	binding := amqp.ExchangeBind{
		Source: s.bindings.upstream.exchange, Destination: s.internal(s.letter), RoutingKey: b.key, NoWait: noWait,
		Arguments: s.bindings.argumentsOf(b, s.letter),
	}
	if bind {
		return &binding, amqp.ExchangeBindOkID
	}
	return new(amqp.ExchangeUnbind(binding)), amqp.ExchangeUnbindOkID
}

// refusals describes the bindings that the upstream has refused, or returns "".
func (s *site) refusals() string {
	var first *neededBinding
	for b := range s.refused {
		if first == nil || b.key < first.key {
			first = b
		}
	}
	if first == nil {
		return ""
	}
	return fmt.Sprintf("the upstream has refused %d of %d bindings, such as '%s': %v", len(s.refused), len(s.bindings.needed), first.key, s.refused[first])
}
