package state

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Route is where a message goes, as the log wants it. Immutable; derived from a router.Set once.
type Route struct {
	Queues     []*queue.Queue
	ids        []segment.QueueID
	set        *segment.RouteSet // in place of ids, when they are many
	durable    bool              // one of the queues survives a restart
	replicated bool              // one of them is a quorum queue or a stream, which keep transient messages
	classic    *keeping          // says when classic queues keep them too; nil if none of the queues would

	streams   []*queue.Queue // those of the queues that are streams
	streamIDs []segment.QueueID

	// The last of the queues are exchanges' own: those that hold the message until it is due, then those that
	// remember it, then the one of client state.
	delaying, remembering, keeping int

	filters []filter // exchanges on the way that drop duplicates

	withState atomic.Pointer[Route] // see WithState
}

// Reached reports whether the message is not lost: a queue gets it, or an exchange will pass it on later
// (PUB-04).
func (r *Route) Reached() bool { return len(r.Queues) > r.remembering+r.keeping }

// Clients are the queues on the route that clients know.
func (r *Route) Clients() []*queue.Queue {
	return r.Queues[:len(r.Queues)-r.delaying-r.remembering-r.keeping]
}

// Delayed reports whether an exchange holds the message, and routes it on when it is due.
func (r *Route) Delayed() bool { return r.delaying > 0 }

// IsForAll reports whether the route is that of each message with the same keys: no exchange remembers some of them.
func (r *Route) IsForAll() bool { return r.remembering == 0 }

// loses reports whether no queue on the route keeps a message over a restart (PUB-08). What an exchange holds, or a quorum queue or a
// stream gets, is stored in any case (chapter 7.6, QQ-09).
func (r *Route) loses(m *message.Message) bool {
	return !r.durable || m.Header.DeliveryMode != amqp.Persistent && !r.keepsTransient()
}

func (r *Route) keepsTransient() bool {
	return r.delaying > 0 || r.keeping > 0 || r.replicated || r.classicKeeps()
}

// classicKeeps reports whether a classic queue on the route keeps a transient message that is appended now.
func (r *Route) classicKeeps() bool { return r.classic != nil && r.classic.covers(nextRecord) }

// Holds reports whether the queue is on the route.
func (r *Route) Holds(q *queue.Queue) bool { return slices.Contains(r.Queues, q) }

// Routes to more queues than this are written to the log once a segment, and referred to by number.
const internFrom = 16

// RouteLocked makes the route to some queues and to the exchanges that keep the message beside. The
// caller holds the topology lock, at least for reading.
func (h *Host) RouteLocked(queues []*queue.Queue, kept *router.Kept) *Route {
	if kept == nil {
		return h.RouteTo(queues...)
	}
	delaying := h.appendHolding(slices.Clip(queues), kept.Delayed, queue.ForLater)
	all := h.appendHolding(delaying, kept.History, queue.ForHistory)
	r := h.newRoute(all, len(delaying)-len(queues), len(all)-len(delaying))
	r.filters = h.filtersLocked(queues, kept)
	return r
}

// appendHolding appends the holding queues that some exchanges have for a purpose. The caller holds the topology lock.
func (h *Host) appendHolding(dst []*queue.Queue, exchanges []*router.HoldingExchange, purpose queue.HoldingPurpose) []*queue.Queue {
	for _, x := range exchanges {
		if q := h.Topology.Holding[HoldingKey{x.Exchange, purpose}]; q != nil { // else it has just been deleted
			dst = append(dst, q)
		}
	}
	return dst
}

// derive returns a route with other queues and the same filters.
func (r *Route) derive(h *Host, queues []*queue.Queue, remembering int) *Route {
	derived := h.newRoute(queues, r.delaying, remembering)
	derived.filters = r.filters
	return derived
}

// RouteTo is the route to some queues. The slice is the route's from then on.
func (h *Host) RouteTo(queues ...*queue.Queue) *Route { return h.newRoute(queues, 0, 0) }

func (h *Host) newRoute(queues []*queue.Queue, delaying, remembering int) *Route {
	r := &Route{Queues: queues, delaying: delaying, remembering: remembering}
	for _, q := range queues {
		r.ids = append(r.ids, q.ID)
		r.durable = r.durable || q.Durable
		r.replicated = r.replicated || q.Quorum || q.Stream
		if q.Stream {
			q.AsStream().NoteRoute()
			r.streams, r.streamIDs = append(r.streams, q), append(r.streamIDs, q.ID)
		}
	}
	if slices.ContainsFunc(r.Clients(), mayKeepTransient) {
		r.classic = &h.of.keeping
	}
	if len(queues) > internFrom {
		r.set = h.of.RouteSet(r.ids)
	}
	return r
}

// mayKeepTransient reports whether [schema.Keeping] applies to a queue. The host's hidden queues have no name.
func mayKeepTransient(q *queue.Queue) bool {
	return q.Durable && q.Name != "" && schema.MayKeepTransient(q.Name)
}

// routeByPurpose is the route to some queues, the last of which may be exchanges' own. The state lock is held.
func (h *Host) routeByPurpose(queues []*queue.Queue) *Route {
	var count [queue.ForHistory + 1]int
	for _, q := range queues {
		count[min(q.Rules().Holds, queue.ForHistory)]++
	}
	return h.newRoute(queues, count[queue.ForLater], count[queue.ForHistory])
}

// WithState is the route of a message that the host keeps beside as state of a client.
func (r *Route) WithState(h *Host) *Route {
	if with := r.withState.Load(); with != nil {
		return with
	}
	with := h.newRoute(append(slices.Clip(r.Queues), h.ClientKeys.holder()), r.delaying, r.remembering)
	with.keeping = 1
	r.withState.Store(with)
	return with
}

// headerNoStore is the header of messages that an x-recent-history exchange shall not remember.
const headerNoStore = "x-recent-history-no-store"

// ForMessage is the route of one message: not all want to be remembered (chapter 7.6).
func (r *Route) ForMessage(host *Host, h *amqp.Header) *Route {
	if r.remembering == 0 {
		return r
	}
	raw, _ := h.Headers()
	value, _, err := raw.Lookup(headerNoStore)
	if forget, ok := value.Bool(); err != nil || !ok || !forget {
		return r
	}
	return r.derive(host, r.Queues[:len(r.Queues)-r.remembering], 0)
}

// With is the route with further queues. Those that it already has are not repeated.
func (r *Route) With(h *Host, more []*queue.Queue) *Route {
	if len(more) == 0 {
		return r
	}
	queues := slices.Clone(r.Clients())
	seen := make(map[*queue.Queue]bool, len(queues)+len(more))
	for _, q := range queues {
		seen[q] = true
	}
	for _, q := range more {
		if !seen[q] {
			queues, seen[q] = append(queues, q), true
		}
	}
	if len(queues) == len(r.Clients()) {
		return r
	}
	return r.derive(h, append(queues, r.Queues[len(r.Clients()):]...), r.remembering)
}

// Without is the route without some of its queues. Exchanges' own are not asked about.
func (r *Route) Without(h *Host, left func(*queue.Queue) bool) *Route {
	clients := r.Clients()
	first := slices.IndexFunc(clients, left)
	if first < 0 {
		return r
	}
	open := slices.Clone(clients[:first])
	for _, q := range clients[first+1:] {
		if !left(q) {
			open = append(open, q)
		}
	}
	return r.derive(h, append(open, r.Queues[len(clients):]...), r.remembering)
}
