package federation

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// The letters of a link's two internal exchanges.
const (
	letterA = "A"
	letterB = "B"
)

// maxQueueName leaves room for a letter in the 255 bytes of an exchange's name.
const maxQueueName = 253

// queueName returns the name of a link's queue at the upstream. It is RabbitMQ's unless that is too long.
func queueName(local, upstream place) string {
	name := "federation: " + upstream.exchange + " -> " + local.cluster
	if local.vhost != upstream.vhost {
		name += ":" + local.vhost + ":" + local.exchange
	} else if local.exchange != upstream.exchange {
		name += ":" + local.exchange
	}
	if len(name) <= maxQueueName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	tail := fmt.Sprintf(" %x", sum[:12])
	return strings.ToValidUTF8(name[:maxQueueName-len(tail)], "") + tail
}

// site is what the link of an exchange has at its upstream: a queue, and an internal exchange that is bound to the upstream exchange once
// for each needed binding. It has a connection of its own, so that changes do not wait behind messages. It belongs to one goroutine.
type site struct {
	conn     *client.Conn
	bindings bindingSet
	queue    string
	letter   string                   // of the internal exchange in use
	refused  map[*neededBinding]error // by the upstream
	mismatch error                    // how the queue differs from the upstream's settings
	checks   int                      // since all bindings were last sent
}

func (s *site) close() {
	s.conn.SetTimeout(farewell)
	_, _ = s.conn.Call(0, client.Goodbye(), amqp.ConnectionCloseOkID) // everything that matters has been answered
	s.conn.HangUp()
}

// warning describes what the upstream has refused although the link runs, or returns "".
func (s *site) warning() string {
	if len(s.refused) == 0 && s.mismatch != nil {
		return fmt.Sprintf("queue '%s' at the upstream keeps its old settings until it is deleted there: %v", s.queue, s.mismatch)
	}
	return s.refusals()
}

// ask sends a method and waits for its answer. After a refusal the channel is open again.
func (s *site) ask(m amqp.Method, answer amqp.MethodID) (amqp.Method, error) {
	s.conn.SetTimeout(client.CallTimeout)
	defer s.conn.SetTimeout(0)
	return s.conn.Ask(m, answer)
}

func (s *site) internal(letter string) string { return s.queue + " " + letter }

func (s *site) hasExchange(name string) (bool, error) {
	_, err := s.ask(&amqp.ExchangeDeclare{Exchange: name, Type: router.Fanout, Passive: true}, amqp.ExchangeDeclareOkID)
	if client.ClosedWith(err, amqp.NotFound) {
		return false, nil
	}
	return err == nil, err
}

func (s *site) declareExchange(x router.Exchange) error {
	_, err := s.ask(&amqp.ExchangeDeclare{
		Exchange: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments,
	}, amqp.ExchangeDeclareOkID)
	return err
}

// findQueue returns nil if the upstream has no such queue.
func (s *site) findQueue(name string) (*amqp.QueueDeclareOk, error) {
	answer, err := s.ask(&amqp.QueueDeclare{Queue: name, Passive: true}, amqp.QueueDeclareOkID)
	if client.ClosedWith(err, amqp.NotFound) {
		err = nil
	}
	queue, _ := answer.(*amqp.QueueDeclareOk)
	return queue, err
}

// checkQueueUnused refuses a queue that another link consumes from: each of them would get only some of its messages. A queue that does
// not exist is unused.
func (s *site) checkQueueUnused() error {
	queue, err := s.findQueue(s.queue)
	if queue != nil && queue.ConsumerCount > 0 {
		return fmt.Errorf("queue '%s' at the upstream already has a consumer: an earlier connection has not timed out yet, two upstreams lead to one broker, "+
			"or another broker is also called '%s'", s.queue, s.bindings.local.cluster)
	}
	return err
}

