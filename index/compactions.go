package index

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// compactions schedules Pebble's own compactions. It allows as many at once as Pebble asks for, but pauses after a failed one: Pebble
// would start the same one again at once, and it fails as long as the disk does. Each error is logged once.
//
// The pause is counted in checkpoints, which come every few seconds if there is anything to store. It doubles with each failure.
//
// None begins before Pebble has opened the database. It may flush a table on the way, and then waits for the compaction that follows;
// on a detached disk that one waits for the database to be closed.
//
// It has a goroutine while the database is open. Pebble's locks come before its lock, which is not held when Pebble is called.
type compactions struct {
	log  *slog.Logger
	disk *disk
	db   pebble.DBForCompaction // since Register

	wake chan struct{} // capacity 1: a waiting compaction may run now
	stop chan struct{}
	done chan struct{}

	mu struct {
		sync.Mutex
		opened  bool
		running int
		pause   int    // length of the last pause in checkpoints; 0 = the last compaction did not fail
		rest    int    // checkpoints until the pause ends
		last    string // the error that was logged last
	}
}

// maxPause is the longest pause, in checkpoints. A compaction that still fails then will never be able to read its input. So the view
// counts as damaged, and can be rebuilt.
const maxPause = 16

func newCompactions(log *slog.Logger, d *disk) *compactions {
	return &compactions{
		log: log, disk: d,
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
}

// ended is called after each compaction. Pebble holds its locks.
func (c *compactions) ended(info pebble.CompactionInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case info.Err == nil:
		c.mu.pause = 0
	case errors.Is(info.Err, pebble.ErrCancelledCompaction), c.disk.failure() != nil:
	default:
		c.mu.pause = min(max(2*c.mu.pause, 1), maxPause)
		if pebble.IsCorruptionError(info.Err) || errors.Is(info.Err, ErrCorrupt) || c.mu.pause == maxPause && !isExhausted(info.Err) {
			c.disk.noteDamage("compaction", info.Err)
		}
		c.mu.rest = c.mu.pause
		if text := info.Err.Error(); text != c.mu.last {
			c.mu.last = text
			c.log.Warn("index: compaction failed; it will be retried", "error", plain(info.Err))
		}
	}
}

// open is called when Pebble has opened the database.
func (c *compactions) open() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.opened = true
	c.signal()
}

// checkpointed is called after each stored checkpoint.
func (c *compactions) checkpointed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.rest > 0 {
		if c.mu.rest--; c.mu.rest == 0 {
			c.signal()
		}
	}
}

// reported reports whether an error was already logged as that of a compaction. Pebble makes a new error value for each attempt, so
// whole messages are compared. Their wording does not matter.
func (c *compactions) reported(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return err.Error() == c.mu.last
}

func (c *compactions) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// begin reports whether another compaction may run, and counts it.
func (c *compactions) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.opened || c.mu.rest > 0 || c.mu.running >= c.db.GetAllowedWithoutPermission() {
		return false
	}
	c.mu.running++
	return true
}

func (c *compactions) end() {
	c.mu.Lock()
	c.mu.running--
	c.mu.Unlock()
}

// Register implements pebble.CompactionScheduler, as do the next three.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.db = db
	go c.scheduleWaiting()
}

func (c *compactions) Unregister() {
	close(c.stop)
	<-c.done
}

func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if !c.begin() {
		return false, nil
	}
	return true, c
}

func (c *compactions) UpdateGetAllowedWithoutPermission() { c.signal() }

// scheduleWaiting starts compactions that had to wait.
func (c *compactions) scheduleWaiting() {
	defer close(c.done)
	for {
		select {
		case <-c.stop:
			return
		case <-c.wake:
		}
		for c.begin() {
			if waits, _ := c.db.GetWaitingCompaction(); !waits || !c.db.Schedule(c) {
				c.end()
				break
			}
		}
	}
}

// Started implements pebble.CompactionGrantHandle, as do the next three.
func (c *compactions) Started() {}

func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

func (c *compactions) Done() {
	c.end()
	c.signal()
}
