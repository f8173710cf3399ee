package state

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Host is a virtual host: a name space of exchanges and queues, with one order of events.
type Host struct {
	// Immutable.
	ID     uint32
	Name   string
	of     *State
	leader Leader

	traced atomic.Bool // written as access is

	// Written with this lock and the log's append lock held, read under either.
	Topology struct {
		sync.RWMutex
		Router   *router.Router[*queue.Queue]
		Holding  map[HoldingKey]*queue.Queue // exchanges' own queues, which the router does not know
		Policies policy.Set
		rebound  map[*queue.Queue]uint64 // what rebinds was for each at its last Rebind; guarded by this lock alone
		// deleted: the log knows nothing of the host any more, and must not be told of anything in it.
		Deleted bool

		scratch struct { // of Commit
			batch   segment.Batch
			encoded []byte
		}
	}

	declarers declarers     // of the queues
	rebinds   atomic.Uint64 // counts calls of Rebind; written with the topology lock held

	// How many there were after the last change of the topology: for limits of all hosts together.
	ExchangeCount, QueueCount atomic.Int64

	stateRoute atomic.Pointer[Route] // to the queue of client state; nil as long as there is none

	Retimed atomic.Uint64 // counts queues that got all their deadlines: the topology snapshot tells of those that did not

	// Guards the contents of the queues, and every queue.Session and queue.Consumer of this host.
	Queues struct {
		sync.Mutex
		ByID    map[segment.QueueID]*queue.Queue
		Agenda  *queue.Agenda
		clients clientState
	}
}

// Leader serves the clients of a host: the broker that leads. Who follows has none.
type Leader interface {
	// Unlock makes the deliveries that have become possible, and lets go of the state lock.
	Unlock()
	// Cancelled hears which consumers a deleted queue had. The state lock is held.
	Cancelled(of *queue.Queue, consumers []*queue.Consumer)
	// ClientState hears of each change of what is kept for clients: which record has what is under a key now, 0 if there is nothing
	// any more. The state lock is held.
	ClientState(key string, lsn segment.LSN)
	// SendingFloor is the lowest record that a client has yet to be sent, and AppendSending adds what of a range of the log
	// clients may have yet to be sent.
	SendingFloor() segment.LSN
	AppendSending(dst []segment.Range, from, to segment.LSN) []segment.Range
}

// Leader is who serves the host's clients, nil where nobody is served.
func (h *Host) Leader() Leader { return h.leader }

// noLeader is the Leader of a host that serves no clients.
type noLeader struct{ host *Host }

func (n noLeader) Unlock()                                 { n.host.Queues.Unlock() }
func (noLeader) Cancelled(*queue.Queue, []*queue.Consumer) {}
func (noLeader) ClientState(string, segment.LSN)           {}
func (noLeader) SendingFloor() segment.LSN                 { return ^segment.LSN(0) }

func (noLeader) AppendSending(dst []segment.Range, _, _ segment.LSN) []segment.Range { return dst }

func newHost(of *State, id uint32, name string) *Host {
	h := &Host{ID: id, Name: name, of: of}
	h.leader = noLeader{h}
	h.Topology.Router = NewRouter(name)
	h.Topology.Holding = make(map[HoldingKey]*queue.Queue)
	h.Count()
	h.Queues.ByID = make(map[segment.QueueID]*queue.Queue)
	h.Queues.Agenda = &queue.Agenda{}
	return h
}

// Unlock releases the state lock through the leader, which first makes any deliveries that have become possible.
func (h *Host) Unlock() { h.leader.Unlock() }

// predeclared reports whether every virtual host has the exchange from the start (chapter 6.1).
func predeclared(exchange string) bool { return exchange == "" || IsReserved(exchange) }

// IsReserved reports whether a name belongs to the broker (EXCH-04, QUEUE-05).
func IsReserved(name string) bool { return strings.HasPrefix(name, "amq.") }

// NewRouter makes the router of a virtual host in which nothing has been declared.
func NewRouter(vhost string) *router.Router[*queue.Queue] {
	r := router.New[*queue.Queue]()
	for _, x := range router.PredeclaredIn(vhost) {
		if _, err := r.Declare(x); err != nil {
			panic(err) // predeclared exchanges are equivalent to themselves
		}
	}
	return r
}

// Traced reports whether what clients publish and get here is copied to amq.rabbitmq.trace.
func (h *Host) Traced() bool { return h.traced.Load() }

// Count notes how many exchanges and queues there are, and whether anybody is bound to hear of events. The topology may be read.
func (h *Host) Count() {
	h.ExchangeCount.Store(int64(h.Topology.Router.CountExchanges()))
	h.QueueCount.Store(int64(h.Topology.Router.CountQueues()))
	if h.Name == router.EventVHost {
		heard, _ := h.Topology.Router.InUse(router.EventExchange)
		h.of.heard(h, heard)
	}
}

// QueuesInTurn yields the queues that there are, those of exchanges among them, with the state lock held. It
// lets go of the lock now and then, so that nobody waits long for it; so may the caller, and must then have it
// again when it goes on. A queue that is deleted meanwhile is not yielded.
func (h *Host) QueuesInTurn(yield func(*queue.Queue) bool) {
	const atOnce = 64
	var all hostView
	deleted := false
	h.of.cfg.Pause(func(segment.LSN) {
		if deleted = h.Topology.Deleted; !deleted {
			all = h.viewLocked()
		}
	})
	if deleted {
		return
	}
	h.Queues.Lock()
	defer h.Queues.Unlock()
	i := 0
	for q := range all.queues {
		if i++; i%atOnce == 0 {
			h.Queues.Unlock()
			h.Queues.Lock()
		}
		if h.Queues.ByID[q.ID] == q && !yield(q) {
			return
		}
	}
}

// QueueNamed returns nil if there is no such queue. The caller does not hold the topology lock.
func (h *Host) QueueNamed(name string) *queue.Queue {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q, _ := h.Topology.Router.Queue(name)
	return q
}
