package amqp1

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// maxTransactions is how many transactions a session may have open.
const maxTransactions = 1024

// transactions are the open transactions of a session (chapter 14).
type transactions struct {
	byID     map[txnID]*transaction
	enlisted map[queue.Tag]*enlistment // the deliveries that they settle
}

type txnID [16]byte

type transaction struct {
	broker.Transaction
	id          txnID
	coordinator *link
	enlistments []*enlistment
	timer       *time.Timer // nil without a time-out
	failed      *wire.Error // why it cannot be committed, or nil
	publishes   bool
	held        int // its share of conn.held
	counted     int // as the connection's memory
}

// enlistment is the outcome of a delivery in a transaction.
type enlistment struct {
	queue.Pending
	code    wire.Code
	settled bool // by the client, which then holds the delivery no longer
}

// enlistmentBytes estimates the memory of an enlistment and its entries.
const enlistmentBytes = 80

func openCoordinator(asked *wire.Target) (*wire.Target, error) {
	for _, c := range asked.Capabilities {
		if c == "amqp:distributed-transactions" || c == "amqp:promotable-transactions" {
			return nil, wire.Errorf(wire.NotImplemented, "the capability %s is not supported; transactions are local", c)
		}
	}
	local := wire.Terminus{Capabilities: []wire.Symbol{"amqp:local-transactions", "amqp:multi-txns-per-ssn"}}
	return &wire.Target{Terminus: local, Coordinator: true}, nil
}

// find returns the transaction with an id.
func (ts *transactions) find(id []byte) (*transaction, *wire.Error) {
	if len(id) == len(txnID{}) && ts.byID[txnID(id)] != nil {
		return ts.byID[txnID(id)], nil
	}
	return nil, wire.Errorf(wire.TransactionUnknownID, "the session has no open transaction with the id %.32x", id)
}

// open is find for a transaction that has not timed out.
func (ts *transactions) open(id []byte) (*transaction, *wire.Error) {
	t, why := ts.find(id)
	if t != nil && t.failed != nil && t.failed.Condition == wire.TransactionTimeout {
		return nil, t.failed
	}
	return t, why
}

// holds reports whether a transaction has an outcome for a delivery.
func (ts *transactions) holds(tag queue.Tag) bool {
	return len(ts.enlisted) > 0 && ts.enlisted[tag] != nil
}

// spoil makes the commit of t fail, because a part of it has failed without an outcome that says so. Either may be nil.
func (t *transaction) spoil(why *wire.Error) {
	if t != nil && why != nil && t.failed == nil {
		t.failed = wire.Errorf(wire.TransactionRollback, "the transaction was rolled back: %s", why.Description)
	}
}

// dropMessage spoils the transaction with an id, if there is one, because a message of it ends with its link.
func (ts *transactions) dropMessage(id []byte) {
	if id != nil {
		t, _ := ts.find(id)
		t.spoil(wire.Errorf(wire.TransactionRollback, "one of its messages was dropped, because its link was detached"))
	}
}

// control handles a message to the coordinator.
func (l *link) control(message *wire.Sections) error {
	var body wire.Value
	if message.BodyCode == wire.CodeValue {
		body = wire.Value(message.Body).Content()
	}
	request, err := wire.ParseControl(body)
	l.session.conn.ExpectsReply = true
	switch {
	case err != nil:
		return l.reject(nil, err)
	case request.Code == wire.CodeDischarge:
		return l.discharge(&request)
	case request.Global:
		return l.reject(nil, wire.Errorf(wire.NotImplemented, "a declare with a global-id is not supported; transactions are local"))
	case l.publisher.delivery.settled:
		return l.fail(wire.Errorf(wire.InvalidField, "a declare must not be sent settled"))
	}
	return l.declare()
}

func (l *link) declare() error {
	s, c, ts := l.session, l.session.conn, &l.session.transactions
	if len(ts.byID) >= maxTransactions {
		return l.reject(nil, wire.Errorf(wire.ResourceLimitExceeded, "the session has %d open transactions, which is the limit", maxTransactions))
	}
	if err := c.Client.Memory.Reserve(transactionBytes); err != nil {
		return l.reject(nil, err)
	}
	if ts.byID == nil {
		ts.byID, ts.enlisted = make(map[txnID]*transaction), make(map[queue.Tag]*enlistment)
	}
	t := &transaction{coordinator: l}
	rand.Read(t.id[:])
	if ts.byID[t.id] = t; c.cfg.TransactionTimeout > 0 {
		t.timer = time.AfterFunc(c.cfg.TransactionTimeout, func() { c.Request(func() error { return s.expire(t) }) })
	}
	l.answerWith(wire.State{Code: wire.CodeDeclared, TxnID: t.id[:]})
	return nil
}

// expire rolls back a transaction that has been open for too long. It stays known, so that its discharge can say so (A1-TX-10).
func (s *session) expire(t *transaction) error {
	if s.transactions.byID[t.id] == t {
		s.undo(t)
		t.failed = wire.Errorf(wire.TransactionTimeout, "the transaction was open for more than %v", s.conn.cfg.TransactionTimeout)
	}
	return nil
}

// publishIn adds the message in c.ready, which has the given size, to a transaction.
func (s *session) publishIn(t *transaction, size int) (routed bool, err error) {
	if err := s.conn.checkHeld(size); err != nil {
		return false, err
	}
	t.publishes = true
	routed, err = s.PublishIn(&t.Transaction, &s.conn.ready)
	s.recountTransaction(t)
	return routed, err
}

