package topology

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
)

// Whoever may do an action may undo it, as far as they may read its queues. A purge, a discard or a rejection needs no more than that, and
// an undo only gives a queue back its own messages. An administrator may also undo in a queue that they may only write. Other users learn
// nothing from an undo about the queues that they may not read.

// ErrNoSuchLoss is the one answer to an ordinary user whose record is no loss, or is a loss that this user may not undo.
var ErrNoSuchLoss = refusal.Errorf(refusal.Precondition, "the history has no such loss that you may undo; "+
	"an undo needs the permissions of its action, and permission to read its queues")

// mayRestoreTo refuses a user who may not give a queue back its messages.
func (c *Caller) mayRestoreTo(queue string) error {
	if !c.Ordinary && c.MayUse(access.Write, access.Queue(queue)) == nil {
		return nil
	}
	return c.MayUse(access.Read, access.Queue(queue))
}

// mayReverse refuses an ordinary user who could not have caused a loss, or could not have read its messages at that time.
func (c *Caller) mayReverse(l *past.Loss) error {
	q := access.Queue(l.Queue.Name)
	switch {
	case !c.Ordinary:
		return nil
	case c.mayRestoreTo(q.Name) != nil, l.Time < c.Permits.Grants().FirstLogin:
		return ErrNoSuchLoss
	case l.Kind == past.Move, l.Kind == past.Discard: // whoever takes over a dead-letter queue can correct a predecessor's triage
		return nil
	case l.Time < c.Permits.Grants().Since(q):
		return ErrNoSuchLoss
	case l.Kind == past.Seek:
		return refusal.Errorf(refusal.Precondition, "%s can be undone only by an administrator", l)
	case l.Kind == past.Deletion:
		return c.MayUse(access.Configure, q)
	}
	return nil
}

// findLoss finds a loss that the caller may undo.
func (c *Caller) findLoss(query past.Query) (*past.Loss, error) {
	l, err := c.Host.history().Loss(query)
	if l != nil {
		return l, cmp.Or(c.mayReverse(l), err)
	}
	if isRefusal(err) && c.Ordinary { // its text may say what the record is
		return nil, ErrNoSuchLoss
	}
	return nil, err
}

// keepHistory keeps the log's history until release is called. An ordinary user first waits for the virtual host's turn.
func (c *Caller) keepHistory() (release func(), err error) {
	endTurn := func() {}
	if c.Ordinary {
		if endTurn, err = c.Host.awaitTurn(); err != nil {
			return nil, err
		}
	}
	letGo := c.Host.of.cfg.KeepHistory()
	return func() { letGo(); endTurn() }, nil
}

// dropForbidden removes the bindings and exchanges that the caller may not make, and returns the number of those bindings.
func (c *Caller) dropForbidden(bindings *[]router.Binding, exchanges *[]router.Exchange) int {
	all := len(*bindings)
	*bindings = slices.DeleteFunc(*bindings, func(b router.Binding) bool { return c.mayBind(&b) != nil })
	*exchanges = slices.DeleteFunc(*exchanges, func(x router.Exchange) bool { return c.MayUse(access.Configure, access.Exchange(x.Name)) != nil })
	return all - len(*bindings)
}
