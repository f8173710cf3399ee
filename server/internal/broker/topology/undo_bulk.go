package topology

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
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

// bulkUndo reverses a [past.BulkLoss] in one group. It takes many batches, and skips what is back already, so it can be repeated after a
// failure. The log's history must be kept meanwhile.
type bulkUndo struct {
	*Caller
	api.UndoneBulk
	force bool

	// The definitions to declare, unless they exist.
	queues    []*state.Change
	exchanges []router.Exchange
	bindings  []router.Binding
	ends      []string // the existing queues among the bindings' destinations

	backlogs, retained []*past.Lost
	delays             []string                    // the exchanges in which messages waited
	unchecked          error                       // the first failure to ask the target of cold streams
	cold               map[string]tiering.Returned // by stream
}

func newBulkUndo(c *Caller, l *past.BulkLoss, dryRun, force bool) *bulkUndo {
	return &bulkUndo{
		Caller: c, force: force, cold: make(map[string]tiering.Returned),
		UndoneBulk: api.UndoneBulk{Loss: lossOf(l), DryRun: dryRun, VHost: c.Host.Name},
	}
}

func lossOf(l *past.BulkLoss) api.Loss {
	return api.Loss{Kind: string(l.Kind), Record: uint64(l.Records.To), Time: state.SeekTime(time.UnixMilli(l.Time))}
}

// ColdLosses returns what an undo reports about the cold messages that do not return.
func ColdLosses(r tiering.Returned) api.ColdLosses {
	losses := api.ColdLosses{ColdMissing: r.Missing}
	if r.Unchecked != nil {
		losses.ColdUnchecked = r.Unchecked.Error()
	}
	return losses
}

// BulkLossAt returns the deletion of MQTT sessions, retained messages or a plan's objects that a record stands for, or nil.
func (c *Caller) BulkLossAt(record segment.LSN) (*past.BulkLoss, error) {
	if l, err := past.BulkLossAt(c.Host.history(), record); l != nil || err != nil {
		return l, err
	}
	return past.PlanLossAt(c.Host.history(), record)
}

// UndoBulk brings back what a loss of [Caller.BulkLossAt] has deleted. It leaves out the queues that an ordinary user may not restore.
// Errors are *refusal.Error unless the log fails.
func (c *Caller) UndoBulk(l *past.BulkLoss, dryRun, force bool) (*api.UndoneBulk, error) {
	u := newBulkUndo(c, l, dryRun, force)
	if err := u.findRoutes(l); err != nil {
		return nil, err
	}
	release, err := c.keepHistory()
	if err != nil {
		return nil, err
	}
	defer release()
	if err := u.find(l); err != nil {
		return nil, err
	}
	if c.Ordinary && len(u.backlogs)+len(u.retained)+len(u.exchanges)+len(u.bindings) == 0 {
		return nil, ErrNoSuchLoss
	}
	if err := u.mayRevive(l); err != nil {
		return nil, err
	}
	for _, found := range u.backlogs {
		one := Undone{Loss: found.Of(), Lost: found}
		if err := c.mayUndo(&one, found.Into); err != nil && !found.Continues {
			return nil, err
		}
		if !force {
			c.withholdBindings(&one)
		}
		u.BindingsWithheld += one.Withheld
		declaration := one.Queue
		declaration.ID = 0
		u.queues = append(u.queues, &state.Change{Op: schema.DeclareQueue, Queue: declaration})
		u.exchanges, u.bindings = append(u.exchanges, one.Exchanges...), append(u.bindings, one.Bindings...)
	}
	return &u.UndoneBulk, u.apply()
}

// mayRevive refuses a user who may not store the retained messages again.
func (u *bulkUndo) mayRevive(l *past.BulkLoss) error {
	if len(u.retained) == 0 {
		return nil
	}
	name := u.Host.Control().TopicExchange()
	exchange := access.Exchange(name)
	if u.Ordinary && (u.MayUse(access.Read, exchange) != nil || l.Time < u.Permits.Grants().Since(exchange)) {
		return ErrNoSuchLoss
	}
	if err := u.MayUse(access.Write, exchange); err != nil || !u.Permits.RestrictsTopics(name) {
		return err
	}
	return refusal.Errorf(refusal.Forbidden, "restoring retained messages needs a user without topic permissions for exchange '%s'", name)
}

