package republish

import (
	"errors"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/archive"
)

// Unbound is a binding that a queue had and has not any more: it was made anew, and the binding could not be.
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
