package cluster

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
)

// Hub makes idle groups cheap. Their cost is mostly that of waking the process, so the replicas of a hub tick together, and their
// heartbeats, answers and reports share one connection to each node. All other messages keep their group's own control connection, where
// an acknowledgement never waits for another group. The shared connection is only a shortcut: a replica uses its own whenever either
// of the two is down.
//
// The hub never waits for a replica: see [replica.visit]. The nodes do not align their ticks with each other, because two followers
// would then often call an election at the same moment.
//
// The zero value is ready, and has goroutines only while it has replicas. These must agree in Name, Peers, Dial, ElectionTimeout and
// Settings.
type Hub struct {
	replicas atomic.Pointer[[]*replica] // copied for each change
	settings atomic.Pointer[settings]

	mu      sync.Mutex // a leaf lock
	running *hubRun    // nil without replicas
}

// hubRun lasts from a hub's first replica until its last one has gone.
type hubRun struct {
	// Immutable.
	began   time.Time
	tick    time.Duration
	dial    func(ctx context.Context, peer string) (net.Conn, error)
	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu     sync.Mutex // a leaf lock
	trunks []*trunk   // only grows
}

func (h *Hub) all() []*replica {
	if all := h.replicas.Load(); all != nil {
		return *all
	}
	return nil
}

// attach makes a replica tick and receive, until detach is called.
func (h *Hub) attach(r *replica) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil {
		run := &hubRun{began: time.Now(), tick: r.tickLength(), dial: r.cfg.Dial}
		run.ctx, run.cancel = context.WithCancel(context.Background())
		run.workers.Go(func() { h.tickAll(run) })
		h.running = run
	}
	r.hub = h.running
	h.replicas.Store(new(append(slices.Clip(h.all()), r)))
}

func (h *Hub) detach(r *replica) {
	h.mu.Lock()
	rest := slices.DeleteFunc(slices.Clone(h.all()), func(x *replica) bool { return x == r })
	h.replicas.Store(&rest)
	if len(rest) == 0 {
		h.running = nil
	}
	h.mu.Unlock()
	if len(rest) == 0 {
		r.hub.stop()
	}
}

func (run *hubRun) stop() {
	run.mu.Lock()
	run.cancel()
	run.mu.Unlock()
	run.workers.Wait()
}

// tickAll is the hub's goroutine. While all of several groups have a leader, it sleeps through the tick between two heartbeats.
func (h *Hub) tickAll(run *hubRun) {
	timer := time.NewTimer(run.tick)
	defer timer.Stop()
	for skip := false; chans.Await(run.ctx, timer.C); {
		all, t := h.all(), tick{number: int64(time.Since(run.began) / run.tick), afterSkip: skip}
		skip = len(all) > 1 && t.number%consensus.HeartbeatTicks == 0
		for _, r := range all {
			// Ticks must not pile up behind a held mutex. Many at once would let a follower vote during its leader's lease.
			if r.hub == run && r.ticking.CompareAndSwap(false, true) && !r.visit(func() { r.tickLocked(t) }) {
				r.ticking.Store(false)
			}
			skip = skip && r.steady.Load()
		}
		run.flush()
		next := t.number + 1
		if skip {
			next++
		}
		timer.Reset(time.Until(run.timeOf(next)))
	}
}

// timeOf returns when a tick is due.
func (run *hubRun) timeOf(number int64) time.Time {
	return run.began.Add(time.Duration(number) * run.tick)
}

// visit calls fn with the replica's mutex held, and never waits. If the mutex is taken, it leaves fn to the replica's own goroutine, or
// returns false if that has too much to do. The caller must flush the hub afterwards.
func (r *replica) visit(fn func()) bool {
	if !r.mu.TryLock() {
		select {
		case r.visits <- fn:
			return true
		default:
			return false
		}
	}
	r.visitLocked(fn)
	tell := r.notify || r.notifyLeased
	r.mu.Unlock()
	if tell { // the term calls the broker, which may wait
		chans.Signal(r.wakeVisitor)
	}
	return true
}

func (r *replica) visitLocked(fn func()) {
	if r.raft.Running() && r.ctx.Err() == nil {
		r.visited = true
		fn()
		r.visited = false
	}
}

// finishVisits is the goroutine that does the part of the hub's visits that may wait.
func (r *replica) finishVisits() {
	defer r.cfg.Hub.detach(r)
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.wakeVisitor:
			r.mu.Lock()
		case fn := <-r.visits:
			r.mu.Lock()
			r.visitLocked(fn)
		}
		r.unlock()
		r.hub.flush()
	}
}

// rest waits until the next multiple of d by the hub's clock, so that all replicas wake together. It returns false if the replica ends.
func (r *replica) rest(d time.Duration) bool {
	return chans.Sleep(r.ctx, d-time.Since(r.hub.began)%d)
}

// settings is a reading of the settings that should be equal on all nodes.
type settings struct {
	values *map[string]string // the same pointer for as long as they do not change
	at     time.Time
}

// readSettings returns the node's settings. The replicas that ask at about the same time share a reading.
func (h *Hub) readSettings(cfg *Config) *map[string]string {
	last := h.settings.Load()
	if last != nil && time.Since(last.at) < measureEvery/2 {
		return last.values
	}
	values := map[string]string{"cluster-peers": strings.Join(cfg.Peers.Names(), ",")}
	maps.Copy(values, cfg.Settings())
	next := &settings{&values, time.Now()}
	if last != nil && maps.Equal(*last.values, values) {
		next.values = last.values
	}
	h.settings.Store(next)
	return next.values
}
