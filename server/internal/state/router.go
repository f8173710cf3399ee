package state

import (
	"iter"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Router is the part of a [router.Router] that other packages use.
//
// It is an interface because every package that can reach a generic type through its imports compiles that type's methods again.
type Router interface {
	Generation() uint64
	Route(dst []*queue.Queue, m *router.Message, s *router.Scratch[*queue.Queue]) ([]*queue.Queue, router.Outcome, error)

	Queue(name string) (*queue.Queue, bool)
	Queues() iter.Seq2[string, *queue.Queue]
	Exchange(name string) (router.Exchange, bool)
	Exchanges() iter.Seq[router.Exchange]
	HasBinding(router.Binding) bool
	SomeBindings(kind router.Kind, name string, most int) []router.Binding

	CheckDeclare(router.Exchange) (exists bool, err error)
	CheckBind(router.Binding) (exists bool, err error)
	InUse(exchange string) (bool, error)
	Bind(router.Binding) (added bool, err error)
}

// RouterOf returns a host's router with all its methods. It is not a method of Host, for the reason given at [Router].
func RouterOf(h *Host) *router.Router[*queue.Queue] {
	return h.Topology.Router.(*router.Router[*queue.Queue])
}
