package state

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// State is what the records of a log say there is: users, virtual hosts, exchanges, queues and their messages. Who leads
// changes it after an append, who follows or recovers by Apply; the same code does it.
type State struct {
	cfg Config
	// replay is the open Replayer, or nil. It changes only while a single goroutine uses the state.
	replay *Replayer

	// Control knows users, permissions and virtual hosts. It is written with the log's append lock held; anybody may read it.
	Control  *access.Control
	LastHost uint32 // the highest number that a virtual host has had; written as access is
	// all is replaced as a whole, never changed; written as access is.
	all atomic.Pointer[[]*Host]

	events atomic.Pointer[Host] // see EventHost

	// longRoutings has an element for each routing that runs after its first pause. Half of the processors stay free of them: Go looks
	// at the network only every 10 ms while all are busy.
	longRoutings chan struct{}

	Index    *index.Store
	sets     atomic.Uint64 // number of the last route set
	Segments atomic.Uint64 // counts the log's segments of this start: see naming
	Snapshot Snapshot      // guarded by the log's append lock
	changes  changes       // likewise

	dropped struct { // queues that were deleted and that the index still has
		sync.Mutex
		queues []segment.QueueID
	}
}

// Config says what is not in the log.
type Config struct {
	LoopbackUsers    []string
	Logins           []access.Step
	ConsumerTimeout  time.Duration // of queues that say nothing of it
	EveryReturnFails bool          // see queue.Rules
	SegmentSize      int64         // of the log
	Logger           *slog.Logger
	// Now stamps records that repeat what there is. Nothing that is applied reads it.
	Now func() int64
	// Pause calls back between two appends with the number of the last record.
	Pause func(func(last segment.LSN))
	// InLog reports whether the log still has a record of a range.
	InLog func(segment.Range) bool
	// Attend is called for each new host, with the append lock held or in a recovery; nil serves nobody.
	Attend func(*Host) Leader
}

func New(cfg Config) *State {
	s := &State{cfg: cfg, Control: access.New(access.Config{LoopbackUsers: cfg.LoopbackUsers, Steps: cfg.Logins})}
	s.longRoutings = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))
	s.all.Store(new([]*Host))
	return s
}

// Beside is an empty state with the same settings, which serves nobody and replays over an index of its own.
func (s *State) Beside(store *index.Store) *State {
	cfg := s.cfg
	cfg.Attend, cfg.Logger = nil, slog.New(slog.DiscardHandler)
	other := New(cfg)
	other.Index = store
	return other
}

// Hosts returns the virtual hosts. The slice is not changed by anybody.
func (s *State) Hosts() []*Host { return *s.all.Load() }

func (s *State) host(id uint32) *Host {
	for _, h := range s.Hosts() {
		if h.ID == id {
			return h
		}
	}
	return nil
}

// add makes a new virtual host.
func (s *State) add(id uint32, name string) {
	h := newHost(s, id, name)
	if s.cfg.Attend != nil {
		h.leader = s.cfg.Attend(h)
	}
	all := append(slices.Clone(s.Hosts()), h)
	s.all.Store(&all)
}

// EventHost is the virtual host to which events are to be published, nil while nobody is bound to hear of them.
func (s *State) EventHost() *Host { return s.events.Load() }

// heard says whether anybody is bound to a host's exchange for events.
func (s *State) heard(h *Host, anybody bool) {
	if anybody {
		s.events.Store(h)
	} else {
		s.events.CompareAndSwap(h, nil)
	}
}

// Forget empties the state, for a recovery that begins anew.
func (s *State) Forget() {
	s.all.Store(new([]*Host))
	s.events.Store(nil)
	s.Control.Publish(&access.State{})
}

// drop notes that a queue was deleted.
func (s *State) drop(id segment.QueueID) {
	if s.replay != nil {
		s.replay.deleted[id] = struct{}{}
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

// RouteSet gives a list of queues a number under which the log's records can refer to it.
func (s *State) RouteSet(ids []segment.QueueID) *segment.RouteSet {
	return &segment.RouteSet{ID: s.sets.Add(1), Queues: ids}
}
