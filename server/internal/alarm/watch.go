package alarm

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// Set is a set of alarms; zero is none.
type Set uint32

const (
	// Memory is low.
	Memory Set = 1 << iota
	// Disk is low.
	Disk
)

// String is the reason that clients are told (CONN-21).
func (s Set) String() string {
	switch s {
	case Memory:
		return "low on memory"
	case Disk:
		return "low on disk"
	case Memory | Disk:
		return "low on memory & disk"
	}
	return ""
}

// Config says what is watched. The zero value watches nothing but the log's refusals.
type Config struct {
	// Memory is how many bytes the process may hold before the alarm; zero is without limit.
	Memory Limit
	// DiskFree is how many bytes must be free where Folder is; zero is no limit.
	DiskFree uint64
	Folder   string
	// Every is the time between two looks, a second by default.
	Every  time.Duration
	Logger *slog.Logger
	// Changed, if not nil, hears which alarms have begun and which have ended. It must not wait, nor call the Watch.
	Changed func(raised, cleared Set)

	Sources Sources
}

// Sources supply the measurements. Held and Collect default to the runtime's; Free is needed if the disk has a limit.
type Sources struct {
	// Held is how many bytes of memory the process holds.
	Held func() uint64
	// Unread, if not nil, is the part of Held that is clients' unread input. It does not count towards the limit: an alarm stops the
	// reading, and so would never end.
	Unread func() uint64
	// Collect frees what can be freed.
	Collect func()
	// Free is how many bytes the file system of a folder has room for.
	Free func(folder string) (uint64, error)
}

func (c Config) withDefaults() Config {
	if c.Every == 0 {
		c.Every = time.Second
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Sources.Held == nil {
		c.Sources.Held = Held
	}
	if c.Sources.Collect == nil {
		c.Sources.Collect = collect
	}
	return c
}

// Watch knows which alarms are active. Safe for concurrent use.
type Watch struct {
	// Immutable.
	cfg Config

	limit    atomic.Uint64 // of memory, in bytes; 0 for none
	diskFree atomic.Uint64 // how much of the disk must be free, in bytes; 0 for no limit
	active   atomic.Uint32 // the Set; moves under mu
	idle     atomic.Bool   // the next look is far away
	noticed  chan struct{} // capacity 1: it is not any more

	mu struct {
		sync.Mutex
		low       Set           // what the last look found
		full      int           // how many wait for room in the log
		peersFull bool          // see SetPeersFull
		changed   chan struct{} // closed when active changes
		postponed []postponed   // work that the log had no room for
	}

	collected time.Time // when garbage was last collected for the alarm's sake; owned by Run
}

// New makes a Watch that has not looked yet.
func New(cfg Config) *Watch {
	w := &Watch{cfg: cfg.withDefaults(), noticed: make(chan struct{}, 1)}
	w.SetLimits(cfg.Memory, cfg.DiskFree)
	w.mu.changed = make(chan struct{})
	return w
}

// SetLimits changes what the next look goes by.
func (w *Watch) SetLimits(memory Limit, diskFree uint64) {
	w.limit.Store(memory.InBytes())
	w.diskFree.Store(diskFree)
}

// MemoryLimit returns the memory limit in bytes, or 0 if there is none.
func (w *Watch) MemoryLimit() int64 { return int64(min(w.limit.Load(), math.MaxInt64)) }

// DiskFree is how many bytes of the disk must be free.
func (w *Watch) DiskFree() uint64 { return w.diskFree.Load() }

// Active are the alarms that are active now: one atomic load.
func (w *Watch) Active() Set { return Set(w.active.Load()) }

// Look returns the active alarms, and a channel that is closed when they are others.
func (w *Watch) Look() (Set, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Active(), w.mu.changed
}

// Full raises the alarm for a log that has refused an append for lack of space. The caller calls done when
// it stops waiting. The alarm lasts while any caller waits.
func (w *Watch) Full() (done func()) {
	w.update(func() { w.mu.full++ })
	return sync.OnceFunc(func() { w.update(func() { w.mu.full-- }) })
}

// SetPeersFull raises or clears the disk alarm for the other nodes of a cluster, which have too little room to form a majority.
func (w *Watch) SetPeersFull(full bool) { w.update(func() { w.mu.peersFull = full }) }

// OwnDiskFull reports whether this node's disk is a reason for the disk alarm.
func (w *Watch) OwnDiskFull() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.low&Disk != 0 || w.mu.full > 0
}

// DiskLow reports whether the disk alarm has another reason than the callers of Full. Such a caller would wait for itself if it waited for
// the end of the alarm.
func (w *Watch) DiskLow() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.low&Disk != 0 || w.mu.peersFull
}

