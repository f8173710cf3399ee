package broker

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/dryrun"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// DryRun predicts one operation of a connection, and changes nothing.
type DryRun struct {
	*dryrun.Forecast
	conn *Connection
}

// NewDryRun returns a dry run, whose memory counts against the connection.
func NewDryRun(c *Connection) *DryRun {
	return &DryRun{dryrun.New(c.host, func(lsn segment.LSN) (record segment.Record, err error) {
		view := c.vhost.broker.NewView()
		defer view.Release()
		err = view.Read(lsn, func(r segment.Record) error {
			record = bytes.Clone(r)
			return nil
		})
		return record, err
	}, c.Memory.Reserve), c}
}

// ReleaseWaiting predicts [Connection.ReleaseWaiting].
func (d *DryRun) ReleaseWaiting(ctx context.Context, name string, query WaitingQuery) (int, error) {
	return d.eachWaiting(ctx, name, query, d.Release, d.ReleaseDisplaces)
}

// DropWaiting predicts [Connection.DropWaiting].
func (d *DryRun) DropWaiting(ctx context.Context, name string, query WaitingQuery) (int, error) {
	return d.eachWaiting(ctx, name, query, d.Cancel, func(q *queue.Queue) bool { return d.conn.vhost.QueueRules(q).Groups })
}

// eachWaiting only counts the messages, unless the query names some or do has effects in their queue.
func (d *DryRun) eachWaiting(ctx context.Context, name string, query WaitingQuery, do func(*queue.Queue, queue.Waiter), hasEffects func(*queue.Queue) bool) (n int, err error) {
	q, err := d.conn.findReadable(router.CleanName(name))
	if err != nil {
		return 0, err
	}
	if len(query.MessageIDs)+len(query.Records) == 0 && !hasEffects(q) {
		return d.conn.vhost.count(q, query.States, query.UpTo)
	}
	err = d.conn.eachWaiting(ctx, name, query, func(q *queue.Queue, some []queue.Waiter) (bool, error) {
		for _, w := range some {
			do(q, w)
		}
		n += len(some)
		return true, d.EndBatch()
	})
	return n, err
}

// CountReady counts the ready messages of a queue up to a record, or all for record 0.
func (vh *VHost) CountReady(q *queue.Queue, upTo segment.LSN) (int, error) {
	return vh.count(q, queue.Ready, upTo)
}

// FirstReady returns the oldest ready messages of a queue, up to a record and a number.
func (vh *VHost) FirstReady(q *queue.Queue, upTo segment.LSN, most int) (records []segment.LSN) {
	vh.LockQueues()
	defer vh.UnlockQuiet()
	found, _ := q.PreviewReady(1) // a count reports an error of the index
	for _, m := range found[:min(len(found), most)] {
		if m.LSN <= upTo {
			records = append(records, m.LSN)
		}
	}
	return records
}

// count subtracts the later messages from the queue's own counter, so its work does not grow with those that it counts.
func (vh *VHost) count(q *queue.Queue, in WaitState, upTo segment.LSN) (int, error) {
	later := 0
	for after := cmp.Or(upTo, math.MaxInt64); ; runtime.Gosched() {
		vh.LockQueues()
		n, reached := q.CountAfter(after, in)
		all, err := q.Count(in), q.Err()
		vh.UnlockQuiet()
		if later, after = later+n, reached; reached == 0 || err != nil {
			return max(all-later, 0), err
		}
	}
}

// moveAll predicts a move by counting, and reports whether that suffices.
func (d *DryRun) moveAll(source *queue.Queue, limits MoveLimits) (n int, ok bool, err error) {
	vh := d.conn.vhost
	if n, err = vh.CountReady(source, limits.UpTo); err != nil {
		return 0, false, err
	}
	vh.LockQueues()
	_, size := source.Bytes()
	vh.UnlockQuiet()
	n = min(n, limits.Most)
	return n, d.SendAll(limits.ToQueue, queue.Load{Messages: n, Bytes: size}), nil
}

// SendAll predicts that a queue gets some messages, unless that depends on their contents. It reports whether it did.
func (d *DryRun) SendAll(name string, all queue.Load) bool {
	c := d.conn
	q := c.vhost.QueueNamed(router.CleanName(name))
	return q != nil && c.MayUse(access.Write, access.Exchange("")) == nil && c.MayUse(access.Write, access.Queue(q.Name)) == nil && d.TakeAll(q, all)
}

// QueuesFor returns the queues to which a publish would route a message. Errors are *refusal.Error.
func (c *Connection) QueuesFor(m message.Message) ([]*queue.Queue, error) {
	exchange, key := m.Keys.Split()
	route, err := c.routeMoved(&m, Address{Exchange: string(exchange), Key: string(key), FollowsCopies: true})
	if err != nil {
		return nil, err
	}
	return slices.Clone(route.Clients()), nil
}

// predict replaces the admission and the staging of a message in a dry run.
func (m *mover) predict(p *message.Message, route *state.Route, r *MoveResult) {
	full := m.DryRun.Move(p, route, m.source)
	if full == nil {
		r.Moved++
		return
	}
	m.stay(&r.Refused, "queue "+full[0].Name+" is full")
	for _, q := range full {
		if !slices.Contains(r.Full, q.Name) {
			r.Full = append(r.Full, q.Name)
		}
	}
}
