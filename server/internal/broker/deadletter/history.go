package deadletter

import (
	"errors"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// TellHistory publishes what the source of a new binding remembers to its destination, the oldest first
// (chapter 7.6). The creator of the binding calls it.
func (w *Worker) TellHistory(h *state.Host, b *router.Binding) error {
	h.Topology.RLock()
	q := h.Topology.Holding[state.HoldingKey{Exchange: b.Source, Purpose: queue.ForHistory}]
	destination, ok := h.Topology.Router.Queue(b.Destination)
	h.Topology.RUnlock()
	if q == nil || b.DestinationKind == router.ToQueue && !ok {
		return nil
	}
	h.LockQueues()
	remembered := q.Remembered()
	h.UnlockQuiet()

	view := w.cfg.NewView()
	defer view.Release()
	var batch state.Batch
	in := intake.Intake{Keeps: w.cfg.KeepsUnroutable}
	var memory []byte
	for i, lsn := range remembered {
		view.Preload(remembered[i:])
		p, err := storedMessage(view, lsn, &memory)
		if errors.Is(err, segment.ErrErased) {
			continue
		} else if err != nil {
			if !errors.Is(err, wal.ErrGone) { // newer messages may have replaced it
				w.cfg.AwaitsRepair(lsn)
			}
			w.cfg.Logger.Error("cannot read a recent-history message from the log; see 'millrace log verify'",
				"exchange", b.Source, "vhost", h.Name, "lsn", lsn, "error", err)
			continue
		}
		p.Time = w.cfg.Now()
		var r *state.Route
		if b.DestinationKind == router.ToQueue {
			p.Forward("")
			r = h.RouteTo(destination)
		} else {
			p.Forward(b.Destination)
			r, _ = in.Route(h, &p) // a message whose headers the exchange cannot decode reaches no queue
		}
		a := in.Admit(&batch, h, &p, r, intake.Sent)
		if len(a.Open.Queues) > 0 {
			batch.Publish(h, &p, a.Open)
		}
		a.StageLetters(&batch, h)
		if batch.Len() >= batchBytes || batch.Wide() {
			if err := w.publish(&batch, h); err != nil {
				return err
			}
			view.Release()
		}
	}
	return w.publish(&batch, h)
}

// publish brings messages to the log and to their queues, and empties the batch.
func (w *Worker) publish(batch *state.Batch, h *state.Host) error {
	if batch.Messages() == 0 {
		return nil
	}
	if err := h.IndexMemory.Await(); err != nil {
		return err
	}
	stored, err := batch.Commit(w.cfg.Log, h)
	if err != nil {
		return err
	}
	h.UnlockAfter(stored)
	batch.Reset()
	return nil
}
