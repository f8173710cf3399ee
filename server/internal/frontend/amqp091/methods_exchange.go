package amqp091

import (
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

func (ch *channel) exchangeDeclare(m *amqp.ExchangeDeclare) error {
	err := ch.conn.Client.DeclareExchange(topology.ExchangeDeclaration{
		Name: m.Exchange, Type: m.Type, Passive: m.Passive, Durable: m.Durable,
		AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
	})
	return ch.replyIfOK(err, m.NoWait, &amqp.ExchangeDeclareOk{})
}

func (ch *channel) exchangeDelete(m *amqp.ExchangeDelete) error {
	err := ch.conn.Client.DeleteExchange(m.Exchange, m.IfUnused)
	return ch.replyIfOK(err, m.NoWait, &amqp.ExchangeDeleteOk{})
}

func (ch *channel) exchangeBind(m *amqp.ExchangeBind) error {
	err := ch.changeBinding(m.NoWait, m.Arguments, func() error {
		return ch.conn.Client.BindExchange(m.Source, m.Destination, m.RoutingKey, m.Arguments)
	})
	return ch.replyIfOK(err, m.NoWait, &amqp.ExchangeBindOk{})
}

func (ch *channel) exchangeUnbind(m *amqp.ExchangeUnbind) error {
	err := ch.changeBinding(m.NoWait, m.Arguments, func() error {
		return ch.conn.Client.UnbindExchange(m.Source, m.Destination, m.RoutingKey, m.Arguments)
	})
	return ch.replyIfOK(err, m.NoWait, &amqp.ExchangeUnbindOk{})
}

// changeBinding does not wait for the disk if a federation link asks for no answer. A link may send 100,000 bindings at once, and it sends
// them all again after a crash.
func (ch *channel) changeBinding(noWait bool, arguments amqp.Table, change func() error) error {
	if _, federated := arguments[trail.BindingArgument]; federated && noWait {
		return ch.conn.Client.WithoutSync(change)
	}
	return change()
}
