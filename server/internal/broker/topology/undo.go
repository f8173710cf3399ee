package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Undone tells what an undo does.
type Undone struct {
	*past.Loss
	*past.Lost
	Declares bool // the queue is declared again
	// Bound is how many bindings are made again, Unbound how many cannot be: their exchange is gone.
	// Withheld is how many are not, because another user's exchange has that name now, or the caller may not make them.
	Bound, Unbound, Withheld int
	// Removed is the messages that a seek has restored and that leave again.
	Removed past.Leaving
	// Forecast counts the messages that stay in the queue, and the others.
	Forecast *past.Forecast
	// Expires is the x-expires of a queue that is declared again, in ms, or 0.
	Expires int64
	// NoDryRun is set if the undo chose the latest loss without a dry run to keep to.
	NoDryRun bool
	// WithFinished is set if the finished messages are restored too.
	WithFinished bool
	// Later is set if a series has gone on after the plan of a policy's undo. That part stays lost.
	Later bool
	// Misses counts the messages that a deleted queue has missed since.
	Misses past.Misses
	// Cold counts the messages that return to the cold part of a stream. Missing includes its missing ones.
	Cold tiering.Returned

	renewal      queue.Renewal
	limit        *tiering.LimitUndo // for the kind past.Limit
	lacksNothing bool               // the stream has all that its limit had removed
	// former has the queue's rules without a policy that is still in effect, for the dry run of that policy's undo. Otherwise it is nil.
	former *queue.Rules
}

// Undo reverses a loss of messages. With dryRun it only reports what it would do. Errors
// are *refusal.Error unless the log fails.
func (c *Caller) Undo(query past.Query, dryRun bool) (Undone, error) {
	return c.undo(query, dryRun, false)
}

// ForceUndo is like Undo, but finds the queue and the exchanges by name, even if another user declared them.
func (c *Caller) ForceUndo(query past.Query, dryRun bool) (Undone, error) {
	return c.undo(query, dryRun, true)
}

func (c *Caller) undo(query past.Query, dryRun, force bool) (u Undone, err error) {
	if query.Queue != "" {
		if err := c.mayRestoreTo(query.Queue); err != nil {
			return u, err
		}
	}
	release, err := c.keepHistory()
	if err != nil {
		return u, err
	}
	defer release()
	if err := c.Host.of.cfg.AwaitJournal(); err != nil { // for the last removals
		return u, err
	}
	if err = c.findLimit(query, &u); err == nil && u.Loss == nil {
		u.Loss, err = c.findLoss(query)
	}
	if err != nil {
		return u, err
	}
	return c.undoAsShown(u, query, dryRun, force)
}

// undoAsShown undoes u.Loss, unless the query's dry run has shown another.
func (c *Caller) undoAsShown(u Undone, query past.Query, dryRun, force bool) (_ Undone, err error) {
	u.WithFinished = query.Finished
	if query.UpTo != 0 && !u.Narrow(segment.Range{From: 1, To: query.UpTo}) {
		return u, refusal.Errorf(refusal.Precondition, "%s began after record %d", u.Loss, query.UpTo)
	}
	if !dryRun {
		shown, ok := c.lastDryRun(state.Undo, u.Queue.Name)
		u.NoDryRun = query.Record == 0 && (!ok || query != shown.query)
		if err := c.keepToShownLoss(query, u.Loss); err != nil {
			return u, err
		}
	}
	if err = c.reverse(&u, dryRun, force); err == nil {
		c.noteUndo(query, u.Loss, dryRun)
	}
	return u, err
}