// declareQueue declares the queue. One that exists with other arguments stays, since it may hold messages.
func (s *site) declareQueue(arguments amqp.Table) error {
	_, err := s.ask(&amqp.QueueDeclare{Queue: s.queue, Durable: true, Arguments: arguments}, amqp.QueueDeclareOkID)
	if !client.ClosedWith(err, amqp.PreconditionFailed) {
		return err
	}
	if _, missing := s.ask(&amqp.QueueDeclare{Queue: s.queue, Passive: true}, amqp.QueueDeclareOkID); missing != nil {
		return err
	}
	s.mismatch = err
	return nil
}

// rebuild replaces the internal exchange with one that has exactly the needed bindings. AMQP cannot list bindings, so this is the only way
// to remove stale ones. The old exchange goes only when the new one is complete, so no message is missed. The queue gets a message once,
// even while both lead to it.
func (s *site) rebuild() error {
	hasA, err := s.hasExchange(s.internal(letterA))
	if err != nil {
		return err
	}
	hasB, err := s.hasExchange(s.internal(letterB))
	if err != nil {
		return err
	}
	switch {
	case hasA && hasB: // a switch was interrupted, and either may be the incomplete one
		if err := s.fill(letterB, letterA); err != nil {
			return err
		}
		fallthrough
	case hasB:
		return s.switchTo(letterA, letterB)
	}
	return s.switchTo(letterB, letterA)
}

// switchTo declares an internal exchange in place of the old one.
func (s *site) switchTo(letter, old string) error {
	local := s.bindings.local
	downstream := local.cluster
	if s.bindings.upstream.identity != "" { // by the name, it would also stop the messages of a distant broker that shares it
		downstream = cmp.Or(local.identity, downstream)
	}
	x := router.Exchange{
		Name: s.internal(letter), Type: router.FederationUpstream, Durable: true, AutoDelete: true, Internal: true,
		Arguments: amqp.Table{
			router.MaxHopsArgument: s.bindings.maxHops, router.DownstreamNameArgument: downstream,
			router.DownstreamVHostArgument: local.vhost, purposeArgument: purpose,
		},
	}
	err := s.declareExchange(x)
	if client.ClosedWith(err, amqp.PreconditionFailed) { // RabbitMQ lacks the type without its plugin; the link stops loops too
		x.Type, x.Arguments = router.Fanout, amqp.Table{purposeArgument: purpose}
		err = s.declareExchange(x)
	}
	if err != nil {
		return err
	}
	return s.fill(letter, old)
}

// fill binds an internal exchange, and then deletes the old one.
func (s *site) fill(letter, old string) error {
	s.letter, s.refused = letter, make(map[*neededBinding]error)
	if _, err := s.ask(&amqp.QueueBind{Queue: s.queue, Exchange: s.internal(letter)}, amqp.QueueBindOkID); err != nil {
		return err
	}
	if err := s.bindAll(); err != nil {
		return err
	}
	return s.deleteExchange(old)
}

func (s *site) deleteExchange(letter string) error {
	_, err := s.ask(&amqp.ExchangeDelete{Exchange: s.internal(letter)}, amqp.ExchangeDeleteOkID)
	return err
}

// remove deletes the internal exchanges and the queue. A queue that has messages stays, and the error says so.
func (s *site) remove() error {
	kept := func(why string) error {
		return forward.Final(fmt.Errorf("queue '%s' at the upstream is kept, because it has %s", s.queue, why))
	}
	const backlog = "messages; federate the exchange from there again, or delete the queue"
	queue, err := s.findQueue(s.queue)
	if err != nil {
		return err
	}
	if queue != nil && queue.ConsumerCount > 0 { // a retry could delete the backlog of another link while that reconnects
		return kept("a consumer")
	}
	if err := errors.Join(s.deleteExchange(letterA), s.deleteExchange(letterB)); err != nil {
		return err
	}
	if queue, err = s.findQueue(s.queue); queue == nil { // RabbitMQ's quorum queues do not support if-empty
		return err
	}
	if queue.MessageCount > 0 {
		return kept(backlog)
	}
	// Millrace does not count scheduled messages as ready.
	_, err = s.ask(&amqp.QueueDelete{Queue: s.queue, IfEmpty: s.conn.Transfers()}, amqp.QueueDeleteOkID)
	if client.ClosedWith(err, amqp.PreconditionFailed) {
		return kept(backlog)
	}
	return err
}
