package amqp091

import (
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func (ch *channel) exchangeDeclare(m *amqp.ExchangeDeclare) error {
	err := ch.conn.Client.DeclareExchange(topology.ExchangeDeclaration{
		Name: m.Exchange, Type: m.Type, Passive: m.Passive, Durable: m.Durable,
		AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
	})
	if err != nil {
		return err
	}
	ch.replyUnless(m.NoWait, &amqp.ExchangeDeclareOk{})
	return nil
}

func (ch *channel) exchangeDelete(m *amqp.ExchangeDelete) error {
	if err := ch.conn.Client.DeleteExchange(m.Exchange, m.IfUnused); err != nil {
		return err
	}
	ch.replyUnless(m.NoWait, &amqp.ExchangeDeleteOk{})
	return nil
}

func (ch *channel) exchangeBind(m *amqp.ExchangeBind) error {
	err := ch.conn.Client.BindExchange(m.Source, m.Destination, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	ch.replyUnless(m.NoWait, &amqp.ExchangeBindOk{})
	return nil
}

func (ch *channel) exchangeUnbind(m *amqp.ExchangeUnbind) error {
	err := ch.conn.Client.UnbindExchange(m.Source, m.Destination, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	ch.replyUnless(m.NoWait, &amqp.ExchangeUnbindOk{})
	return nil
}
