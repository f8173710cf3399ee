package broker

import "github.com/millrace-mq/millrace/server/internal/queue"

// WatchDemand is [queue.Queue.WatchDemand] for a queue of the virtual host. changed is not called once stop has returned.
func (vh *VHost) WatchDemand(q *queue.Queue, upstream string, changed func(queue.Demand)) (stop func()) {
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	w := q.WatchDemand(upstream, changed)
	return func() {
		vh.LockQueues()
		defer vh.UnlockAndDispatch()
		w.Stop()
	}
}
