package broker

import "github.com/millrace-mq/millrace/server/internal/queue"

// WatchDemand is [queue.Queue.WatchDemand] for a queue of the virtual host. changed is not called once stop has returned.
func (vh *VHost) WatchDemand(q *queue.Queue, changed func(wanted bool)) (stop func()) {
	vh.Queues.Lock()
	defer vh.unlockState()
	w := q.WatchDemand(changed)
	return func() {
		vh.Queues.Lock()
		defer vh.unlockState()
		w.Stop()
	}
}
