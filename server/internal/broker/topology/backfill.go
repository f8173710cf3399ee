package topology

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The arguments by which a new binding brings older messages along.
const (
	argBackfill = "x-backfill-from" // of a queue, or of one binding
	argRescue   = "x-rescue"        // of a binding
)

// backfillFrom is the start that x-backfill-from names, at a time in ms. Errors are *refusal.Error.
func (h *Host) backfillFrom(q *queue.Declaration, value any, now int64) (from past.Start, err error) {
	what := fmt.Sprintf("%s for queue '%s' in vhost '%s'", argBackfill, q.Name, h.Name)
	asked, ok := policy.ParseLogPlace(value)
	if !ok {
		return from, refusal.Errorf(refusal.Precondition, "%s: expected %s", what, policy.LogPlaces)
	}
	if q.Stream {
		return from, h.noOlderMessages(q)
	}
	switch asked.Kind {
	case policy.FromTime:
		from.Time = asked.Time.UnixMilli()
	case policy.FromAge:
		from.Time = now - asked.Age.Milliseconds()
	}
	from.Record, err = past.Begin(h.of.cfg.Log(), h.History().Floor, h.Positions(), asked, time.UnixMilli(now), 1, what)
	return from, err
}

func (h *Host) noOlderMessages(stream *queue.Declaration) error {
	return refusal.Errorf(refusal.Precondition, "stream '%s' in vhost '%s' cannot accept older messages, because its offsets must not change; "+
		"use a classic or quorum queue", stream.Name, h.Name)
}

// reachesBack reports whether a binding to a queue may ask for older messages.
func reachesBack(b *router.Binding, q *queue.Queue) bool {
	return b.Arguments[argBackfill] != nil || b.Arguments[argRescue] != nil || q.Arguments[argBackfill] != nil
}

// olderMessages tells which older messages a new binding asks for; the cause is empty for none. The queue's own argument counts for
// as long as the history has the queue's declaration, and an age counts from that. A queue that an undo brought back goes by the oldest
// declaration of its predecessors that the history has.
func (h *Host) olderMessages(b *router.Binding, q *queue.Queue) (cause state.Cause, from past.Start, err error) {
	log := h.of.cfg.Log()
	complete, _ := past.Complete(log, h.History().Floor)
	rescue, isFlag := b.Arguments[argRescue].(bool)
	switch own := b.Arguments[argBackfill]; {
	case b.Arguments[argRescue] != nil && !isFlag:
		return "", from, refusal.Errorf(refusal.Precondition, "%s for queue '%s' in vhost '%s': expected true or false", argRescue, q.Name, h.Name)
	case rescue && own != nil:
		return "", from, refusal.Errorf(refusal.Precondition, "%s and %s cannot be used together", argRescue, argBackfill)
	case rescue && q.Stream:
		return "", from, h.noOlderMessages(&q.Declaration)
	case rescue:
		return state.Rescue, past.Start{Record: complete}, nil
	case own != nil:
		from, err = h.backfillFrom(&q.Declaration, own, h.of.cfg.Now())
	case q.Arguments[argBackfill] != nil && segment.LSN(q.ID) >= complete:
		id := q.ID
		for _, earlier := range q.Restores().Predecessors() {
			if segment.LSN(earlier) >= complete {
				id = min(id, earlier)
			}
		}
		view := log.NewView()
		defer view.Release()
		err = view.Read(segment.LSN(id), func(declared segment.Record) (err error) {
			from, err = h.backfillFrom(&q.Declaration, q.Arguments[argBackfill], declared.Time())
			return err
		})
	default:
		return "", from, nil
	}
	return state.Backfill, from, err
}

// bindWithPast makes a new binding together with the restore that it asks for. If it asks for none it is left to the caller.
func (c *Caller) bindWithPast(b *router.Binding, q *queue.Queue, source *router.Exchange) error {
	h := c.Host
	endTurn, err := h.awaitTurn()
	if err != nil {
		return err
	}
	defer endTurn()
	if err := h.IndexMemory.Await(); err != nil { // before KeepHistory, which holds up checkpoints
		return err
	}
	meter := past.Meter{Account: h.Memory.Clients}
	defer meter.Release()
	defer h.of.cfg.KeepHistory()()
	cause, from, err := h.olderMessages(b, q)
	if err != nil || cause == "" {
		return err
	}
	if !past.Repeatable(source) {
		return refusal.Errorf(refusal.Precondition, "cannot determine which messages exchange '%s' of type %s would have routed to queue '%s'; "+
			"a %s needs a direct, fanout, topic, headers or x-selector exchange", source.Name, source.Type, q.Name, cause)
	}
	missed, err := h.meteredHistory(&meter).Missed(q, *b, from, cause, c.Permits)
	if err != nil {
		return tooMuch(cause, q, err)
	}
	// Publishers wait for the last part of the search. So it first comes as near to the end as it can.
	const near = 10_000 // records
	for behind, before := math.MaxInt-1, math.MaxInt; behind > near && behind < before; {
		before = behind
		if behind, err = missed.CatchUp(); err != nil {
			return tooMuch(cause, q, err)
		}
	}
	if err := c.mayBind(b); err != nil { // the wait and the search may have been long
		return err
	}
	end, err := h.announce(q)
	defer end()
	if err != nil {
		return err
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if exists, err := h.Topology.Router.CheckBind(*b); err != nil || exists {
		return err
	}
	h.Rebind(q)
	if err := missed.Finish(); err != nil {
		return tooMuch(cause, q, err)
	}
	restore, err := c.restoreLocked(q, &state.Restore{Cause: cause, Messages: &missed.Messages})
	if err == nil {
		_, err = h.commit(&state.Change{Op: schema.Bind, Binding: *b, By: c.author()}, restore)
	}
	return err
}

// tooMuch says what to do if a search has reached a limit. It returns other errors as they are.
func tooMuch(cause state.Cause, q *queue.Queue, err error) error {
	limit, ok := errors.AsType[*refusal.Error](err)
	if !ok || !limit.Limit {
		return err
	}
	advice := "start the backfill at a later point"
	if cause == state.Rescue {
		advice = "use 'millrace rescue'"
	}
	return refusal.AtLimit(refusal.Precondition, "%s; %s (queue '%s')", limit.Text, advice, q.Name)
}
