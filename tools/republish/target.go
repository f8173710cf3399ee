package republish

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
)

// Route says where messages go. The zero value is where they were published: to their exchange with their key. Only then
// are CC and BCC headers followed. Messages keep their routing keys unless Key is set.
type Route struct {
	// Queues sends each message straight to the queues that it went to, by their names, once for each.
	Queues bool
	// Queue sends all messages straight to one queue.
	Queue string
	// Exchange sends all messages to one exchange, with their keys. A pointer, for the default exchange has no name.
	Exchange *string
	// Key is sent instead of the messages' own; only for Exchange and the zero value.
	Key *string
}

// straight reports whether queues are named, and not found by routing.
func (r *Route) straight() bool { return r.Queues || r.Queue != "" }

// target asks a broker for exchanges and queues, on a connection of its own.
type target struct {
	address client.Address
	config  client.Config
	declare bool
	conn    *client.Conn
	known   map[string]bool // exchanges, and queues behind a NUL
	// Queues that were missing are made as they were declared.
	declared   func(queue string) (archive.Declaration, bool)
	made       map[string]map[string]bool // such queues, with the bindings that were tried
	unbound    []Unbound
	missing    map[string]bool // queues that a rehearsal did not find
	rehearsing bool            // missing queues are not declared yet
	force      bool            // see Config
	ways       map[string]way  // by queue: see wayTo
}

// way is how messages get to one queue and no other.
type way struct {
	exchange string // or, with [amqp.TicketToQueue], the queue
	ticket   amqp.Ticket
	denied   error // the user may not use the way
}

// temporary reports whether the way's exchange is ours.
func (w way) temporary() bool { return w.ticket == 0 && w.exchange != "" }

func newTarget(ctx context.Context, c *Config, config client.Config) (*target, error) {
	t := &target{address: c.Address, config: config, declare: c.Declare, known: map[string]bool{"": true}, ways: map[string]way{}, missing: map[string]bool{}, made: map[string]map[string]bool{}}
	var err error
	t.conn, err = client.DialWith(ctx, c.Address, config, c.Connect)
	return t, err
}

// close deletes the temporary exchanges.
func (t *target) close() error {
	for _, w := range t.ways {
		if !w.temporary() {
			continue
		}
		if _, err := t.conn.Ask(&amqp.ExchangeDelete{Exchange: w.exchange}, amqp.ExchangeDeleteOkID); err != nil {
			t.conn.HangUp()
			return fmt.Errorf("temporary exchange %s could not be deleted: %w", w.exchange, err)
		}
	}
	return t.conn.Close()
}

// exchange makes sure that an exchange is there.
func (t *target) exchange(name string) error {
	if t.known[name] {
		return nil
	}
	_, err := t.conn.Ask(&amqp.ExchangeDeclare{Exchange: name, Passive: true}, amqp.ExchangeDeclareOkID)
	if client.ClosedWith(err, amqp.NotFound) {
		return fmt.Errorf("no exchange %q in virtual host %q of %s: declare it there, or choose another target with --to-exchange or --to-queue",
			name, t.address.VHost, t.address.Host)
	}
	t.known[name] = err == nil
	return err
}

// ErrNoQueue says that the broker lacks a queue to which messages should go.
var ErrNoQueue = errors.New("no queue")

// ErrOtherShard says that a queue is a partition in another shard of the virtual host.
var ErrOtherShard = errors.New("wrong shard")

// lookUp declares a queue passively.
func (t *target) lookUp(name string) error {
	_, err := t.conn.Ask(&amqp.QueueDeclare{Queue: name, Passive: true}, amqp.QueueDeclareOkID)
	if closed, ok := errors.AsType[*client.Closed](err); ok {
		if shard, ok := schema.ShardToOpen(closed.Text); ok {
			return fmt.Errorf("%w: %s", ErrOtherShard, schema.InOtherShard(name, shard))
		}
	}
	return err
}

// queue makes sure that a queue is there.
func (t *target) queue(name string) error {
	if t.known["\x00"+name] || t.rehearsing && t.missing[name] {
		return nil
	}
	err := t.lookUp(name)
	if client.ClosedWith(err, amqp.NotFound) {
		if !t.declare {
			return fmt.Errorf("%w %q in virtual host %q of %s: declare it there, or use --declare", ErrNoQueue, name, t.address.VHost, t.address.Host)
		}
		if t.rehearsing {
			t.missing[name] = true
			return nil
		}
		err = t.make(name)
	}
	if err != nil {
		return fmt.Errorf("queue %q: %w", name, err)
	}
	t.known["\x00"+name] = true
	return nil
}

