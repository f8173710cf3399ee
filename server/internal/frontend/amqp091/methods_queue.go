package amqp091

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

func (ch *channel) queueDeclare(m *amqp.QueueDeclare) error {
	if m.Passive && m.Arguments[amqp.SettledArgument] == true {
		return ch.awaitSettlements(m)
	}
	if m.Passive && m.Arguments[amqp.DuplicatesArgument] == true {
		ch.replyUnless(m.NoWait, &amqp.QueueDeclareOk{MessageCount: uint32(ch.conn.Client.ReplayedDuplicates())})
		return nil
	}
	if known, ok := m.Arguments[amqp.TransferKnownArgument].([]any); ok && m.Passive {
		return ch.replyIfOK(ch.conn.Client.CheckTransferRest(known), m.NoWait, &amqp.QueueDeclareOk{})
	}
	found, err := ch.conn.Client.DeclareQueue(topology.QueueDeclaration{
		Name: m.Queue, Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive,
		AutoDelete: m.AutoDelete, Arguments: m.Arguments,
	})
	if err != nil {
		return err
	}
	if messages, ok := amqp.Int(m.Arguments[amqp.TransferArgument]); ok && m.Passive {
		if err := ch.conn.Client.CheckTransfer(found.Name, int(messages)); err != nil {
			return err
		}
	}
	if question, ok := m.Arguments[amqp.TransferArgument].(amqp.Table); ok && m.Passive {
		if err := ch.conn.Client.CheckTransferKept(found.Name, question); err != nil {
			return err
		}
	}
	if m.Passive && m.Arguments[amqp.TransferSourceArgument] == true && found.Ready > 0 {
		if err := ch.conn.Client.CheckTransferSource(found.Name); err != nil {
			return err
		}
	}
	if m.Passive && m.Arguments[amqp.TransferEndArgument] == true {
		if err := ch.conn.Client.CheckTransferEnd(found.Name); err != nil {
			return err
		}
	}
	if m.Passive && m.Arguments[amqp.TransferUnackedArgument] == true {
		if err := ch.conn.Client.CheckTransferUnacked(found.Name); err != nil {
			return err
		}
	}
	ch.lastQueue = found.Name
	ch.replyUnless(m.NoWait, &amqp.QueueDeclareOk{
		Queue: found.Name, MessageCount: uint32(found.Ready), ConsumerCount: uint32(found.Consumers),
	})
	return nil
}

// awaitSettlements answers a declaration with [amqp.SettledArgument].
func (ch *channel) awaitSettlements(m *amqp.QueueDeclare) error {
	// The answer is a promise like a confirm: it stands on the sync of the acknowledgements that came before.
	err := ch.conn.Config.Broker.AwaitSettlements()
	return ch.replyIfOK(err, m.NoWait, &amqp.QueueDeclareOk{})
}

// queueName resolves an empty name to the last queue declared on the channel (QUEUE-02).
func (ch *channel) queueName(id amqp.MethodID, name string) (string, error) {
	if name != "" {
		return name, nil
	}
	if ch.lastQueue == "" {
		return "", amqp.Errorf(amqp.NotFound, id, "no previously declared queue")
	}
	return ch.lastQueue, nil
}

func (ch *channel) queueBind(m *amqp.QueueBind) error {
	name, err := ch.queueName(m.ID(), m.Queue)
	if err != nil {
		return err
	}
	key := m.RoutingKey
	if m.Queue == "" && key == "" {
		key = name // QUEUE-02
	}
	err = ch.conn.Client.BindQueue(m.Exchange, name, key, m.Arguments)
	return ch.replyIfOK(err, m.NoWait, &amqp.QueueBindOk{})
}

func (ch *channel) queueUnbind(m *amqp.QueueUnbind) error {
	name, err := ch.queueName(m.ID(), m.Queue)
	if err != nil {
		return err
	}
	err = ch.conn.Client.UnbindQueue(m.Exchange, name, m.RoutingKey, m.Arguments)
	return ch.replyIfOK(err, false, &amqp.QueueUnbindOk{})
}

func (ch *channel) queuePurge(m *amqp.QueuePurge) error {
	name, err := ch.queueName(m.ID(), m.Queue)
	if err != nil {
		return err
	}
	n, err := ch.conn.Client.Purge(name)
	return ch.replyIfOK(err, m.NoWait, &amqp.QueuePurgeOk{MessageCount: uint32(n)})
}

func (ch *channel) queueDelete(m *amqp.QueueDelete) error {
	name, err := ch.queueName(m.ID(), m.Queue)
	if err != nil {
		return err
	}
	n, err := ch.conn.Client.DeleteQueue(name, m.IfUnused, m.IfEmpty)
	return ch.replyIfOK(err, m.NoWait, &amqp.QueueDeleteOk{MessageCount: uint32(n)})
}
