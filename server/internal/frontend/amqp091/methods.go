package amqp091

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// method executes a method on an open channel and replies to it.
func (ch *channel) method(m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ChannelOpen:
		return amqp.Errorf(amqp.ChannelError, m.ID(), "second 'channel.open' seen") // CHAN-02
	case *amqp.ChannelClose:
		return ch.close()
	case *amqp.ChannelFlow:
		return ch.flow(m)
	case *amqp.AccessRequest:
		ch.reply(&amqp.AccessRequestOk{Ticket: 1})
		return nil
	case *amqp.ExchangeDeclare:
		return ch.exchangeDeclare(m)
	case *amqp.ExchangeDelete:
		return ch.exchangeDelete(m)
	case *amqp.ExchangeBind:
		return ch.exchangeBind(m)
	case *amqp.ExchangeUnbind:
		return ch.exchangeUnbind(m)
	case *amqp.QueueDeclare:
		return ch.queueDeclare(m)
	case *amqp.QueueBind:
		return ch.queueBind(m)
	case *amqp.QueueUnbind:
		return ch.queueUnbind(m)
	case *amqp.QueuePurge:
		return ch.queuePurge(m)
	case *amqp.QueueDelete:
		return ch.queueDelete(m)
	case *amqp.BasicQos:
		return ch.basicQos(m)
	case *amqp.BasicConsume:
		return ch.basicConsume(m)
	case *amqp.BasicCancel:
		return ch.basicCancel(m)
	case *amqp.BasicGet:
		return ch.basicGet(m)
	case *amqp.BasicRecover:
		return ch.basicRecover(m.ID(), m.Requeue, true)
	case *amqp.BasicRecoverAsync:
		return ch.basicRecover(m.ID(), m.Requeue, false)
	case *amqp.ConfirmSelect:
		return ch.confirmSelect(m)
	case *amqp.BasicCancelOk: // a reply to our own basic.cancel is not required, and is ignored (CONS-07)
		return nil
	case *amqp.TxSelect:
		return ch.txSelect()
	case *amqp.TxCommit:
		return ch.txCommit(m)
	case *amqp.TxRollback:
		return ch.txRollback(m)
	}
	return amqp.UnimplementedMethod(m.ID()) // includes connection methods on any channel but 0
}

func (ch *channel) reply(m amqp.Method) { ch.conn.send(ch.Number, m) }

// replyUnless sends m unless the client set no-wait.
func (ch *channel) replyUnless(noWait bool, m amqp.Method) {
	if !noWait {
		ch.reply(m)
	}
}

// replyIfOK calls replyUnless if err is nil. It returns err.
func (ch *channel) replyIfOK(err error, noWait bool, m amqp.Method) error {
	ch.replyUnless(noWait || err != nil, m)
	return err
}

// close handles channel.close (ERR-06).
func (ch *channel) close() error {
	ch.ClosedByClient = true
	ch.release()
	ch.conn.dropChannel(ch.Number)
	ch.conn.open--
	ch.conn.Out.SendNotices()
	ch.reply(&amqp.ChannelCloseOk{})
	return nil
}

func (ch *channel) flow(m *amqp.ChannelFlow) error {
	if !m.Active { // CHAN-03
		return amqp.Errorf(amqp.NotImplemented, m.ID(), "active=false")
	}
	ch.reply(&amqp.ChannelFlowOk{Active: true})
	return nil
}
