package state

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/locktime"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// State is what a log's records describe: users, virtual hosts, exchanges, queues and their messages. A leader changes it after each append
// and a [Replayer] changes it from the log, both with the same code.
type State struct {
	cfg Config
	// replay is the open Replayer, or nil. It changes only while a single goroutine uses the state.
	replay *Replayer
	// See promotion.go.
	reservedIDs, staleRules bool

	// Control holds users, permissions and virtual hosts. Writes hold the log's append lock; reads need no lock.
	Control *access.Control
	Used    Used // written under the same locks as Control
	repeats repeats
	// all is copy-on-write, under the same locks as Control.
	all atomic.Pointer[[]*Host]

	// CheckpointWanted asks for an early checkpoint, which lets queues free their entries. The checkpointer clears it.
	CheckpointWanted atomic.Bool

	Locks      locktime.Account // of the state locks of all hosts
	Duplicates atomic.Uint64    // messages that were dropped as duplicates since the start, by any of their queues
	Jumps      atomic.Int64     // since the start: see wal.Config.Jumps

	activity chan struct{} // capacity 1; see Activity

	events atomic.Pointer[Host] // see EventHost
	pools  pools

	// longRoutings is a semaphore for routings that continue after their first pause. It keeps half of the processors free, because Go
	// polls the network only every 10 ms while all are busy.
	longRoutings chan struct{}

	Index    *index.Store
	rebinds  atomic.Uint64 // numbers the calls of Host.Rebind; one series, because a Batch may serve one host after another
	sets     atomic.Uint64 // number of the last route set
	Segments atomic.Uint64 // segments begun since the start: see ConsumerNames
	Snapshot Snapshot      // guarded by the log's append lock
	changes  changes       // likewise
	history  history
	Arrivals Arrivals
	keeping  keeping
	erased   erasedLists

	dropped struct { // deleted queues that the index still has
		sync.Mutex
		queues []segment.QueueID
	}
}

// Config holds the settings that are not in the log.
type Config struct {
	// Follows makes it a follower's state: see following.go.
	Follows bool
	// Clustered makes every durable queue deliver only safe messages.
	Clustered bool
	// SkipSettlement is [queue.Agenda.SkipSettlement].
	SkipSettlement func() bool
	// Interrupted, if set, returns an error once requests should stop waiting for a checkpoint.
	Interrupted func() error

	LoopbackUsers    []string
	Logins           []access.Step
	TopicQueues      access.TopicQueues
	ConsumerTimeout  time.Duration // default for queues that set none
	DefaultQueueType policy.Type   // for virtual hosts that set none
	EveryReturnFails bool          // see queue.Rules
	SegmentSize      int64         // of the log
	Branches         BranchLimits
	Logger           *slog.Logger
	// MemoryLimit returns the broker's current memory limit in bytes. Nil or 0 means no limit.
	MemoryLimit func() int64
	// Now timestamps new records. Applying a record never calls it.
	Now func() int64
	// FromTimeOfDay, if set, converts the delivery time of a new message to the scale of Now.
	FromTimeOfDay func(ms int64) int64
	// DeliveryTimes is for the queues, and may be nil.
	DeliveryTimes queue.DeliveryTimes
	// Pause calls its argument between two appends, with the last record's LSN.
	Pause func(func(last segment.LSN))
	// InLog reports whether the log still has any record in a range.
	InLog func(segment.Range) bool
	// NewLeader, if set, is called for each new host, with the append lock held or during a replay.
	NewLeader func(*Host) Leader
}

// DefaultConsumerTimeout is a broker's default for Config.ConsumerTimeout.
const DefaultConsumerTimeout = 30 * time.Minute

func (c *Config) access() access.Config {
	return access.Config{LoopbackUsers: c.LoopbackUsers, Steps: c.Logins, TopicQueues: c.TopicQueues}
}

// New returns an empty state.
func New(cfg Config) *State {
	s := &State{cfg: cfg, Control: access.New(cfg.access())}
	s.longRoutings = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))
	s.activity = make(chan struct{}, 1)
	s.pools = newPools(&s.cfg)
	s.all.Store(new([]*Host))
	return s
}

// Beside returns an empty state with the same settings and its own index. It serves no clients.
func (s *State) Beside(store *index.Store) *State {
	cfg := s.cfg
	cfg.NewLeader, cfg.Logger = nil, slog.New(slog.DiscardHandler)
	other := New(cfg)
	other.Index = store
	return other
}

// Applied returns the last record whose changes a caller finds once it has the state lock.
func (s *State) Applied() (lsn segment.LSN) {
	s.cfg.Pause(func(last segment.LSN) { lsn = last })
	return lsn
}

// Activity returns a channel that receives a value when there is something to sample, such as a new [queue.Change].
func (s *State) Activity() <-chan struct{} { return s.activity }

// NoteActivity wakes the receiver of [State.Activity]. It never blocks.
func (s *State) NoteActivity() { chans.Signal(s.activity) }

// Hosts returns the virtual hosts. The slice is immutable.
func (s *State) Hosts() []*Host { return *s.all.Load() }

func (s *State) host(id uint32) *Host {
	for _, h := range s.Hosts() {
		if h.ID == id {
			return h
		}
	}
	return nil
}

// add creates a virtual host.
func (s *State) add(id uint32, name string) {
	h := newHost(s, id, name)
	if s.cfg.NewLeader != nil {
		h.leader = s.cfg.NewLeader(h)
	}
	all := append(slices.Clone(s.Hosts()), h)
	s.all.Store(&all)
}

// EventHost returns the virtual host to publish events to, or nil if nothing is bound to its event exchange.
func (s *State) EventHost() *Host { return s.events.Load() }

// setEventHost records whether anything is bound to a host's event exchange.
func (s *State) setEventHost(h *Host, bound bool) {
	if bound {
		s.events.Store(h)
	} else {
		s.events.CompareAndSwap(h, nil)
	}
}

// Forget empties the state, so that a recovery can start over.
func (s *State) Forget() {
	for _, h := range s.Hosts() {
		h.Memory.close()
	}
	s.all.Store(new([]*Host))
	s.events.Store(nil)
	s.history.History = History{}
	s.Arrivals.watch(nil, 0)
	s.Control.Publish(&access.State{})
	s.Used = Used{}
	s.repeats.clear()
	s.keeping.changes.Store(nil)
}

// drop notes that a queue was deleted.
func (s *State) drop(id segment.QueueID) {
	if r := s.recovery(); r != nil {
		r.deleted[id] = struct{}{}
	}
	s.dropped.Lock()
	s.dropped.queues = append(s.dropped.queues, id)
	s.dropped.Unlock()
}

// TakeDropped returns the queues that were deleted since the last call.
func (s *State) TakeDropped() []segment.QueueID {
	s.dropped.Lock()
	defer s.dropped.Unlock()
	dropped := s.dropped.queues
	s.dropped.queues = nil
	return dropped
}

// RouteSet numbers a list of queues, so that records can refer to it.
func (s *State) RouteSet(ids []segment.QueueID) *segment.RouteSet {
	return &segment.RouteSet{ID: s.sets.Add(1), Queues: ids}
}
