package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// WaitState is a set of reasons for which messages wait.
type WaitState = queue.WaitStates

// The reasons to wait.
const (
	Scheduled = queue.Scheduled
	Retrying  = queue.Retrying
	Parked    = queue.Parked
)

// WaitingMessage is a message that is scheduled, is to be retried, or is parked.
type WaitingMessage struct {
	LSN      segment.LSN
	State    WaitState
	Until    int64 // when its wait ends, or when it was parked; in ms
	Attempts int   // retry steps that it has used
}

// WaitingQuery selects the messages after a record that wait for one of the given reasons. If it has message ids or records, it selects
// only messages that one of them names.
type WaitingQuery struct {
	States     WaitState
	MessageIDs []string
	Records    []segment.LSN
	After      segment.LSN
	UpTo       segment.LSN // the last record, unless it is 0
	// Progress, unless nil, is called after each batch, with the number of messages that were selected so far.
	Progress func(selected int)
}

// waitersAtOnce is how many waiting messages are handled before others get the state lock.
const waitersAtOnce = 4096

// ListWaiting returns up to most messages, in log order. Errors are *refusal.Error unless the log or the index fails.
func (c *Connection) ListWaiting(ctx context.Context, name string, query WaitingQuery, most int) ([]WaitingMessage, error) {
	var list []WaitingMessage
	err := c.eachWaiting(ctx, name, query, func(_ *queue.Queue, some []queue.Waiter) (bool, error) {
		for _, w := range some[:min(len(some), most-len(list))] {
			m := WaitingMessage{LSN: w.LSN, State: Retrying, Until: w.Wait.Until(), Attempts: int(w.Wait.Attempts())}
			switch w.Wait.Kind() {
			case segment.WaitScheduled:
				m.State = Scheduled
			case segment.WaitParked:
				m.State = Parked
			}
			list = append(list, m)
		}
		return len(list) < most, nil
	})
	if n := len(list); err == nil && n > 0 && list[n-1].LSN > c.vhost.broker.readableTo() {
		err = c.vhost.broker.term.AwaitSafe(list[n-1].LSN)
	}
	return list, err
}

// DropWaiting removes messages from their queue, and returns how many. The count is valid with an error too.
func (c *Connection) DropWaiting(ctx context.Context, name string, query WaitingQuery) (n int, err error) {
	vh := c.vhost
	var from *queue.Queue
	err = c.eachWaiting(ctx, name, query, func(q *queue.Queue, some []queue.Waiter) (bool, error) {
		from, some = q, c.tally.take(some)
		vh.LockQueues()
		defer vh.UnlockAndDispatch()
		for _, w := range some {
			if q.Waits().Drop(w) {
				n++
			}
		}
		return true, nil
	})
	if n > 0 {
		err = cmp.Or(err, vh.broker.awaitSafeSettlements()) // an undo takes the audit record as the end of this cancel
		c.tally.noteRecord(c.LogWaiting(schema.CancelWaiting, from, n))
	}
	if err != nil {
		return n, err
	}
	return n, vh.broker.awaitSafeSettlements()
}

// ReleaseWaiting ends the waits of messages now, and returns how many. The count is valid with an error too.
func (c *Connection) ReleaseWaiting(ctx context.Context, name string, query WaitingQuery) (n int, err error) {
	vh, b := c.vhost, c.vhost.broker
	now := b.Now()
	var from *queue.Queue
	err = c.eachWaiting(ctx, name, query, func(q *queue.Queue, some []queue.Waiter) (bool, error) {
		from, some = q, c.tally.take(some)
		vh.LockQueues()
		for i := range some {
			if q.Waits().BeginRelease(&some[i], now) {
				n++
			}
		}
		vh.UnlockAndDispatch()
		err := b.awaitSafeSettlements()
		defer c.tally.Watch(slices.Values([]*queue.Queue{q}))()
		vh.LockQueues()
		defer vh.UnlockAndDispatch()
		for _, w := range some {
			q.Waits().EndRelease(w)
		}
		return true, err
	})
	if n > 0 {
		c.LogWaiting(schema.ReleaseWaiting, from, n)
	}
	if b.Now() == now { // the caller's next publish must follow the released messages
		time.Sleep(time.Millisecond)
	}
	return n, err
}

// awaitSafeSettlements returns when the journal is in the log and synced. That sync justifies the answer to a release or a drop.
func (b *Broker) awaitSafeSettlements() error {
	last, err := b.store.AwaitSettlements()
	if err != nil {
		return b.withTermError(err)
	}
	return b.term.AwaitSafe(last)
}

