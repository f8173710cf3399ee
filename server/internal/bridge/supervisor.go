package bridge

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Config is what a [Supervisor] needs.
type Config struct {
	Broker *broker.Broker
	// Serve hands a connection to the broker's AMQP front end, and returns at once.
	Serve func(net.Conn)
	// Planners say which links should run.
	Planners []Planner
	// Resumers has an entry for each kind of link that is a [Leaver].
	Resumers map[Kind]Resumer
	Hosts    Hosts
	Logger   *slog.Logger
}

// Supervisor keeps the links running that its planners ask for. It is safe for concurrent use.
type Supervisor struct {
	// Immutable.
	cfg     Config
	wake    chan struct{}   // capacity 1
	serving context.Context // ends when the supervisor stops
	stop    context.CancelFunc
	patient context.Context // ends when the links' connections must close at once
	abort   context.CancelFunc

	workers     sync.WaitGroup
	lastPanic   atomic.Value  // the text that was logged last
	connections atomic.Uint64 // counts those to this broker, whose names must differ
	pages       pages
	cleanups    atomic.Int32 // calls of retryCleanup in progress
	hosts       atomic.Pointer[Hosts]
	followed    sync.Map   // the set of each *broker.VHost whose topology matters
	planning    sync.Mutex // held from taking the stale plans until the new ones apply; it comes before mu

	// Guarded by planning.
	firstPlanned time.Time
	paused       map[*broker.VHost][]Status

	mu struct { // a leaf lock: the broker's watchers take it
		sync.Mutex
		started  bool
		allStale bool
		stale    map[*broker.VHost]struct{}
		runners  map[Key]*runner
	}
}

// New returns a supervisor that runs nothing until Start is called. The caller must call Stop or Abort if it has called Start.
func New(cfg Config) *Supervisor {
	s := &Supervisor{cfg: cfg, wake: make(chan struct{}, 1), paused: make(map[*broker.VHost][]Status)}
	s.patient, s.abort = context.WithCancel(context.Background())
	s.serving, s.stop = context.WithCancel(s.patient)
	s.hosts.Store(&cfg.Hosts)
	s.mu.stale, s.mu.runners = make(map[*broker.VHost]struct{}), make(map[Key]*runner)
	return s
}

// Start starts the links, unless the supervisor has been stopped. It does not block.
func (s *Supervisor) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.started || s.serving.Err() != nil {
		return
	}
	s.cfg.Broker.WatchTopology(broker.TopologyWatcher{Changed: s.topologyChanged, AccessChanged: s.accessChanged})
	s.mu.started, s.mu.allStale = true, true
	chans.Signal(s.wake)
	s.workers.Go(s.run)
}

// Stop ends the links and waits for them. They may settle what is under way, for a short time and only until ctx ends.
func (s *Supervisor) Stop(ctx context.Context) {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	defer s.abort()
	defer context.AfterFunc(ctx, s.abort)()
	s.workers.Wait()
}

// Abort is Stop without the time to settle.
func (s *Supervisor) Abort() {
	s.abort()
	s.Stop(context.Background())
}

// Links describes the links, sorted by their keys.
func (s *Supervisor) Links() []Status {
	runners := s.currentRunners()
	all := s.pausedLinks() // second, so that a link whose pause ends meanwhile is not listed twice
	for _, r := range runners {
		if status, ok := r.status(); ok {
			all = append(all, status)
		}
	}
	slices.SortFunc(all, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Local, b.Local), cmp.Compare(a.Remote, b.Remote))
	})
	return all
}

// Restart has a link close its connections and start again. It reports whether there is such a link.
func (s *Supervisor) Restart(key Key) bool {
	s.replan()
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.mu.runners[key]
	return r != nil && r.restart()
}

// sourceTimeout is how long after a link's creation AwaitSources waits for it. Its source may be in a group without a leader.
const sourceTimeout = 10 * time.Second

// AwaitSources waits until the new links whose sources are in this broker have their queues and bindings there, or have failed. Whatever
// the caller publishes next then waits for those links. It does not wait for other brokers.
func (s *Supervisor) AwaitSources(ctx context.Context) {
	for _, r := range s.currentRunners() {
		j := r.wantedJob()
		if j == nil || j.Source.VHost == "" || chans.Closed(j.sourceTried) {
			continue
		}
		select {
		case <-j.sourceTried:
		case <-time.After(time.Until(j.created.Add(sourceTimeout))):
		case <-s.serving.Done():
		case <-ctx.Done():
		}
	}
}

// SetHosts changes the hosts that links may dial, and ends the connections to others.
func (s *Supervisor) SetHosts(h Hosts) {
	if old := s.hosts.Swap(&h); old.restricted != h.restricted || !slices.Equal(old.rules, h.rules) {
		for _, r := range s.runners() {
			r.review((*Attempt).hostsStillAllowed)
		}
	}
}

// currentRunners returns the runners after all changes that have been answered.
func (s *Supervisor) currentRunners() []*runner {
	s.replan()
	return s.runners()
}

func (s *Supervisor) runners() []*runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.mu.runners))
}

