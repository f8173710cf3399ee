package broker

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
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
	return d.eachWaiting(ctx, name, query, d.Release)
}

// DropWaiting predicts [Connection.DropWaiting].
func (d *DryRun) DropWaiting(ctx context.Context, name string, query WaitingQuery) (int, error) {
	return d.eachWaiting(ctx, name, query, d.Cancel)
}

func (d *DryRun) eachWaiting(ctx context.Context, name string, query WaitingQuery, do func(*queue.Queue, queue.Waiter)) (n int, err error) {
	err = d.conn.eachWaiting(ctx, name, query, func(q *queue.Queue, some []queue.Waiter) (bool, error) {
		for _, w := range some {
			do(q, w)
		}
		n += len(some)
		return true, d.EndBatch()
	})
	return n, err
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