// findRoutes adds the exchanges and bindings that a plan has deleted.
func (u *bulkUndo) findRoutes(l *past.BulkLoss) error {
	for _, d := range l.Deletions {
		if d.Op == schema.DeleteQueue {
			continue
		}
		var routes UndoneRoutes
		ends, err := u.Caller.findRoutes(&routes, d.Name, d.LSN, u.force)
		if err != nil {
			return err
		}
		u.exchanges, u.bindings = append(u.exchanges, routes.Exchanges...), append(u.bindings, routes.Bindings...)
		u.BindingsWithheld += routes.Withheld
		u.ends = slices.AppendSeq(u.ends, maps.Keys(ends))
	}
	return nil
}

// find finds and counts the messages.
func (u *bulkUndo) find(l *past.BulkLoss) error {
	history := u.Host.history()
	if err := u.Host.of.cfg.AwaitJournal(); err != nil {
		return err
	}
	parts, err := l.Parts(history)
	if err != nil {
		return err
	}
	all, err := past.LostTogether(history, parts)
	for _, found := range all {
		if part := found.Of(); part.Kind == past.Deletion && u.mayReverse(part) != nil {
			u.QueuesWithheld++
			continue
		}
		u.Missing += found.Missing
		switch part := found.Of(); {
		case part.Kind == past.Deletion:
			err = cmp.Or(err, u.addBacklog(found))
		case len(part.Exchanges) > 0:
			u.delays, u.Delayed = append(u.delays, part.Exchanges[0].Name), u.Delayed+found.Count
		default:
			u.retained, u.Repeats = append(u.retained, found), u.Repeats+found.Repeats
		}
	}
	return err
}

// addBacklog adds the messages of a deleted queue, unless the queue that has its name now must not get them.
func (u *bulkUndo) addBacklog(found *past.Lost) (err error) {
	h, l, q := u.Host, found.Of(), found.Into
	switch u.Repeats += found.Repeats; {
	case q != nil && found.Continues:
		found.Messages = state.Messages{}
	case q != nil && (q.Stream || l.Queue.Stream || h.admits(q, &found.Messages) != nil || !u.force && u.checkHeir(&Undone{Loss: l, Lost: found}) != nil):
		u.QueuesWithheld++
		return nil
	case l.Queue.Stream:
		var cold tiering.Returned
		u.Missing -= found.Missing // the target may have some
		cold, err = h.streamAgain(l, found, u.unchecked)
		if _, refused := errors.AsType[*refusal.Error](err); refused { // the other queues must not depend on it
			found.Missing, found.Messages = found.Missing+found.Count, state.Messages{}
			cold, err = h.streamAgain(l, found, u.unchecked)
		}
		u.Messages, u.Bytes, u.Missing = u.Messages+cold.Messages, u.Bytes+cold.Bytes, u.Missing+found.Missing+cold.Missing
		u.ColdLosses.Add(ColdLosses(cold))
		u.unchecked, u.cold[l.Queue.Name] = cmp.Or(u.unchecked, cold.Unchecked), cold
	}
	u.backlogs, u.Messages, u.Bytes = append(u.backlogs, found), u.Messages+found.Count, u.Bytes+found.Bytes
	return err
}

// apply makes the changes, or in a dry run only counts them. Streams get their messages before their bindings, so that no new message
// takes an old offset. Queues get theirs afterwards, so that an expired message finds its dead-letter queue.
func (u *bulkUndo) apply() error {
	h := u.Host
	names := u.ends
	var declarations []*state.Change
	h.Topology.Lock()
	for _, c := range u.queues {
		if _, exists := h.Topology.Router.Queue(c.Queue.Name); !exists {
			c.By, declarations = u.author(), append(declarations, c)
		}
		names = append(names, c.Queue.Name)
	}
	u.Queues = len(declarations)
	err := u.commitLocked(declarations)
	h.Topology.Unlock()
	for _, step := range []func() error{
		func() error { return u.restore(true) }, func() error { return u.bind(names) }, func() error { return u.restore(false) }, u.revive,
	} {
		if err == nil {
			err = step()
		}
	}
	if err != nil || u.DryRun {
		return err
	}
	for name, cold := range u.cold {
		missing, bytes := h.of.cfg.Tier().Refill(h.Host, h.QueueNamed(name), cold)
		u.Messages, u.Bytes, u.Missing, u.ColdMissing = u.Messages-missing, u.Bytes-bytes, u.Missing+missing, u.ColdMissing+missing
	}
	return h.settleRestore()
}

