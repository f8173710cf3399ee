package amqp010

import (
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// transaction is the state of a session after tx.select.
type transaction struct {
	broker.Transaction
	accepted ledger // the client holds them again after a rollback
	// These were accepted and then released, without and with set-redelivered. That takes effect only with a rollback. qpid.messaging
	// releases its messages before it rolls back.
	released, returned []run
	held               int // its share of conn.held
}

var errNoTransaction = wire.Errorf(wire.IllegalState, "the session is not transactional; send tx.select first")

func (s *session) txSelect() error {
	if s.tx != nil {
		return nil
	}
	if s.XA.InBranch() {
		return wire.Errorf(wire.IllegalState, "the session is in a branch of a distributed transaction")
	}
	if err := s.conn.Reserve(&s.reserved, transactionBytes); err != nil {
		return err
	}
	s.tx = &transaction{}
	return nil
}

// txCommit returns after the sync of the transaction's batch, which justifies its completion.
func (s *session) txCommit() error {
	if s.tx == nil {
		return errNoTransaction
	}
	if err := s.conn.retryIfFull(func() error { return s.CommitTransaction(&s.tx.Transaction) }); err != nil {
		return err
	}
	return s.endTx()
}

func (s *session) txRollback() error {
	if s.tx == nil {
		return errNoTransaction
	}
	s.Discard(&s.tx.Transaction)
	s.hold(s.tx.accepted)
	s.settle(s.tx.released, queue.Released)
	s.settle(s.tx.returned, queue.Failed)
	s.conn.flushSettles()
	return s.endTx()
}

// endTx forgets the messages of a transaction that has its outcome.
func (s *session) endTx() error {
	s.tx.accepted, s.tx.released, s.tx.returned = nil, nil, nil
	return s.recountTx()
}

// recountTx updates the bytes that the transaction holds, and refuses it if it has grown beyond the connection's limit.
func (s *session) recountTx() error {
	runs := len(s.tx.accepted) + len(s.tx.released) + len(s.tx.returned)
	c, grown := s.conn, s.tx.Memory()+runBytes*runs-s.tx.held
	s.tx.held += grown
	if c.held += grown; grown > 0 && c.held > c.cfg.MaxHeld {
		return wire.Errorf(wire.ResourceLimitExceeded, "the connection's open transactions exceed %d bytes", c.cfg.MaxHeld)
	}
	return nil
}
