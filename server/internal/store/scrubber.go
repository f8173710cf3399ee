package store

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Scrubber reads the whole log again and again, so that damage is found while a sound copy still exists. It reports damage to the
// operator, and in a cluster to the node, which is then repaired. On a single node, it has the log write back removed files.
type Scrubber struct {
	store    *Store
	grown    chan struct{} // capacity 1; signalled by a checkpoint, so never while the broker is idle
	looked   time.Time     // when grown last led to a look for removed files; owned by Run
	lookFrom segment.LSN   // where the next look continues; owned by Run

	mu      sync.Mutex
	damaged map[string]bool // by path
}

const (
	scrubDelay = 2 * time.Second // after the folder is opened
	scrubPause = 500 * time.Millisecond
	lookPause  = 2 * time.Second // the least time between two looks for removed files after checkpoints
	scrubStep  = 4 << 20         // bytes between two pauses
	scrubCost  = 64 << 10        // the least that a file counts for, in bytes

	// The rest between two passes grows with the log and with the time since the start.
	shortestRest = 30 * time.Second
	longestRest  = 24 * time.Hour
	restPerStep  = 30 * time.Second
)

// Run checks the log until stop is closed.
func (c *Scrubber) Run(stop <-chan struct{}) {
	if c.store.cfg.Offline {
		return
	}
	began, steps := time.Now(), time.Duration(0)
	saved := scrubFileIn(c.store.cfg.Data)
	at := saved.load()
	// The first pass checks the files that the start has found. Those that a busy broker fills during scrubDelay would add minutes to it.
	at.Until = cmp.Or(at.Until, c.store.Log.Durable(), 1)
	for pause := scrubDelay; c.sleep(stop, pause); {
		var err error
		at, err = c.step(at)
		saved.store(at)
		switch steps++; {
		case err != nil:
			c.store.cfg.Logger.Warn("the background check of the log is postponed", "error", err)
			pause = min(max(shortestRest, 2*pause), longestRest)
		case at == wal.ScrubPosition{}:
			pause, steps = min(max(steps*restPerStep, time.Since(began)/2), longestRest), 0
		default:
			pause = scrubPause
		}
	}
}

// sleep returns false if stop was closed. A cluster member looks for removed files meanwhile, since the others count on its copy.
// A single node looks while its log grows, since it may be confirming messages into such a file.
func (c *Scrubber) sleep(stop <-chan struct{}, d time.Duration) bool {
	var look <-chan time.Time
	if c.store.cfg.Term.Cluster() != nil {
		look = time.Tick(shortestRest)
	}
	for over := time.After(d); ; {
		select {
		case <-stop:
			return false
		case <-over:
			return c.store.cfg.Failed() == nil
		case <-c.grown:
			if time.Since(c.looked) >= lookPause {
				if c.lookForMissing() {
					c.store.Log.WriteBack()
				}
				c.looked = time.Now()
			}
		case <-look:
			if c.lookForMissing() {
				c.findMissing()
			}
		}
	}
}

// lookForMissing reports whether one of the next files has been removed.
func (c *Scrubber) lookForMissing() (found bool) {
	c.lookFrom, found = c.store.Log.LookForMissing(c.lookFrom)
	return found
}

// step checks the next scrubStep bytes, and returns where to continue.
func (c *Scrubber) step(at wal.ScrubPosition) (wal.ScrubPosition, error) {
	for left := int64(scrubStep); left > 0 && !c.store.cfg.stopping(); {
		done, err := c.store.Log.Scrub(at, left)
		if done.Damage != nil { // a read may fail only once, and a repair is costly
			c.store.Log.WriteBack()
			done, err = c.store.Log.Scrub(at, left)
		}
		if done.Damage != nil {
			c.report(done.Path, done.Damage)
		}
		if at = done.Next; err != nil || at == (wal.ScrubPosition{}) {
			return at, err
		}
		left -= max(done.Bytes, scrubCost)
	}
	return at, nil
}

// findMissing reports the files that were removed while the log is open, unless the log can write them back.
func (c *Scrubber) findMissing() {
	c.store.Log.WriteBack()
	for _, path := range c.store.Log.MissingFiles() {
		c.report(path, errors.New("the file was removed"))
	}
}

func (c *Scrubber) report(path string, damage error) {
	c.mu.Lock()
	known := c.damaged[path]
	c.damaged[path] = true
	c.mu.Unlock()
	if !known {
		c.store.cfg.Logger.Error("a log file is damaged; see 'millrace log verify'", "file", path, "error", damage)
	}
	if cluster := c.store.cfg.Term.Cluster(); cluster != nil {
		cluster.Damaged(&fs.PathError{Op: "check", Path: path, Err: damage})
	}
}

// Damaged returns the sorted paths of the files that were found damaged and are still part of the log.
func (c *Scrubber) Damaged() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.damaged) == 0 {
		return nil
	}
	left := make(map[string]bool)
	for _, f := range c.store.Log.Segments() {
		if c.damaged[f.Path] {
			left[f.Path] = true
		}
	}
	c.damaged = left
	return slices.Sorted(maps.Keys(left))
}