// eachWaiting calls do, without a lock, with the messages that a query selects, in batches and for as long as it returns true. Messages
// that are published meanwhile are left out.
func (c *Connection) eachWaiting(ctx context.Context, name string, query WaitingQuery, do func(*queue.Queue, []queue.Waiter) (bool, error)) error {
	vh := c.vhost
	name = router.CleanName(name)
	q, err := c.findReadable(name)
	if err != nil {
		return err
	}
	filter := newWaiterFilter(query)
	after, last := query.After, vh.broker.log.Barrier()
	if query.UpTo != 0 {
		last = min(last, query.UpTo)
	}
	if len(query.Records) > 0 && len(query.MessageIDs) == 0 {
		after, last = max(after, max(slices.Min(query.Records), 1)-1), min(last, slices.Max(query.Records))
	}
	var some []queue.Waiter
	for more, selected := true, 0; more && after < last; {
		if len(query.MessageIDs) > 0 {
			some, after, err = filter.nextByID(vh, q, some[:0], after)
		} else {
			some, after, err = filter.next(vh, q, some[:0], after)
		}
		if err != nil {
			return err
		}
		some = slices.DeleteFunc(some, func(w queue.Waiter) bool { return w.LSN > last })
		if _, err := c.Rights.mayRead(name); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if len(some) > 0 {
			if more, err = do(q, some); err != nil {
				return err
			}
		}
		if selected += len(some); query.Progress != nil {
			query.Progress(selected)
		}
	}
	return nil
}

// waiterFilter selects the messages of a query.
type waiterFilter struct {
	states  WaitState
	ids     map[string]bool
	records map[segment.LSN]bool
	names   queue.WaiterNames
}

func newWaiterFilter(query WaitingQuery) *waiterFilter {
	f := &waiterFilter{states: query.States, ids: make(map[string]bool), records: make(map[segment.LSN]bool)}
	for _, id := range query.MessageIDs {
		f.ids[id] = true
	}
	for id := range f.ids {
		f.names.IDs = append(f.names.IDs, queue.IDKey([]byte(id)))
	}
	for _, lsn := range query.Records {
		f.records[lsn] = true
	}
	f.names.Records = slices.Collect(maps.Keys(f.records))
	return f
}

// next returns selected messages after a record, in the empty slice buf, and the record up to which it has searched.
func (f *waiterFilter) next(vh *VHost, q *queue.Queue, buf []queue.Waiter, after segment.LSN) ([]queue.Waiter, segment.LSN, error) {
	vh.LockQueues()
	some, err := q.Waits().List(buf, f.states, after, waitersAtOnce)
	vh.UnlockQuiet()
	if err != nil || len(some) == 0 {
		return nil, ^segment.LSN(0), err
	}
	reached := some[len(some)-1].LSN
	return slices.DeleteFunc(some, func(w queue.Waiter) bool { return len(f.records) > 0 && !f.records[w.LSN] }), reached, nil
}

// nextByID is next for a query with message ids. It reads the ids of the queue's candidates from the log.
func (f *waiterFilter) nextByID(vh *VHost, q *queue.Queue, buf []queue.Waiter, after segment.LSN) ([]queue.Waiter, segment.LSN, error) {
	vh.LockQueues()
	some, reached, err := q.Waits().Candidates(buf, f.names, f.states, after, waitersAtOnce)
	vh.UnlockAndDispatch()
	if err != nil || len(some) == 0 {
		return some, reached, err
	}
	named, err := f.readIDs(vh.broker, some)
	vh.LockQueues()
	defer vh.UnlockQuiet()
	q.Waits().NoteIDs(some)
	return append(some[:0], named...), reached, err
}

// readIDs sets the IDs of candidates, and returns those that the query names.
func (f *waiterFilter) readIDs(b *Broker, candidates []queue.Waiter) (named []queue.Waiter, _ error) {
	view := b.NewView()
	defer view.Release()
	records := make([]segment.LSN, len(candidates))
	for i := range candidates {
		records[i] = candidates[i].LSN
	}
	for i, w := range candidates {
		if f.records[w.LSN] {
			named = append(named, w)
			continue
		}
		view.Preload(records[i:])
		key, wanted := queue.NoKey, false
		err := view.Read(w.LSN, func(record segment.Record) error {
			m, err := message.Stored(record)
			if err == nil && m.Header.Has(amqp.PropertyMessageID) {
				id := m.Header.Shortstr(amqp.PropertyMessageID)
				key, wanted = queue.IDKey(id), f.ids[string(id)]
			}
			return err
		})
		switch {
		case err == nil:
			candidates[i].ID = key
		case b.historyAwaitsRepair(w.LSN):
			return nil, ErrNotLeader
		case !errors.Is(err, wal.ErrGone) && !errors.Is(err, segment.ErrCorrupt): // it has left the queue, or has no id any more
			return nil, fmt.Errorf("record %d: %w", w.LSN, err)
		}
		if wanted {
			named = append(named, w)
		}
	}
	return named, nil
}
