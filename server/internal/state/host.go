package state

import (
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Host is a virtual host: a namespace of exchanges and queues with a single order of events.
//
// Host itself applies topology records, and routes. Deduplication keys, transactions and client state are messages in hidden queues,
// with parts that index them in memory: Windows, Branches and ClientKeys. So checkpoints, compaction, replication and backups need no code for
// them, and each part recovers by reading its queue. Only a part's own files use its fields.
//
// All queues and those three parts share one state lock. A batch takes it while it still holds the append lock, so batches take effect in log order,
// and each at once, however many queues it reaches. With a lock for each queue, a publish, a transaction or a dead letter would have to
// take several. The price is that long jobs must release the lock between steps: see [Host.QueuesInTurn].
type Host struct {
	// Immutable.
	ID     uint32
	Name   string
	Memory Memory
	// Dropped has the dead letters that no queue took.
	Dropped DropNotices
	// Evictions has the limits that have made the broker forget something.
	Evictions Evictions
	of        *State
	leader    Leader

	traced                  atomic.Bool  // written under the same locks as State.Control
	transactionID, sequence headerSwitch // likewise
	shard, shards           atomic.Int32 // likewise

	// Transfers is read-locked from taking messages for a move or for dead-lettering until the log has their copies. An undo that
	// removes copies locks it, so that none moves on unseen. It comes before the topology lock.
	Transfers sync.RWMutex

	// Written with this lock and the log's append lock held, read under either.
	Topology struct {
		sync.RWMutex
		Router   Router
		Holding  map[HoldingKey]*queue.Queue // holding queues, which the router does not know
		Policies policy.Set
		rebound  map[*queue.Queue]uint64 // the value of rebinds at each queue's last Rebind; guarded by this lock alone
		// Deleted is set once the log has the host's deletion. No more records about the host may be appended.
		Deleted bool

		scratch struct { // for Commit
			batch   segment.Batch
			encoded []byte
		}
		declared rulesCache // for prepare; guarded by the write lock
	}

	// The parts.
	IndexMemory IndexMemory
	Windows     Windows
	Branches    Branches
	ClientKeys  ClientKeys
	Successors  Successors
	missed      missedQueues
	commands    commands
	declarers   declarers     // of the queues
	rebinds     atomic.Uint64 // the number of the last Rebind; written with the topology lock held

	// Counts after the last topology change, for the broker-wide limits.
	ExchangeCount, QueueCount atomic.Int64

	// WasDeleted is set if the log may have a deletion of this very host.
	WasDeleted atomic.Bool

	hadHistoryTime atomic.Bool // a queue has had that rule since the start

	policyChanges uint64        // counts applied policy records; guarded like Topology
	lastPolicy    segment.LSN   // the record of the latest of policyChanges
	rulesApplied  atomic.Uint64 // the value of policyChanges whose rules all queues have

	Retimed atomic.Uint64 // counts queues that finished updating their deadlines; snapshots mark the unfinished ones

	stateLock stateLock
	Queues    struct {
		ByID   map[segment.QueueID]*queue.Queue
		Agenda *queue.Agenda
		pager  index.Pager

		unnotified []cancellation // see DeletionFailed
	}
}

// Leader serves a host's clients. Package broker implements it.
type Leader interface {
	// UnlockAndDispatch makes any deliveries that have become possible, and releases the state lock.
	UnlockAndDispatch()
	// UnlockAndDispatchAt does the same as of a time in ms, which decides what has expired.
	UnlockAndDispatchAt(ms int64)
	// Cancelled receives the consumers that a queue has ended, by its deletion or by new rules. The state lock is held.
	Cancelled(of *queue.Queue, consumers []*queue.Consumer)
	// ClientState receives each change of client state: the record that now holds the key's value, or 0. The state lock is held.
	ClientState(key string, lsn segment.LSN)
	// WakeAt asks for calls of the parts' Sweep methods at the given time. The state lock is held.
	WakeAt(ms int64)
	// EachUnsent calls visit for each connection that has records to send. visit must not block, or keep the slice.
	EachUnsent(visit func([]segment.LSN))
}

// Leader returns the host's leader. It is never nil: a host without clients has one that does nothing.
func (h *Host) Leader() Leader { return h.leader }

// Control returns the broker's access control.
func (h *Host) Control() *access.Control { return h.of.Control }

// noLeader is the Leader of a host that serves no clients.
type noLeader struct{ host *Host }

func (n noLeader) UnlockAndDispatch() {
	n.host.Queues.Agenda.Dismiss()
	n.host.UnlockUnchecked() // this is the dispatch
}

func (n noLeader) UnlockAndDispatchAt(int64) { n.UnlockAndDispatch() }

func (noLeader) Cancelled(*queue.Queue, []*queue.Consumer) {}
func (noLeader) ClientState(string, segment.LSN)           {}
func (noLeader) WakeAt(int64)                              {}
func (noLeader) EachUnsent(func([]segment.LSN))            {}

func newHost(of *State, id uint32, name string) *Host {
	h := &Host{ID: id, Name: name, Memory: of.openMemory(name), of: of}
	h.leader, h.stateLock.Account, h.Dropped.host, h.Evictions.host = noLeader{h}, &of.Locks, h, h
	h.IndexMemory.host, h.Windows.host, h.Branches.host, h.ClientKeys.host, h.Successors.host = h, h, h, h, h
	h.Topology.Router = NewRouter(name)
	h.Topology.Holding = make(map[HoldingKey]*queue.Queue)
	h.Count()
	h.Queues.ByID = make(map[segment.QueueID]*queue.Queue)
	h.Queues.Agenda = &queue.Agenda{
		OnChange: of.NoteActivity, Now: of.cfg.Now, KeyLimit: h.IndexMemory.Limit, KeepsTransient: h.KeepsTransientIn, SkipSettlement: of.cfg.SkipSettlement,
	}
	h.Queues.Agenda.DeliveryTimes = of.cfg.DeliveryTimes
	h.Queues.pager.Limit = h.IndexMemory.Limit
	return h
}

// predeclared reports whether every virtual host starts with the exchange (chapter 6.1).
func predeclared(exchange string) bool { return exchange == "" || IsReserved(exchange) }

// IsReserved reports whether a name belongs to the broker (EXCH-04, QUEUE-05).
func IsReserved(name string) bool { return strings.HasPrefix(name, "amq.") }

// NewRouter returns the router of a new virtual host.
func NewRouter(vhost string) TrialRouter {
	r := NewTrialRouter()
	for _, x := range router.PredeclaredIn(vhost) {
		if _, err := r.Declare(x); err != nil {
			panic(err) // predeclared exchanges are equivalent to themselves
		}
	}
	return r
}

// Traced reports whether publishes and deliveries are copied to amq.rabbitmq.trace.
func (h *Host) Traced() bool { return h.traced.Load() }

// Shard returns the number of the shard that this group holds, and how many the virtual host has. That is 1 unless it is sharded.
func (h *Host) Shard() (own, count int) { return int(h.shard.Load()), max(int(h.shards.Load()), 1) }

// Count updates the exchange and queue counts and the event host. The caller must be allowed to read the topology.
func (h *Host) Count() {
	h.ExchangeCount.Store(int64(RouterOf(h).CountExchanges()))
	h.QueueCount.Store(int64(RouterOf(h).CountQueues()))
	if h.Name == router.EventVHost {
		bound, _ := h.Topology.Router.InUse(router.EventExchange)
		h.of.setEventHost(h, bound)
	}
}

// currentQueues returns the queues that exist now, including holding queues. Iterating needs no lock.
func (h *Host) currentQueues() iter.Seq[*queue.Queue] {
	all := slices.Values([]*queue.Queue(nil))
	h.of.cfg.Pause(func(segment.LSN) {
		if !h.Topology.Deleted {
			all = new(h.viewLocked()).queues
		}
	})
	return all
}

// QueuesInTurn yields every queue, including holding queues, with the state lock held. It releases the lock periodically to keep waits
// short. The caller may do so too, but must hold it again before continuing. Queues deleted meanwhile are skipped.
func (h *Host) QueuesInTurn(yield func(*queue.Queue) bool) {
	const atOnce = 64
	all := h.currentQueues()
	h.LockQueues()
	defer h.UnlockQuiet()
	i := 0
	for q := range all {
		if i++; i%atOnce == 0 {
			h.UnlockQuiet()
			h.LockQueues()
		}
		if h.Queues.ByID[q.ID] == q && !yield(q) {
			return
		}
	}
}