func (s *session) recountTransaction(t *transaction) {
	c, held := s.conn, t.Memory()+enlistmentBytes*len(t.enlistments)
	c.held, t.held = c.held+held-t.held, held
	if bytes := held &^ (countStep - 1); bytes != t.counted {
		c.Client.Memory.Recount(&t.counted, bytes)
	}
}

// settleIn handles a disposition with a transactional state, which covers spans.
func (s *session) settleIn(d *wire.Disposition, spans []span) error {
	ts := &s.transactions
	t, why := ts.open(d.State.TxnID)
	o, stated := outcomeOf(&d.State)
	s.conn.flushSettles() // a delivery that was settled before cannot be enlisted
	annotations := s.AnnotationsOf(d.State.Annotations, o)
	var errant []*link
	for _, p := range spans {
		s.eachPending(p.first, p.last, func(held queue.Pending) {
			switch l, e := linkOf(held.Consumer), ts.enlisted[held.Tag]; {
			case e != nil:
				e.settled = e.settled || d.Settled
			case t != nil:
				if !stated {
					o = l.consumer.unstated
				}
				e = &enlistment{held, d.State.Code, d.Settled}
				t.enlistments, ts.enlisted[held.Tag] = append(t.enlistments, e), e
				if t.failed == nil {
					t.Annotate(held.Tag, annotations)
					t.Settle(held.Tag, o)
				}
				if len(d.State.Annotations) > 0 {
					s.recountTransaction(t)
					t.spoil(node.Condition(s.conn.checkHeld(0)))
				}
			case !slices.Contains(errant, l):
				errant = append(errant, l)
			}
		})
	}
	if t != nil {
		s.recountTransaction(t)
	}
	var err error
	for _, l := range errant { // A1-TX-04
		err = cmp.Or(err, l.fail(why))
	}
	return err
}

func (l *link) discharge(request *wire.Control) error {
	s, c := l.session, l.session.conn
	t, why := s.transactions.find(request.TxnID)
	if t == nil {
		return l.reject(nil, why)
	}
	flush := c.tryFlush // settlements must get through while the disk is full
	if t.publishes && !request.Fail {
		flush = c.flush
	}
	if err := flush(); err != nil {
		return err
	}
	if why = t.failed; why == nil && !request.Fail {
		var err error
		if why, err = s.commit(t); err != nil {
			return err
		}
	}
	if why != nil || request.Fail {
		s.undo(t)
	}
	s.forget(t)
	if why != nil && (!request.Fail || why.Condition == wire.TransactionTimeout) {
		return l.reject(nil, why)
	}
	// After a commit this is a promise. It stands on the sync of the transaction's batch, for which CommitTransaction has waited.
	l.answer(nil, accepted)
	return nil
}

// commit makes a transaction take effect, as one batch of the log (A1-TX-08). If the broker refuses it, commit returns why.
func (s *session) commit(t *transaction) (why *wire.Error, err error) {
	c := s.conn
	commit := func() error { return s.CommitTransaction(&t.Transaction) }
	if err = commit(); errors.Is(err, wal.ErrFull) {
		err = c.AwaitRoom(commit)
	}
	if _, refused := errors.AsType[*refusal.Error](err); refused && c.Interrupted() == nil {
		reason := node.Condition(err).Description
		if errors.Is(err, broker.ErrTransactionOverflows) {
			reason = "a queue with reject-publish has no room for its messages"
		}
		return wire.Errorf(wire.TransactionRollback, "the transaction was rolled back: %s", reason), nil
	}
	if err != nil {
		s.Unreserve()
		return nil, err
	}
	for _, e := range t.enlistments {
		if id, sent := s.sending.ids.idOf(e.Tag); sent && !e.settled && !linkOf(e.Consumer).stopped.Load() {
			c.send(s.channel, &wire.Disposition{Role: wire.Sender, First: id, Settled: true, State: wire.State{Code: e.code}})
		}
	}
	return nil, nil
}

// undo drops a transaction's publishes and returns the deliveries that the client has settled in it, as failures (A1-TX-09).
func (s *session) undo(t *transaction) {
	for _, e := range t.enlistments {
		if e.settled {
			s.settle(e.Tag, queue.Failed)
		} else if linkOf(e.Consumer).stopped.Load() && !s.ended {
			s.settle(e.Tag, queue.Untouched)
		}
	}
	s.conn.flushSettles()
	s.empty(t)
}

// empty forgets what a transaction holds.
func (s *session) empty(t *transaction) {
	for _, e := range t.enlistments {
		delete(s.transactions.enlisted, e.Tag)
	}
	t.enlistments = nil
	s.Discard(&t.Transaction)
	s.recountTransaction(t)
}

func (s *session) forget(t *transaction) {
	s.empty(t)
	if t.timer != nil {
		t.timer.Stop()
	}
	delete(s.transactions.byID, t.id)
	s.conn.Client.Memory.Release(transactionBytes)
}

// rollBack rolls back the transactions that choose selects.
func (s *session) rollBack(choose func(*transaction) bool) {
	for _, t := range s.transactions.byID {
		if choose(t) {
			s.undo(t)
			s.forget(t)
		}
	}
}

// dropTransactions forgets all transactions, and leaves their deliveries with the session.
func (s *session) dropTransactions() {
	for _, t := range s.transactions.byID {
		s.forget(t)
	}
}