// reverse undoes u.Loss, and fills in the rest of u.
func (c *Caller) reverse(u *Undone, dryRun, force bool) (err error) {
	h := c.Host
	if u.Kind == past.Limit {
		return c.undoLimit(u, dryRun)
	}
	if u.Lost, err = h.history().Lost(u.Loss); err != nil {
		return err
	}
	q := u.Into
	if err := c.mayUndo(u, q); err != nil {
		return err
	}
	resume, err := h.chooseMessages(u, dryRun)
	defer resume()
	if err != nil {
		return err
	}
	for other := range u.Letters {
		if err := c.MayUse(access.Read, access.Queue(other.Name)); err != nil && c.Ordinary {
			return refusal.Errorf(refusal.Forbidden, "%s cannot be undone: its messages have copies in a queue that you may not read", u.Loss)
		} else if err != nil {
			return err
		}
	}
	if u.Kind == past.Seek {
		return c.undoSeek(u, dryRun)
	}
	if !force {
		if err := c.checkHeir(u); err != nil {
			return err
		}
		c.withholdBindings(u)
	}
	outage := past.Outage{Record: u.Records.From, Bindings: u.Bindings, Exchanges: u.Exchanges, Queue: &u.Queue}
	if u.Misses, err = outage.Misses(h.history(), c.Permits); err != nil {
		return err
	}
	if q == nil && u.Queue.Stream {
		local := u.Count
		returned, err := h.streamAgain(u.Loss, u.Lost, nil)
		if err == nil && u.Count != local {
			err = h.fitUndo(u)
		}
		if err != nil {
			return err
		}
		u.addCold(returned)
	}
	if u.Declares = q == nil; !u.Declares {
		end, err := h.announce(q)
		defer end()
		if err != nil {
			return err
		}
	}
	h.Topology.Lock()
	changes := c.bindQueueAgainLocked(u)
	if err = h.checkUndoFitsLocked(u, changes); err == nil && !dryRun {
		err = c.undoLocked(u, q, changes)
	}
	h.Topology.Unlock()
	resume()
	if err != nil || dryRun {
		return err
	}
	h.refill(u)
	return h.settleRestore()
}

// mayUndo refuses an undo. It withholds the bindings that an ordinary user may not make. q is the queue that has the name now, nil if none has.
func (c *Caller) mayUndo(u *Undone, q *queue.Queue) error {
	if c.Ordinary {
		u.Withheld += c.dropForbidden(&u.Bindings, &u.Exchanges)
	}
	err := c.mayRestoreTo(u.Queue.Name)
	for i := range u.Bindings {
		err = cmp.Or(err, c.mayBind(&u.Bindings[i]))
	}
	for _, x := range u.Exchanges {
		err = cmp.Or(err, c.MayUse(access.Configure, access.Exchange(x.Name)))
	}
	switch {
	case err != nil:
		return err
	case q == nil && u.Kind == past.Deletion:
		return cmp.Or(c.MayUse(access.Configure, access.Queue(u.Queue.Name)), c.checkQueueLimits(u.Queue.Name, 1))
	case u.Kind != past.Deletion && !u.Continues:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone: the queue was deleted afterwards; undo the deletion first", u.Loss)
	case q.Stream:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone: a stream now has that name, and its offsets must not change; "+
			"delete it, then undo record %d", u.Loss, u.Records.From)
	case u.Kind == past.Seek:
		return c.MayUse(access.Read, access.Queue(q.Name))
	}
	return nil
}

// checkHeir refuses to give a deleted queue's messages to another user's queue of that name.
func (c *Caller) checkHeir(u *Undone) error {
	q := u.Into
	if q == nil || u.Continues {
		return nil
	}
	var holder string
	switch now := state.Declarer(&q.Declaration); {
	case q.Exclusive:
		holder = "an exclusive queue"
	case !c.succeeds(now, state.Declarer(&u.Queue)):
		holder = fmt.Sprintf("a queue of another user, '%s',", now.Name)
	default:
		return nil
	}
	return refusal.Errorf(refusal.Precondition, "%s cannot be undone: %s now has that name; "+
		"delete it, then undo record %d, or use --force to restore the messages into it", u.Loss, holder, u.Records.From)
}

// withholdBindings leaves out the bindings that would give the queue messages of another user's exchange.
func (c *Caller) withholdBindings(u *Undone) {
	users, owner := c.Host.of.Access(), state.Declarer(&u.Queue)
	_, isUser := users.UserOf(owner)
	all := len(u.Bindings)
	u.Bindings = slices.DeleteFunc(u.Bindings, func(b router.Binding) bool {
		declarer, replaced := u.Replaced[b.Source]
		_, exists := c.Host.ExchangeNamed(b.Source)
		if !replaced || !exists {
			return false
		}
		return !c.succeeds(declarer, owner) ||
			isUser && users.Check(access.Subject{User: owner.Name, VHost: c.Host.Name}, access.Read, access.Exchange(b.Source)) != nil
	})
	u.Withheld += all - len(u.Bindings)
}

