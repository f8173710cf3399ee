package broker

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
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
	// Changed is called after each change of a virtual host's exchanges, queues, bindings or policies. The change is only borrowed.
	Changed func(*VHost, *state.Change)
	// AccessChanged is called after each change of users, permissions, parameters or the set of virtual hosts.
	AccessChanged func(before, after *access.State)
}

// WatchTopology adds a watcher. Any of its functions may be nil.
func (b *Broker) WatchTopology(w TopologyWatcher) {
	for {
		old, all := b.topologyWatchers.Load(), []TopologyWatcher{w}
		if old != nil {
			all = append(all, *old...)
		}
		if b.topologyWatchers.CompareAndSwap(old, &all) {
			return
		}
	}
}

func (b *Broker) watchers() []TopologyWatcher {
	if all := b.topologyWatchers.Load(); all != nil {
		return *all
	}
	return nil
}

func (b *Broker) topologyChanged(h *state.Host, c *state.Change) {
	for _, w := range b.watchers() {
		if w.QueueChanged != nil && (c.Op == schema.DeclareQueue || c.Op == schema.DeleteQueue) {
			w.QueueChanged(h.Leader().(*VHost), &c.Queue)
		}
		if w.Changed != nil {
			w.Changed(h.Leader().(*VHost), c)
		}
	}
}

func (b *Broker) hostsDeleted(hosts []*state.Host) {
	for _, w := range b.watchers() {
		if w.HostDeleted == nil {
			continue
		}
		for _, h := range hosts {
			w.HostDeleted(h.Leader().(*VHost))
		}
	}
}
