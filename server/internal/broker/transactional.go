package broker

import (
	"cmp"
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The routing keys of decisions.
const (
	keyCommit   = "commit"
	keyRollback = "rollback"
)

// transactional stages a connection's transactional messages and their decisions, for every protocol. These steps join the connection's
// batch in order with its other publishes, and share their confirms and syncs. check_backs.go asks producers that do not decide. The
// connection's reader owns it.
type transactional struct {
	conn       *Connection
	unmarker   message.Unmarker
	checkQueue string // the last one, so that its name is not allocated again
	unchecked  bool   // a held message in the batch has no check queue
	firstHeld  int64  // the time of the first held message in the batch, in ms; 0 if there is none
	steps      []numberedStep
	deciding   int        // how many of the batch's messages belong to decisions
	heldStore  *heldStore // created on first use
}

func (c *Connection) useTransactional() *transactional {
	if c.transactional == nil {
		c.transactional = &transactional{conn: c}
	}
	return c.transactional
}

// publishTransactional is [Session.Publish] for a message with a transaction's id. nested says that it is part of another transaction.
//
// Holding a message needs the permission to decide it. Otherwise a user could open transactions that only an operator can end.
func (s *Session) publishTransactional(p *message.Message, nested bool) (routed bool, err error) {
	c := s.connection
	if err := c.MayUse(access.Write, access.Exchange(router.TransactionExchange)); err != nil {
		return false, err
	}
	headers, err := p.Transaction()
	if err != nil {
		return false, err
	}
	if nested { // a rollback could not take back a decision, and a database must not commit before the message is confirmed
		return false, refusal.Errorf(refusal.Precondition,
			"a message with the header '%s' cannot be part of another transaction; publish it with a confirm instead", message.HeaderTransactionID)
	}
	t := c.useTransactional()
	id := MessageID(c.user.Identity(), string(headers.ID))
	if p.Decides() {
		return true, s.publishDecision(id, p)
	}
	checkQueue, err := t.checkQueueOf(headers.Check)
	if err != nil {
		return false, err
	}
	published := p.Header
	if err = t.unmarker.Unmark(p); err == nil {
		routed, err = s.PublishHeld(id, checkQueue, p)
	}
	if p.Header = published; err == nil { // a returned message has all its headers
		t.unchecked = t.unchecked || checkQueue == ""
		t.firstHeld = cmp.Or(t.firstHeld, p.Time)
	}
	return routed, err
}

// checkQueueOf returns the queue for check-backs, if the user may write to it. In a host that expects no transactions the queue must
// exist: its declaration shows that the application means these headers as the broker does.
func (t *transactional) checkQueueOf(name []byte) (string, error) {
	if name == nil {
		return "", nil
	}
	if t.checkQueue != string(name) {
		t.checkQueue = router.CleanName(string(name))
	}
	if err := t.conn.MayUse(access.Write, access.Queue(t.checkQueue)); err != nil {
		return "", err
	}
	if vh := t.conn.vhost; !vh.ExpectsTransactions() && vh.QueueNamed(t.checkQueue) == nil {
		return "", refusal.Errorf(refusal.Precondition, "the header '%s' names no queue of vhost '%s'; declare queue '%s' to send transactional messages",
			message.HeaderTransactionCheck, vh.Name, t.checkQueue)
	}
	return t.checkQueue, nil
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
func (b *Broker) notADecision() error {
	if b.cfg.IgnoreTransactionHeaders {
		return refusal.Errorf(refusal.Precondition, "transactional messages are disabled by --ignore-transaction-headers")
	}
	return refusal.InvalidMessage.Errorf("invalid message: exchange '%s' takes only AMQP messages with the header '%s'",
		router.TransactionExchange, message.HeaderTransactionID)
}

// heldUnder holds a transactional message.
type heldUnder struct {
	id         BranchID
	checkQueue string
}

// PublishHeld is [Session.Publish] for a message that stays invisible until its branch is committed. Further messages with the ID of an
// open branch join it. If one of its queues is full, no queue will get the message, and [Sink.Refuse] is called.
func (s *Session) PublishHeld(id BranchID, checkQueue string, p *message.Message) (routed bool, err error) {
	return s.publish(p, heldUnder{id, checkQueue})
}

func (u heldUnder) hold(s *Session, p *message.Message, r *state.Route, _ [][]byte) error {
	c := s.connection
	if err := c.vhost.holdBranches(); err != nil {
		return err
	}
	err := c.batch.Hold(c.host, u.id, u.checkQueue, p, r)
	if err == nil {
		c.useTransactional().numberStep(s)
		return nil
	}
	full, ok := errors.AsType[QueueFull](err)
	if !ok {
		return err
	}
	s.Confirms.number()
	if s.Confirms.isEnabled() {
		s.Confirms.refuse(string(full))
	}
	return nil
}

// StageDecision stages the owner's decision of a transactional message. Its confirm says that the outcome is safe, even if it repeats an
// earlier decision. If another connection changes the branch before the flush, [Sink.Refuse] may be called instead. Errors are those of
// [VHost.Decide].
func (s *Session) StageDecision(id BranchID, commit bool) error {
	c, t := s.connection, s.connection.useTransactional()
	if t.heldStore == nil {
		t.heldStore = c.vhost.newHeldStore()
	}
	before := c.batch.Messages()
	if err := t.heldStore.stage(&c.batch, &state.Decision{ID: id, Commit: commit, Now: c.vhost.broker.Now()}); err != nil {
		return err
	}
	c.settlements.freeKeys()
	t.deciding += c.batch.Messages() - before
	t.numberStep(s)
	return nil
}

// numberedStep is a step of the connection's batch that will be confirmed.
type numberedStep struct {
	session *Session
	seq     uint64
	step    int
}

// numberStep has the batch's last step confirmed when its records are safe.
func (t *transactional) numberStep(s *Session) {
	s.Confirms.number()
	if s.Confirms.isEnabled() {
		s.Confirms.awaitSync(t.conn.batch.Messages())
		t.steps = append(t.steps, numberedStep{s, s.Confirms.Numbered(), t.conn.batch.BranchSteps() - 1})
	}
}

// onlyDecisions reports whether all messages in the batch belong to decisions.
func (t *transactional) onlyDecisions() bool {
	return t.deciding > 0 && t.deciding == t.conn.batch.Messages()
}

// committed runs once the log has the batch. It schedules check-backs, and refuses the steps that lost a race for their branch.
func (t *transactional) committed() {
	if vh := t.conn.vhost; t.firstHeld != 0 {
		vh.checkBackAt(t.firstHeld + vh.broker.checks.interval(0))
		if t.unchecked && vh.Branches.SuspectsTracing() {
			vh.checkBackAt(max(t.firstHeld+state.TracingAfter, vh.nextTracingWarning.Load()))
		}
		t.firstHeld, t.unchecked = 0, false
	}
	for _, n := range t.steps {
		if t.conn.batch.Lost(n.step) {
			n.session.Confirms.refuseLate(n.seq)
		}
	}
}

func (t *transactional) resetSteps() {
	clear(t.steps)
	t.steps, t.deciding = t.steps[:0], 0
}
