package state

import (
	"iter"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Router is the part of a [router.Router] that other packages use.
//
// It is an interface because every package that can reach a generic type through its imports compiles that type's methods again. So does
// a package that inlines a function which uses the type, hence the go:noinline lines here.
type Router interface {
	Generation() uint64

	Queue(name string) (*queue.Queue, bool)
	Queues() iter.Seq2[string, *queue.Queue]
	Exchange(name string) (router.Exchange, bool)
	Exchanges() iter.Seq[router.Exchange]
	HasBinding(router.Binding) bool
	IsSuspended(router.Binding) bool
	SomeBindings(kind router.Kind, name string, most int) []router.Binding

	CheckDeclare(router.Exchange) (exists bool, err error)
	CheckBind(router.Binding) (exists bool, err error)
	InUse(exchange string) (bool, error)
	Bind(router.Binding) (added bool, err error)
}

// TrialRouter is a router that belongs to no virtual host. Its owner tries out changes on it, or routes old messages.
type TrialRouter interface {
	Router
	Declare(router.Exchange) (created bool, err error)
	AddQueue(name string, q *queue.Queue) error
	Unbind(router.Binding) (router.Removed, error)
}

// NewTrialRouter returns the router of [router.New].
//
//go:noinline
func NewTrialRouter() TrialRouter { return router.New[*queue.Queue]() }

// RouterOf returns a host's router with all its methods. It is not a method of Host, for the reason given at [Router].
func RouterOf(h *Host) *router.Router[*queue.Queue] {
	return h.Topology.Router.(*router.Router[*queue.Queue])
}

// NewRouteCache returns an empty cache for a host's router.
//
//go:noinline
func NewRouteCache(h *Host) *router.Cache[*queue.Queue] { return router.NewCache(RouterOf(h)) }

// RouteFinder routes messages without a cache, for one goroutine. The zero value is ready.
type RouteFinder struct {
	scratch any // a *router.Scratch, hidden for the reason given at Router
	queues  []*queue.Queue
}

// Queues returns the queues that a message reaches, or none if routing fails. They are valid until the next call.
func (f *RouteFinder) Queues(r Router, m *router.Message) []*queue.Queue {
	if f.scratch == nil {
		f.scratch = new(router.Scratch[*queue.Queue])
	}
	f.queues, _, _ = r.(*router.Router[*queue.Queue]).Route(f.queues[:0], m, f.scratch.(*router.Scratch[*queue.Queue]))
	return f.queues
}

// routerSnapshot is a [router.Snapshot]. It is an interface for the reason given at [Router].
type routerSnapshot interface {
	Len() int
	Exchanges() iter.Seq[router.Exchange]
	Queues() iter.Seq2[string, *queue.Queue]
	Bindings() iter.Seq[router.Binding]
}