func (u *bulkUndo) commitLocked(changes []*state.Change) (err error) {
	if !u.DryRun {
		_, err = u.Host.commitMany(changes)
	}
	return err
}

func (u *bulkUndo) bind(queues []string) error {
	h := u.Host
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if !u.DryRun { // a client may have deleted one since
		queues = slices.DeleteFunc(queues, func(name string) bool { _, exists := h.Topology.Router.Queue(name); return !exists })
	}
	slices.SortFunc(u.exchanges, func(a, b router.Exchange) int { return cmp.Compare(a.Name, b.Name) })
	exchanges := slices.CompactFunc(u.exchanges, func(a, b router.Exchange) bool { return a.Name == b.Name })
	changes, unbound := u.bindAgainLocked(queues, exchanges, past.DistinctBindings(u.bindings))
	u.BindingsLeftOut = unbound
	for _, c := range changes {
		if c.Undone = c.Op == schema.DeclareExchange; c.Undone {
			u.Exchanges++
		} else if c.Op == schema.Bind {
			u.Bindings++
		}
	}
	return u.commitLocked(changes)
}

// restore restores the messages of the streams, or of the other queues. A batch has whole queues, and ends at about a million messages.
func (u *bulkUndo) restore(streams bool) error {
	const messagesAtOnce = 1 << 20
	var batch []*past.Lost
	messages := 0
	for _, found := range u.backlogs {
		if u.DryRun || found.Of().Queue.Stream != streams || found.Continues {
			continue
		}
		if batch, messages = append(batch, found), messages+found.Records; len(batch) == changesAtOnce/2 || messages >= messagesAtOnce {
			if err := u.restoreBatch(batch); err != nil {
				return err
			}
			batch, messages = nil, 0
		}
	}
	return u.restoreBatch(batch)
}

func (u *bulkUndo) restoreBatch(batch []*past.Lost) error {
	if len(batch) == 0 {
		return nil
	}
	h, queues := u.Host, make([]*queue.Queue, len(batch))
	changed := func(name string) error {
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has just been declared or deleted; try again", name, h.Name)
	}
	for i, found := range batch {
		if queues[i] = h.QueueNamed(found.Of().Queue.Name); queues[i] == nil || found.Into != nil && found.Into != queues[i] {
			return changed(found.Of().Queue.Name)
		}
	}
	end, err := h.announce(queues...)
	defer end()
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var changes []*state.Change
	for i, found := range batch {
		q, l := queues[i], found.Of()
		if now, _ := h.Topology.Router.Queue(q.Name); now != q || q.Stream != l.Queue.Stream || q.Exclusive {
			return changed(q.Name)
		}
		if err = cmp.Or(err, h.prepareRestore(q, &found.Messages)); q.Stream {
			changes = append(changes, &state.Change{Op: schema.NoteStream, Queue: q.Declaration, Stream: &l.Stream})
		}
		restore := &state.Restore{Cause: state.Undo, Undoes: l.Records, Predecessors: found.Predecessors, Messages: &found.Messages}
		changes = append(changes, &state.Change{Op: schema.RestoreQueue, Queue: q.Declaration, Restore: restore, By: u.author()})
	}
	if err == nil {
		_, err = h.commit(changes...)
	}
	return err
}

// revive stores the retained messages again.
func (u *bulkUndo) revive() (err error) {
	h, reviver, all := u.Host, state.Reviver{Host: u.Host.Host}, 0
	if len(u.retained) > 0 && !u.DryRun {
		reviver.Log, err = h.of.cfg.Term, h.HoldClientState()
	}
	view := h.of.cfg.Log().NewView()
	for _, found := range u.retained {
		all += found.Count
		for m := range found.All {
			if err == nil {
				err = view.Read(m.LSN, reviver.Add)
				view.Release() // the records may be spread over all files of the log
			}
			if err == nil && reviver.IsFull() {
				err = reviver.Flush()
			}
		}
	}
	if err == nil {
		err = reviver.Flush()
	}
	u.Retained, u.RetainedLeftOut = reviver.Count, all-reviver.Count
	return err
}
