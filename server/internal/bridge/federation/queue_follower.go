package federation

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// linger is how long a link goes on asking for the messages of a consumer that has no room, unless a message arrives first. Each new
// request makes the upstream search its backlog again. It also interrupts the demand that the upstream passes on, so without this delay
// the links of a ring would restart each other for ever.
const linger = time.Second

// demandFollower keeps a link's consumer in step with the local queue's demand.
type demandFollower struct {
	demand  atomic.Pointer[queue.Demand]
	changed chan struct{} // capacity 1: changes that come faster than the upstream hears of them are merged
	arrived chan struct{} // capacity 1: a message has crossed the link
	bounces atomic.Bool   // one has crossed it several times

	unwatch func() // nil before start
	running sync.WaitGroup
}

func newDemandFollower() *demandFollower {
	return &demandFollower{changed: make(chan struct{}, 1), arrived: make(chan struct{}, 1)}
}

// start starts the goroutine for a consumer that is paused. It may be called once.
func (f *demandFollower) start(l link, consumer *forward.Consumer, r requester) {
	f.unwatch = l.host.WatchDemand(l.queue, r.there, func(d queue.Demand) {
		f.demand.Store(&d)
		chans.Signal(f.changed)
	})
	f.running.Go(func() { f.run(consumer, r) })
}

// noteArrival is called for each message, with the number of times that it has crossed the link. It must not follow stop.
func (f *demandFollower) noteArrival(visits int64) {
	chans.Signal(f.arrived)
	if visits > 2 && !f.bounces.Swap(true) {
		chans.Signal(f.changed)
	}
}

// stop ends the goroutine. The caller must close the consumer first.
func (f *demandFollower) stop() {
	if f.unwatch != nil {
		f.unwatch()
	}
	close(f.changed)
	f.running.Wait()
}

// run ignores errors, because the engine learns of a failure when it receives.
func (f *demandFollower) run(consumer *forward.Consumer, r requester) {
	var sent request
	var subscribed int
	var timeout <-chan time.Time // both are nil unless sent asks for too much
	var arrived <-chan struct{}
	for {
		mayLinger := false
		select {
		case _, open := <-f.changed:
			if mayLinger = true; !open {
				return
			}
		case <-timeout:
		case <-arrived:
		}
		d := f.demand.Load()
		mayLinger, subscribed = mayLinger && d.Subscribed >= subscribed, d.Subscribed
		next := r.request(d, f.bounces.Load())
		switch {
		case len(next.wants) == 0:
			_ = consumer.Pause()
		case sent.covers(&next) && next.covers(&sent):
		case sent.covers(&next) && mayLinger:
			if timeout == nil {
				timeout, arrived = time.After(linger), f.nextArrival()
			}
			continue
		default:
			_ = consumer.Pause()
			_ = consumer.Resume(r.arguments(&next))
		}
		sent, timeout, arrived = next, nil, nil
	}
}

// nextArrival returns a channel that is ready once another message has arrived.
func (f *demandFollower) nextArrival() <-chan struct{} {
	select {
	case <-f.arrived:
	default:
	}
	return f.arrived
}
