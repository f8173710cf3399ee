package topology

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ErrBeyondBound refuses a removal that would take more than its plan has shown.
var ErrBeyondBound = errors.New("the queue has changed since the plan")

// Bound holds a purge or a deletion to its plan. It is checked under the lock that the removal takes.
type Bound struct {
	// Queue is the queue that was planned for, and Messages is the most that it may lose. Both are ignored if Queue is 0.
	Queue    segment.QueueID
	Messages int

	// Of a purge.
	UpTo   segment.LSN // later messages stay
	DryRun bool        // only count
}

func (b Bound) exceededBy(q *queue.Queue, messages int) bool {
	return b.Queue != 0 && (q.ID != b.Queue || messages > b.Messages)
}

func (b Bound) check(q *queue.Queue, messages int) error {
	if b.exceededBy(q, messages) {
		return ErrBeyondBound
	}
	return nil
}

// QueueLoss is what goes with a queue.
type QueueLoss struct {
	Queue              *queue.Queue
	Messages           int // unacked, waiting and cold ones too
	Unacked, Consumers int
	Bytes              int64
	DeadLetters        bool // the messages are dead-lettered first
}

// lossOfLocked describes a queue. The caller must hold the state lock.
func lossOfLocked(q *queue.Queue, now int64) QueueLoss {
	v := q.View(now)
	return QueueLoss{q, v.Ready + v.Unsettled + v.Waiting.Total(), v.Unsettled, v.Consumers, v.Bytes, q.NeedsEvacuation()}
}

// LossOf returns what would go with a queue.
func (h *Host) LossOf(q *queue.Queue) QueueLoss {
	h.LockQueues()
	defer h.UnlockQuiet()
	return lossOfLocked(q, h.of.cfg.Now())
}

// PredictQueueDeletion refuses what DeleteQueue would, and a missing queue.
func (c *Caller) PredictQueueDeletion(name string, only Conditions) (QueueLoss, error) {
	h := c.Host
	if err := c.mayDeleteQueue(name); err != nil {
		return QueueLoss{}, err
	}
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q, err := c.FindLocked(name)
	if err != nil {
		return QueueLoss{}, err
	}
	h.lockSettled(q)
	defer h.UnlockQuiet()
	_, err = only.checkLocked(h, q)
	return lossOfLocked(q, h.of.cfg.Now()), err
}

// ExchangeLoss is an exchange that a removal deletes, and the delayed messages that wait in it.
type ExchangeLoss struct {
	router.Exchange
	Delayed int
}

// PredictExchangeLosses returns the exchanges that some deletions and unbindings would delete, auto-delete ones too.
func (h *Host) PredictExchangeLosses(changes ...*state.Change) (all []ExchangeLoss) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	for _, name := range h.ExchangesDeletedBy(changes) {
		l := ExchangeLoss{}
		l.Exchange, _ = h.Topology.Router.Exchange(name)
		if q := h.Topology.Holding[state.HoldingKey{Exchange: name, Purpose: queue.ForLater}]; q != nil {
			l.Delayed = h.MessagesIn(q)
		}
		all = append(all, l)
	}
	return all
}

// HostLoss is what one group loses with a virtual host.
type HostLoss struct {
	Queues    []QueueLoss
	Exchanges []ExchangeLoss
	Retained  int
}

// PredictDeletion returns what would go with the host.
func (h *Host) PredictDeletion() (l HostLoss) {
	all := h.Inventory()
	for _, q := range all.Queues() {
		l.Queues = append(l.Queues, h.LossOf(q))
	}
	for x := range all.Exchanges() {
		if x.Name != "" && !state.IsReserved(x.Name) {
			delayed, _ := h.DelayedBy(x.Name)
			l.Exchanges = append(l.Exchanges, ExchangeLoss{x, delayed})
		}
	}
	l.Queues = slices.DeleteFunc(l.Queues, func(q QueueLoss) bool { return q.Messages == 0 && (q.Queue.Exclusive || q.Queue.ServerNamed) })
	l.Retained = len(h.ClientKeys.Stored(func(p schema.KeyPrefix) bool { return p == schema.MQTTRetained }))
	return l
}