// check asks a broker with the transfer extension whether the user may move messages to a queue, and whether it takes that many now.
func (t *target) check(queue string, messages uint32) error {
	arguments := amqp.Table{amqp.TransferArgument: int64(messages)}
	_, err := t.conn.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true, Arguments: arguments}, amqp.QueueDeclareOkID)
	return err
}

// keys returns the keys and the ticket that bring a message to one queue with its routing key. copies says that its headers name
// further keys.
func (t *target) keys(queue, key string, copies bool) (amqp.Keys, amqp.Ticket, error) {
	switch {
	case key == queue && t.conn.Transfers():
		return amqp.MakeKeys(queue, key), amqp.TicketToQueue, nil
	case key == queue && !copies:
		return amqp.MakeKeys("", queue), 0, nil
	}
	w, err := t.wayTo(queue)
	switch {
	case err != nil:
		return nil, 0, fmt.Errorf("queue %q: %w", queue, err)
	case w.denied == nil:
		return amqp.MakeKeys(w.exchange, key), w.ticket, nil
	case copies && !t.conn.Transfers():
		return nil, 0, fmt.Errorf("queue %q: messages with CC or BCC headers need a temporary exchange: %w", queue, w.denied)
	case schema.RefusesDefaultExchange(w.denied.Error()): // --force needs that permission too
		return nil, 0, fmt.Errorf("queue %q: %w", queue, w.denied)
	case !t.force:
		return nil, 0, fmt.Errorf("queue %q: messages cannot keep their routing keys: %w; with --force the queue's name becomes their routing key", queue, w.denied)
	}
	return t.keys(queue, queue, copies)
}

// wayTo finds the way to a queue. Without the transfer extension that is a temporary fanout exchange, which ignores routing keys, those
// of CC and BCC too.
func (t *target) wayTo(queue string) (w way, err error) {
	if w, ok := t.ways[queue]; ok {
		return w, nil
	}
	if t.conn.Transfers() {
		w, err = way{exchange: queue, ticket: amqp.TicketToQueue}, t.check(queue, 0)
	} else {
		name := "millrace-replay-" + rand.Text()
		if _, err = t.conn.Ask(&amqp.ExchangeDeclare{Exchange: name, Type: "fanout", AutoDelete: true}, amqp.ExchangeDeclareOkID); err == nil {
			w.exchange = name
			_, err = t.conn.Ask(&amqp.QueueBind{Queue: queue, Exchange: name}, amqp.QueueBindOkID)
		}
	}
	w.denied = err
	t.ways[queue] = w // also after an error, so that close deletes the exchange
	if client.ClosedWith(err, amqp.AccessRefused) {
		err = nil
	}
	return w, err
}

// Unbound is a binding that could not be restored when its queue was declared at the destination.
type Unbound struct {
	Queue string
	archive.Binding
	Reason string // in the broker's words
}

// make declares a queue that is missing, as it was if that is known, with its bindings.
func (t *target) make(name string) error {
	declare := &amqp.QueueDeclare{Queue: name, Durable: true}
	if t.declared != nil {
		if was, ok := t.declared(name); ok {
			var err error
			if declare.Arguments, err = amqp.RawTable(was.Arguments).Decode(); err != nil {
				return err
			}
		}
	}
	if _, err := t.conn.Ask(declare, amqp.QueueDeclareOkID); err != nil {
		return err
	}
	t.made[name] = map[string]bool{}
	return t.bind(name)
}

// bindAll makes the bindings that have become known since the queues were made.
func (t *target) bindAll() error {
	for _, name := range slices.Sorted(maps.Keys(t.made)) {
		if err := t.bind(name); err != nil {
			return err
		}
	}
	return nil
}

// bind makes the bindings that a queue had. Those that the broker refuses are noted.
func (t *target) bind(name string) error {
	if t.declared == nil {
		return nil
	}
	was, _ := t.declared(name)
	for _, b := range was.Bindings {
		id := b.Exchange + "\x00" + b.Key + "\x00" + string(b.Arguments)
		if t.made[name][id] {
			continue
		}
		t.made[name][id] = true
		arguments, err := amqp.RawTable(b.Arguments).Decode()
		if err != nil {
			return err
		}
		bind := &amqp.QueueBind{Queue: name, Exchange: b.Exchange, RoutingKey: b.Key, Arguments: arguments}
		_, err = t.conn.Ask(bind, amqp.QueueBindOkID)
		var closed *client.Closed
		if errors.As(err, &closed) && closed.What == "channel" {
			t.unbound = append(t.unbound, Unbound{name, b, closed.Text})
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
