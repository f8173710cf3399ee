package broker

import (
	"cmp"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// This file turns the headers of transactional messages into the steps of transactional_steps.go, for every protocol. check_backs.go asks
// producers that do not decide.

// The routing keys of decisions.
const (
	keyCommit   = "commit"
	keyRollback = "rollback"
)

// transactional is what a connection's reader keeps for transactional messages.
type transactional struct {
	unmarker   message.Unmarker
	checkQueue string // the last one, so that its name is not allocated again
	unchecked  bool   // a held message in the batch has no check queue
	firstHeld  int64  // the time of the first held message in the batch, in ms; 0 if there is none
}

// publishTransactional is [Session.Publish] for a message with a transaction's id. nested says that it is part of another transaction.
//
// Holding a message needs the permission to decide it. Otherwise a user could open transactions that only an operator can end.
func (s *Session) publishTransactional(p *message.Message, nested bool) (routed bool, err error) {
	c := s.connection
	if err := c.MayUse(access.Write, access.Exchange(router.TransactionExchange)); err != nil {
		return false, err
	}
	t, err := p.Transaction()
	if err != nil {
		return false, err
	}
	if nested { // a rollback could not take back a decision, and a database must not commit before the message is confirmed
		return false, refusal.Errorf(refusal.Precondition,
			"a message with the header '%s' cannot be part of another transaction; publish it with a confirm instead", message.HeaderTransactionID)
	}
	if c.transactional == nil {
		c.transactional = &transactional{}
	}
	id := MessageID(c.user.Identity(), string(t.ID))
	if p.Decides() {
		return true, s.publishDecision(id, p)
	}
	checkQueue, err := c.checkQueueOf(t)
	if err != nil {
		return false, err
	}
	published := p.Header
	if err = c.transactional.unmarker.Unmark(p); err == nil {
		routed, err = s.PublishHeld(id, checkQueue, p)
	}
	if p.Header = published; err == nil { // a returned message has all its headers
		c.transactional.unchecked = c.transactional.unchecked || checkQueue == ""
		c.transactional.firstHeld = cmp.Or(c.transactional.firstHeld, p.Time)
	}
	return routed, err
}

// checkQueueOf returns the queue for check-backs, if the user may write to it. It need not exist yet.
func (c *Connection) checkQueueOf(t message.Transaction) (string, error) {
	if t.Check == nil {
		return "", nil
	}
	last := &c.transactional.checkQueue
	if *last != string(t.Check) {
		*last = router.CleanName(string(t.Check))
	}
	return *last, c.MayUse(access.Write, access.Queue(*last))
}

// publishDecision stages a message to the exchange of transactions.
func (s *Session) publishDecision(id BranchID, p *message.Message) error {
	key := p.Keys.RoutingKey()
	if string(key) != keyCommit && string(key) != keyRollback {
		return refusal.InvalidMessage.Errorf("invalid message: the routing key for exchange '%s' must be '%s' or '%s', not '%s'",
			router.TransactionExchange, keyCommit, keyRollback, key)
	}
	if !p.Empty() { // its sender may expect that the body goes somewhere
		return refusal.InvalidMessage.Errorf("invalid message: a message to exchange '%s' must have an empty body", router.TransactionExchange)
	}
	if err := s.StageDecision(id, string(key) == keyCommit); err != nil {
		return err
	}
	c := s.connection
	c.publishing.Load().countDecision(s, &c.vhost.decisions)
	return nil
}

// notADecision refuses a message to the exchange of transactions that publishTransactional has not taken.
func (c *Connection) notADecision() error {
	if c.vhost.broker.cfg.IgnoreTransactionHeaders {
		return refusal.Errorf(refusal.Precondition, "transactional messages are disabled by --ignore-transaction-headers")
	}
	return refusal.InvalidMessage.Errorf("invalid message: exchange '%s' takes only AMQP messages with the header '%s'",
		router.TransactionExchange, message.HeaderTransactionID)
}

// awaitDecisions schedules the check-backs for the held messages of a batch that the log has taken.
func (c *Connection) awaitDecisions() {
	if t := c.transactional; t != nil && t.firstHeld != 0 {
		c.vhost.checkBackAt(t.firstHeld + c.vhost.broker.checks.interval(0))
		if t.unchecked && c.vhost.SuspectsTracing() {
			c.vhost.checkBackAt(max(t.firstHeld+state.TracingAfter, c.vhost.nextTracingWarning.Load()))
		}
		t.firstHeld, t.unchecked = 0, false
	}
}
