package amqp091

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/wal"
)

func (ch *channel) confirmSelect(m *amqp.ConfirmSelect) error {
	if err := ch.SelectConfirms(); err != nil {
		return err
	}
	ch.confirms = true
	ch.replyUnless(m.NoWait, &amqp.ConfirmSelectOk{})
	return nil
}

func (ch *channel) txSelect() error {
	if !ch.Transactional() {
		if err := ch.conn.Reserve(&ch.reserved, transactionBytes); err != nil {
			return err
		}
	}
	if err := ch.SelectTx(); err != nil {
		return err
	}
	ch.reply(&amqp.TxSelectOk{})
	return nil
}

// txCommit commits the transaction. Unroutable messages are returned before commit-ok (chapter 12).
func (ch *channel) txCommit(m *amqp.TxCommit) error {
	if err := ch.requireTx(m.ID()); err != nil {
		return err
	}
	err := ch.Commit()
	if errors.Is(err, wal.ErrFull) {
		err = ch.conn.awaitRoom(ch.Commit)
	}
	if err != nil {
		return err
	}
	for _, p := range ch.TakeStranded() {
		ch.returnUnroutable(p)
	}
	if len(ch.returns) > 0 {
		ch.conn.Out.AddEncoded(ch.returns)
	}
	ch.returns = nil
	ch.conn.releaseHeld(ch)
	ch.reply(&amqp.TxCommitOk{})
	return nil
}

func (ch *channel) txRollback(m *amqp.TxRollback) error {
	if err := ch.requireTx(m.ID()); err != nil {
		return err
	}
	ch.Rollback()
	ch.returns = nil
	ch.conn.releaseHeld(ch)
	ch.reply(&amqp.TxRollbackOk{})
	return nil
}

// requireTx returns an error unless tx.select was called on the channel (TX-01).
func (ch *channel) requireTx(id amqp.MethodID) error {
	if ch.Transactional() {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, id, "channel is not transactional")
}