// bindQueueAgainLocked returns the changes that bring back the bindings of a deleted queue, and counts them.
func (c *Caller) bindQueueAgainLocked(u *Undone) (changes []*state.Change) {
	changes, u.Unbound = c.bindAgainLocked([]string{u.Queue.Name}, u.Exchanges, u.Bindings)
	for _, change := range changes {
		if change.Undone = change.Op == schema.DeclareExchange; change.Op == schema.Bind {
			u.Bound++
		}
	}
	return changes
}

// bindAgainLocked returns the changes that make the missing exchanges and bindings, and counts the bindings that cannot be made. It tries
// them on a router that has only the given queues: an end may not be there yet, and an exchange may be of another type by now.
func (c *Caller) bindAgainLocked(queues []string, exchanges []router.Exchange, bindings []router.Binding) (changes []*state.Change, unbound int) {
	h, trial := c.Host, state.NewTrialRouter()
	for _, name := range queues {
		_ = trial.AddQueue(name, nil)
	}
	for _, x := range exchanges {
		if _, ok := h.Topology.Router.Exchange(x.Name); !ok {
			x = h.WithPolicies(x)
			_, _ = trial.Declare(x)
			changes = append(append(changes, &state.Change{Op: schema.DeclareExchange, Exchange: x, By: c.author()}), state.HoldingChanges(&x)...)
		}
	}
	for _, b := range bindings {
		for _, name := range []string{b.Source, b.Destination} {
			if x, ok := h.Topology.Router.Exchange(name); ok {
				_, _ = trial.Declare(x)
			}
		}
		if _, err := trial.CheckBind(b); err != nil {
			unbound++
		} else if !h.Topology.Router.HasBinding(b) {
			changes = append(changes, &state.Change{Op: schema.Bind, Binding: b, By: c.author()})
		}
	}
	return changes, unbound
}

// checkUndoFitsLocked checks the memory for both batches of an undo, so that a refusal leaves no empty queue behind.
func (h *Host) checkUndoFitsLocked(u *Undone, changes []*state.Change) error {
	all := slices.Clone(changes)
	if u.Declares {
		all = append(all, &state.Change{Op: schema.DeclareQueue, Queue: u.Queue}, &state.Change{Op: schema.NoteStream, Stream: &u.Stream})
	}
	return h.CheckGrowth(all...)
}

// undoLocked makes the restore, in one batch with other changes. A queue that is missing is declared before: its id is the number of
// that record. After a crash in between it is there and empty, and the undo can be repeated.
func (c *Caller) undoLocked(u *Undone, q *queue.Queue, changes []*state.Change) error {
	h := c.Host
	if now, _ := h.Topology.Router.Queue(u.Queue.Name); now != q {
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has just been declared or deleted; try again", u.Queue.Name, h.Name)
	}
	if q != nil && !h.fits(q, &u.Messages, nil) { // publishers have taken the room since fitUndo
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has just filled up; try again", u.Queue.Name, h.Name)
	}
	if q == nil {
		declaration := u.Queue
		declaration.ID = 0
		if _, err := h.commit(&state.Change{Op: schema.DeclareQueue, Queue: declaration, By: c.author()}); err != nil {
			return err
		}
		if q, _ = h.Topology.Router.Queue(u.Queue.Name); q.Stream {
			changes = append(changes, &state.Change{Op: schema.NoteStream, Queue: q.Declaration, Stream: &u.Stream})
		}
	}
	restore, err := c.restoreLocked(q, &state.Restore{
		Cause: state.Undo, Undoes: u.Records, Predecessors: u.Predecessors, Messages: &u.Messages, Leaving: u.Letters,
		// Dropped dead letters are only a part of the series that their records belong to.
		Incomplete: u.Forecast.Replaced+u.Forecast.NoRoom+u.Forecast.Stale > 0 || u.Finished > 0 && !u.WithFinished || u.Kind == past.DroppedLetters,
		Renewal:    u.renewal,
	})
	if err == nil {
		_, err = h.commit(append(changes, restore)...)
	}
	if remedy, ok := remedies[u.Kind]; ok && err == nil {
		h.Dropped.Undone(q.Name, remedy, u.Count)
	}
	return err
}

// remedies has the kinds of losses whose undo may bring dropped dead letters back.
var remedies = map[past.Kind]state.Remedy{
	past.DroppedLetters: state.UndoLetters, past.Rejection: state.UndoLetters, past.Expiry: state.UndoLetters, past.Overflow: state.UndoLetters,
	past.Deletion: state.UndoDeletion,
}