func (s *Supervisor) topologyChanged(vh *broker.VHost, c *state.Change) {
	if _, ok := s.followed.Load(vh); !ok || c.Op == schema.Bind { // after an unbind, an exchange may have deleted itself
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stale[vh] = struct{}{}
	chans.Signal(s.wake)
}

func (s *Supervisor) accessChanged(before, after *access.State) {
	for _, r := range s.runners() {
		r.reviewOwner(before, after)
	}
	s.markAllStale()
}

func (s *Supervisor) markAllStale() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.allStale = s.mu.started // nothing may be planned before Start
	chans.Signal(s.wake)
}

// restShare is how many times longer the supervisor rests than it has planned. A burst of declarations then costs little.
const restShare = 10

func (s *Supervisor) run() {
	for chans.Await(s.serving, s.wake) {
		start := time.Now()
		s.replan()
		chans.Sleep(s.serving, min(restShare*time.Since(start), time.Second))
	}
}

// replan brings the runners of the virtual hosts that have changed into line with their plans.
func (s *Supervisor) replan() {
	s.planning.Lock()
	defer s.planning.Unlock()
	s.mu.Lock()
	all, stale := s.mu.allStale, maps.Clone(s.mu.stale)
	s.mu.allStale = false
	clear(s.mu.stale)
	s.mu.Unlock()
	if !all && len(stale) == 0 {
		return
	}

	wanted, planned, present := make(map[Key]*Plan), make(map[string]bool), make(map[*broker.VHost]bool)
	for _, h := range s.cfg.Broker.Hosts() {
		if shard, _ := h.Shard(); shard > 0 { // the first shard runs the bridges
			continue
		}
		vh := h.Leader().(*broker.VHost)
		present[vh] = true
		if _, isStale := stale[vh]; all || isStale {
			planned[vh.Name] = s.plan(vh, wanted)
		}
	}
	for vh := range s.followed.Range {
		if !present[vh.(*broker.VHost)] {
			s.followed.Delete(vh)
		}
	}
	if err := s.pages.find(s.cfg.Broker, wanted); err != nil {
		s.cfg.Logger.Warn("cannot remove the sequence numbers of deleted bridges", "error", err)
	}
	resumed := s.beginHosts(present, planned, wanted)
	s.apply(wanted, resumed, func(vhost string) bool {
		done, tried := planned[vhost]
		return done || all && !tried // the host was deleted
	})
}

// beginHosts returns the runners with pending cleanups of the virtual hosts that begin to run links: at the first plan, or after a pause.
// It removes the plans of paused hosts from wanted.
func (s *Supervisor) beginHosts(present map[*broker.VHost]bool, planned map[string]bool, wanted map[Key]*Plan) map[Key]*runner {
	first := s.firstPlanned.IsZero()
	if first {
		s.firstPlanned = time.Now()
	}
	maps.DeleteFunc(s.paused, func(vh *broker.VHost, _ []Status) bool { return !present[vh] })
	resumed := make(map[Key]*runner)
	for vh := range present {
		_, wasPaused := s.paused[vh]
		switch done, tried := planned[vh.Name]; {
		case !tried || !first && !wasPaused:
		case IsPaused(vh):
			if s.paused[vh] = withhold(vh, wanted, s.firstPlanned); first {
				s.cfg.Logger.Warn("bridges are paused after a restore; 'millrace bridge resume' starts them", "vhost", vh.Name)
			}
		default:
			delete(s.paused, vh)
			if done { // otherwise its links would pass for removed
				s.resume(vh, resumed)
			}
		}
	}
	return resumed
}

// plan adds the plans of a virtual host to wanted. It returns false if a planner has panicked.
func (s *Supervisor) plan(vh *broker.VHost, wanted map[Key]*Plan) bool {
	s.followed.Store(vh, nil) // first, so that no change is missed
	followed := false
	err := s.contain(func() error {
		for _, planner := range s.cfg.Planners {
			plans, follows := planner(s.cfg.Broker, vh)
			followed = followed || follows
			for _, p := range plans {
				p.host = vh
				wanted[p.Key] = &p
			}
		}
		return nil
	})
	if err == nil && !followed {
		s.followed.Delete(vh)
	}
	return err == nil
}

// apply starts or changes the wanted links, and removes the others of the virtual hosts that were planned. It also starts the
// resumed runners, once they have their plans.
func (s *Supervisor) apply(wanted map[Key]*Plan, resumed map[Key]*runner, planned func(vhost string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Err() != nil {
		return
	}
	for key, r := range resumed {
		s.startLocked(r, wanted[key])
	}
	for key, r := range s.mu.runners {
		if wanted[key] == nil && planned(key.VHost) {
			r.want(nil)
		}
	}
	for key, plan := range wanted {
		if r := s.mu.runners[key]; r != nil {
			r.want(plan)
			continue
		}
		s.startLocked(newRunner(s, key), plan)
	}
}

func (s *Supervisor) startLocked(r *runner, plan *Plan) {
	r.want(plan)
	s.mu.runners[r.key] = r
	s.workers.Go(r.run)
}

// forget removes a runner that has ended, unless its link is wanted again.
func (s *Supervisor) forget(r *runner) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.wantedJob() != nil {
		return false
	}
	delete(s.mu.runners, r.key)
	return true
}
