package broker

import (
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// TopologyWatcher lets a front end follow the queues and virtual hosts that its client state depends on. Its functions run before
// the change is answered, with locks of the broker held. They must not block, and may take only leaf locks.
type TopologyWatcher struct {
	// QueueChanged is called after a queue was declared or deleted, for any reason.
	QueueChanged func(*VHost, *queue.Declaration)
	// HostDeleted is called once [Broker.VHost] no longer finds the virtual host. QueueChanged is not called for its queues.
	HostDeleted func(*VHost)
}

// WatchTopology sets the watcher.
func (b *Broker) WatchTopology(w TopologyWatcher) { b.topologyWatcher.Store(&w) }

func (b *Broker) queueChanged(h *state.Host, d *queue.Declaration) {
	if w := b.topologyWatcher.Load(); w != nil {
		w.QueueChanged(h.Leader().(*VHost), d)
	}
}

func (b *Broker) hostsDeleted(hosts []*state.Host) {
	if w := b.topologyWatcher.Load(); w != nil {
		for _, h := range hosts {
			w.HostDeleted(h.Leader().(*VHost))
		}
	}
}
