package broker

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// ttlUpdater tells queues whose TTL a policy has changed when their messages entered (POL-04). That stands in the
// log, which is read without a lock, a chunk of the index at a time. What it has done is in the next checkpoint,
// and what it has not done is known by the topology snapshot (see queue.Queue.Untimed): a crash loses none of it.
type ttlUpdater struct {
	broker *Broker
	kick   chan struct{} // capacity 1

	// Owned by the goroutine.
	lsns    []segment.LSN
	entered []queue.Entered
	view    *wal.View
}

func newTTLUpdater(b *Broker) *ttlUpdater {
	return &ttlUpdater{broker: b, kick: make(chan struct{}, 1)}
}

func (r *ttlUpdater) wake() { signal(r.kick) }

func (r *ttlUpdater) run(stop <-chan struct{}) {
	r.view = r.broker.log.NewView()
	defer r.view.Release()
	for {
		select {
		case <-stop:
			return
		case <-r.kick:
		}
		for vh := range r.broker.hosts {
			for r.step(vh) {
				select {
				case <-stop:
					return
				default:
				}
			}
		}
	}
}

// step gives some messages of one queue of the host their deadlines. It returns false when there is nothing
// more to do.
func (r *ttlUpdater) step(vh *VHost) bool {
	vh.Queues.Lock()
	q := vh.Queues.Agenda.TakeUntimed()
	if q == nil {
		vh.unlockState()
		return false
	}
	r.lsns = q.NextUntimed(r.lsns[:0])
	if len(r.lsns) == 0 {
		vh.Retimed.Add(1)
		vh.unlockState() // what is over expires
		return true
	}
	vh.Queues.Unlock()
	r.entered = r.entered[:0]
	for _, lsn := range r.lsns {
		if e, ok := r.read(lsn); ok {
			r.entered = append(r.entered, e)
		}
	}
	r.view.Release()
	vh.Queues.Lock()
	q.Enter(r.entered)
	vh.unlockState()
	return true
}

// read finds out when a message entered. One that has left its queue meanwhile may be gone; one that cannot be
// read keeps its deadline, and whoever wants to deliver it will tell of the damage.
func (r *ttlUpdater) read(lsn segment.LSN) (e queue.Entered, ok bool) {
	err := r.view.Read(lsn, func(record segment.Record) error {
		p, err := record.Publish()
		if err != nil {
			return err
		}
		header, err := amqp.ParseHeader(p.Header)
		e = queue.Entered{LSN: lsn, Time: record.Time(), Expiration: message.ExpirationOf(&header)}
		return err
	})
	return e, err == nil
}
