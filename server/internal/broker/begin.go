package broker

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// begin makes a recovered broker ready to serve, now that the log takes appends.
func (b *Broker) begin() error {
	if err := b.logStart(b.Now()); err != nil {
		return err
	}
	if !b.cfg.NoFirstStart {
		if err := b.registry.FirstStart(); err != nil {
			return err
		}
	}
	for vh := range b.hosts {
		b.counted.enter(vh)
		if err := vh.Start(); err != nil {
			return err
		}
		vh.Count()
		if err := vh.recoverClientState(); err != nil {
			return err
		}
		vh.rouse(b.Now())
		b.recovery.VHosts++
		for range vh.Topology.Router.Exchanges() {
			b.recovery.Exchanges++
		}
		b.recovery.Queues += len(vh.Queues.ByID) - len(vh.Topology.Holding)
		for _, q := range vh.Queues.ByID {
			if q.Rules().Holds != queue.ForClientState {
				b.recovery.Messages += q.Ready()
			}
		}
	}
	return nil
}

// recoverClientState finds out what is kept for clients.
func (vh *VHost) recoverClientState() error {
	view := vh.broker.NewView()
	defer view.Release()
	return vh.RecoverClientState(view.Read)
}

// rouse sets the clocks of the queues after a recovery: what expired meanwhile goes, and nobody was
// unused while the broker was down (TTL-06). Their rules are those of the policies at the end of the log,
// for each of them was applied in its turn.
func (vh *VHost) rouse(now int64) {
	vh.Queues.Lock()
	defer vh.unlockStateAt(now)
	for _, q := range vh.Queues.ByID {
		q.SetRules(q.Rules(), now)
	}
}

// logStart tells the log that a broker has started: what does not survive a restart is gone.
func (b *Broker) logStart(now int64) error {
	var batch segment.Batch
	batch.Vital = true
	batch.Append(segment.KindStart, 0, 0, now, amqp.Table{
		"op": schema.StartBroker, "version": b.cfg.Version, "clean": b.recovery.Log.Clean,
	}.Raw())
	return b.log.Append(&batch, func(segment.LSN) {})
}
