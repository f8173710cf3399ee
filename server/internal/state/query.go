package state

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The queries in this file and in query_queues.go take a host's locks and return values. The caller must hold neither lock.

// QueueNamed returns the queue with the given name, or nil.
func (h *Host) QueueNamed(name string) *queue.Queue {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q, _ := h.Topology.Router.Queue(name)
	return q
}

// IfQueueExists calls f if the named queue exists, and reports whether it does. The queue cannot be deleted until f returns, so f must not
// wait or call the host.
func (h *Host) IfQueueExists(name string, f func()) bool {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	_, ok := h.Topology.Router.Queue(name)
	if ok {
		f()
	}
	return ok
}

// ExchangeNamed returns the exchange with the given name.
func (h *Host) ExchangeNamed(name string) (router.Exchange, bool) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Router.Exchange(name)
}

// PolicyNamed returns the policy or operator policy with the given name.
func (h *Host) PolicyNamed(name string, operator bool) (policy.Policy, bool) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Policies.Policy(name, operator)
}

// HasBinding reports whether the binding exists.
func (h *Host) HasBinding(b router.Binding) bool {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Router.HasBinding(b)
}

// BindingsBetween returns the bindings from an exchange to each of the destinations, in order.
func (h *Host) BindingsBetween(source string, kind router.Kind, destinations ...string) (all []router.Binding) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	for _, name := range destinations {
		all = slices.AppendSeq(all, RouterOf(h).BindingsTo(kind, name))
	}
	return slices.DeleteFunc(all, func(b router.Binding) bool { return b.Source != source })
}

// BindingsOf returns the bindings to and from a queue or an exchange, unsorted.
func (h *Host) BindingsOf(kind router.Kind, name string) []router.Binding {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Router.SomeBindings(kind, name, RouterOf(h).Len())
}

// SomeBindingsTo returns at most that many bindings to a queue, unsorted.
func (h *Host) SomeBindingsTo(name string, most int) []router.Binding {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Router.SomeBindings(router.ToQueue, name, most)
}

// WatchBindings is [router.Router.Watch]. The watcher is called with the topology lock held.
func (h *Host) WatchBindings(exchange string, w router.Watcher) (present []router.Binding, stop func(), err error) {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	present, unwatch, err := RouterOf(h).Watch(exchange, w)
	return present, func() {
		h.Topology.Lock()
		defer h.Topology.Unlock()
		unwatch()
	}, err
}

// TopologyGeneration changes whenever the topology does. It takes no lock.
func (h *Host) TopologyGeneration() uint64 { return h.Topology.Router.Generation() }

// Explain returns the steps that the message of an inquiry would take, and the queues that it would reach.
// It is not inlined, for the reason given at [Router].
//
//go:noinline
func (h *Host) Explain(i *Inquiry) (steps []router.Step, queues []*queue.Queue, err error) {
	err = i.Ask(h, func() error {
		found, err := RouterOf(h).Explain(&i.Message)
		steps, queues = found.Steps, found.Queues
		return err
	})
	return steps, queues, err
}

// StoredKey is a key of client state, and the record that holds its value.
type StoredKey struct {
	Key    string
	Record segment.LSN
}

// MakerLocked returns the user who made a binding. If the log does not say, that is presumably the user who declared its queue. An MQTT
// subscription has none, because each of its deliveries is checked. The topology lock is held.
func (h *Host) MakerLocked(b *router.Binding) string {
	if b.Maker != "" || b.DestinationKind != router.ToQueue || h.Control().IsTopicQueue(b.Destination) {
		return b.Maker
	}
	if q, ok := h.Topology.Router.Queue(b.Destination); ok {
		return q.User
	}
	return ""
}