// Run looks until stop is closed, and calls looked, if not nil, after each look. looked reports whether anything happens that could
// raise an alarm. If not, the next look comes later, or when Notice is called.
func (w *Watch) Run(stop <-chan struct{}, looked func() (busy bool)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-stop:
			return
		case <-w.noticed:
			timer.Reset(w.cfg.Every)
			continue
		case <-timer.C:
		}
		w.Check()
		if looked == nil || looked() || w.Active() != 0 {
			timer.Reset(w.cfg.Every)
			continue
		}
		timer.Reset(w.cfg.Every * idlePace)
		w.idle.Store(true)
	}
}

// idlePace is how many times longer the pauses between two looks are while nothing happens. Each look wakes about five threads.
const idlePace = 4

// Notice says that something happens again.
func (w *Watch) Notice() {
	if w.idle.Load() && w.idle.CompareAndSwap(true, false) {
		chans.Signal(w.noticed)
	}
}

// collectEvery is the time between two collections of garbage while memory is low. Each costs a full cycle
// of the collector, and publishers, who make most of the garbage, stand still meanwhile.
const collectEvery = 5 * time.Second

// Check looks now. It must not be called while Run runs.
func (w *Watch) Check() {
	var low Set
	if w.memoryLow() {
		low |= Memory
	}
	if w.diskLow() {
		low |= Disk
	}
	w.update(func() { w.mu.low = low })
}

func (w *Watch) memoryLow() bool {
	limit := w.limit.Load()
	if limit == 0 || w.cfg.Sources.Held() <= limit {
		return false
	}
	if unread := w.cfg.Sources.Unread; unread != nil {
		if limit += unread(); w.cfg.Sources.Held() <= limit {
			return false
		}
	}
	if now := time.Now(); w.Active()&Memory == 0 || now.Sub(w.collected) >= collectEvery {
		w.collected = now
		w.cfg.Sources.Collect()
	}
	return w.cfg.Sources.Held() > limit
}

func (w *Watch) diskLow() bool {
	limit := w.diskFree.Load()
	if limit == 0 {
		return false
	}
	free, err := w.cfg.Sources.Free(w.cfg.Folder)
	if err != nil { // without an answer the last one stands
		w.cfg.Logger.Warn("free disk space could not be determined", "folder", w.cfg.Folder, "error", err)
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.mu.low&Disk != 0
	}
	return free < limit
}

// update changes what the alarms follow from, and makes known which have begun and which have ended.
func (w *Watch) update(change func()) {
	w.mu.Lock()
	change()
	raised, cleared := w.switchLocked()
	w.mu.Unlock()
	if raised != 0 { // the figures are those of a disk, which may take its time
		w.cfg.Logger.Warn("alarm: publishers are blocked", append([]any{"reason", raised.String()}, w.Figures().of(raised)...)...)
	}
	if cleared != 0 {
		w.cfg.Logger.Info("alarm cleared", "reason", cleared.String())
	}
}

func (w *Watch) switchLocked() (raised, cleared Set) {
	now := w.mu.low
	if w.mu.full > 0 || w.mu.peersFull {
		now |= Disk
	}
	before := Set(w.active.Swap(uint32(now)))
	if before == now {
		return 0, 0
	}
	close(w.mu.changed)
	w.mu.changed = make(chan struct{})
	raised, cleared = now&^before, before&^now
	if w.cfg.Changed != nil {
		w.cfg.Changed(raised, cleared)
	}
	return raised, cleared
}

// Figures are what the alarms go by, in bytes.
type Figures struct {
	Memory, MemoryLimit     uint64
	DiskFree, DiskFreeLimit uint64
	Folder                  string // whose file system has so much free
}

// of are the figures of some alarms, for the log.
func (f Figures) of(alarms Set) (all []any) {
	if alarms&Memory != 0 {
		all = append(all, "memory_bytes", f.Memory, "memory_limit_bytes", f.MemoryLimit)
	}
	if alarms&Disk != 0 {
		all = append(all, "folder", f.Folder, "free_bytes", f.DiskFree, "free_limit_bytes", f.DiskFreeLimit)
	}
	return all
}

// Figures looks at memory and disk now. A limit of 0 is none; free space that cannot be determined is 0.
func (w *Watch) Figures() Figures {
	f := Figures{Memory: w.cfg.Sources.Held(), MemoryLimit: w.limit.Load(), DiskFreeLimit: w.diskFree.Load(), Folder: w.cfg.Folder}
	if w.cfg.Sources.Free != nil {
		f.DiskFree, _ = w.cfg.Sources.Free(w.cfg.Folder)
	}
	return f
}
