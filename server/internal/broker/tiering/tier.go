package tiering

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Writer uploads fragments for one group during one term.
type Writer interface {
	// Origin returns the group and the line for new runs, or why nothing may be uploaded now. It does not block.
	Origin() (cold.Origin, error)
	// Verify returns an error unless the target is present, and still this broker's.
	Verify(ctx context.Context) error
	// Put returns when a fragment is stored and checked, or ctx has ended. It may be repeated.
	Put(ctx context.Context, o cold.Object, content []byte) error
}

// Target is where a broker keeps the cold parts of its streams. The zero value is none.
type Target struct {
	Pool   *Pool  // reads; nil without a target
	Writer Writer // nil without a continuous backup
	// ReadsElsewhere says that some fragments may be in a place that is only read.
	ReadsElsewhere bool
}

// Config connects a tier to its broker.
type Config struct {
	Target
	Store  *store.Store
	Now    func() int64 // in ms
	Logger *slog.Logger
	// MaxHistoryTime bounds how long a message outlasts its stream's maximum age. 0 is no limit.
	MaxHistoryTime time.Duration
	// MayAppend reports false during a handover, and while a node of the cluster would refuse the records.
	MayAppend func() bool
	// AwaitsRepair reports whether other nodes have a sound copy of a record that cannot be read.
	AwaitsRepair func(segment.LSN) bool
}

// stepsAtOnce is how many streams may be taking a step.
const stepsAtOnce = 32

// Tier is the cold tier of one group during one term. Safe for concurrent use.
type Tier struct {
	cfg      Config
	ctx      context.Context // ends with Run
	cancel   context.CancelFunc
	kick     chan struct{}       // capacity 1
	steps    *semaphore.Weighted // a step holds 1
	problems problems

	firstRun  atomic.Uint64 // the record with which this term began its first run, or 0
	inUse     atomic.Bool   // a stream has taken a step
	diskShort atomic.Bool

	mu      sync.Mutex // held while a goroutine is started
	running sync.WaitGroup
}

// New returns a tier that does nothing before Run.
func New(cfg Config) *Tier {
	t := &Tier{cfg: cfg, kick: make(chan struct{}, 1), steps: semaphore.NewWeighted(stepsAtOnce)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

func (t *Tier) term() *group.Term { return t.cfg.Store.Term() }

// Wake says that [queue.Agenda.TakeTiering] has a stream.
func (t *Tier) Wake() { chans.Signal(t.kick) }

// Run works on the streams until stop is closed, and waits for all goroutines of the tier. It has no timer.
func (t *Tier) Run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(t.ctx, stop)
	defer cancel()
	for chans.Await(ctx, t.kick) {
		for more := true; more; {
			more = false
			for _, h := range t.cfg.Store.Hosts() {
				more = t.startStep(ctx, h) || more
			}
		}
	}
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}

// start starts a goroutine, unless the tier has stopped.
func (t *Tier) start(run func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil {
		t.running.Go(run)
	}
}

// startStep reports false if no stream of the host needs one.
func (t *Tier) startStep(ctx context.Context, h *state.Host) bool {
	h.LockQueues()
	q := h.Queues.Agenda.TakeTiering()
	var s *stream
	if q != nil {
		s = t.streamOf(h, q)
	}
	h.UnlockQuiet()
	if q == nil || t.steps.Acquire(ctx, 1) != nil {
		return false
	}
	if !t.inUse.Swap(true) {
		t.diskShort.Store(t.cfg.Store.Disk.IsShort())
	}
	t.start(func() {
		defer t.steps.Release(1)
		s.step(ctx)
	})
	return true
}

// CheckDisk makes the streams yield their local-bytes to publishers while the disk is nearly full. Call it regularly.
func (t *Tier) CheckDisk() {
	if !t.inUse.Load() {
		return
	}
	if short := t.cfg.Store.Disk.IsShort(); t.diskShort.Swap(short) == short {
		return
	}
	for _, h := range t.cfg.Store.Hosts() {
		for q := range h.QueuesInTurn {
			if q.Stream {
				q.AsStream().Tiering().Reexamine()
				h.UnlockAndDispatch()
				h.LockQueues()
			}
		}
	}
}

// OnlyCopies implements [cold.Streams].
func (t *Tier) OnlyCopies() (needs []cold.Need) {
	for _, p := range t.parts() {
		var all cold.Needs
		all.Add(p.Part, endOfLog)
		for _, need := range all.Runs {
			if need.End = min(need.End, p.Local.Offset); need.From < need.End {
				needs = append(needs, need)
			}
		}
	}
	return needs
}
