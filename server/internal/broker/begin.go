package broker

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// begin prepares a recovered broker for clients. It logs the start and drops whatever does not survive a restart.
func (b *Broker) begin() error {
	for vh := range b.hosts { // first, because any change dispatches the queues
		if err := vh.readHidden(vh.Branches.Recover); err != nil {
			return err
		}
	}
	if err := b.logStart(b.Now()); err != nil {
		return err
	}
	if err := b.registry.NameNewCluster(b.cfg.NewClusterName); err != nil {
		return err
	}
	if !b.cfg.NoFirstStart {
		if err := b.registry.FirstStart(); err != nil {
			return err
		}
	}
	if err := b.logKeeping(); err != nil {
		return err
	}
	for vh := range b.hosts {
		b.counted.enter(vh)
		if err := vh.Start(); err != nil {
			return err
		}
		vh.Count()
		if err := vh.readHidden(vh.ClientKeys.Recover, vh.Windows.Recover); err != nil {
			return err
		}
		b.recovery.Messages += vh.resumeQueues(b.Now())
		if vh.Branches.InUse() {
			vh.checkBackAt(b.Now())
		}
		b.recovery.VHosts++
		for range vh.Topology.Router.Exchanges() {
			b.recovery.Exchanges++
		}
		b.recovery.Queues += len(vh.Queues.ByID) - len(vh.Topology.Holding)
	}
	if err := b.registry.ReviewBindings(nil); err != nil { // a full disk must not prevent the start
		b.logger.Error("cannot suspend or resume the bindings of changed permissions", "error", err)
	}
	return nil
}

// recoverer rebuilds what a leader keeps in memory about one hidden queue: see [state.ClientKeys.Recover].
type recoverer func(read func(segment.LSN, func(segment.Record) error) error, unread func(segment.LSN, error) error) error

// readHidden lets recoverers read the log.
func (vh *VHost) readHidden(recoverers ...recoverer) error {
	b := vh.broker
	view := b.NewView()
	unread := func(lsn segment.LSN, err error) error {
		switch {
		case b.AwaitsRepair(lsn):
			return fmt.Errorf("%w: %w", err, ErrNotLeader)
		case errors.Is(err, wal.ErrUnreadable) && !b.cfg.Repair: // the disk may read it at the next start
			return fmt.Errorf("%w; try again, or start once with --repair to continue without it", err)
		}
		return nil
	}
	defer view.Release()
	reads := 0
	read := func(lsn segment.LSN, use func(segment.Record) error) error {
		const atOnce = 32
		if reads++; reads%atOnce == 0 { // the records may be spread over all files of the log
			view.Release()
		}
		return view.Read(lsn, use)
	}
	for _, rebuild := range recoverers {
		if err := rebuild(read, unread); err != nil {
			return err
		}
	}
	return nil
}

// resumeQueues calls [queue.Agenda.Resume], and returns the number of ready and waiting messages that have not expired.
func (vh *VHost) resumeQueues(now int64) (messages int) {
	vh.LockQueues()
	resumed := vh.Queues.Agenda.Resume(now)
	vh.UnlockAndDispatchAt(now)
	for _, q := range resumed {
		if q.Rules().Holds.HasMessages() {
			messages += q.Ready() + q.Waiting().Total()
		}
		vh.broker.retention.noteIfOld(vh, q)
	}
	return messages
}

// logStart appends the start record, which marks the end of all earlier transient messages and queues.
func (b *Broker) logStart(now int64) error {
	from := cmp.Or(b.state.History().SettledFrom, b.log.Last()+1)
	batch := segment.Batch{Vital: true}
	batch.Append(segment.KindStart, 0, 0, now, amqp.Table{
		"op": schema.StartBroker, "version": b.cfg.Version, "clean": b.recovery.Log.Clean, schema.SettledFrom: int64(from),
	}.Raw())
	return b.term.AppendIf(&batch, nil, func(segment.LSN) { b.state.SetSettledFrom(from) })
}
