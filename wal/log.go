package wal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/locktime"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

// Log is one shard's commit log. See the package's description for its goroutines and guarantees.
//
// Log itself numbers and orders batches, and keeps the list of files. Each other job belongs to a part, whose fields only that part's files
// use. The parts that an append passes share mu: it must find room, rotate and write without another append in between, and further
// locks would only add to its cost. Readers take no lock. They load the list, which is replaced but never changed, and lease a mapping.
//
// An append that fails with ErrFull uses up no record numbers, and may be repeated. Any other failed write or sync stops the log for good,
// because the contents of the disk are then unknown.
type Log struct {
	// Immutable after Open.
	cfg      Config
	disk     Disk
	lock     *filelock.Lock // on dir
	dir      *os.File       // synced to make file names durable
	recovery Recovery

	descriptors descriptors

	found found // left by Open for Start, which cleans it up

	cleanClose *CleanClose // set by Close

	fileList              // list and last record move under mu
	written  atomic.Int64 // bytes appended since Start; moves under mu
	broken   atomic.Bool  // the log has stopped; moves under mu

	// mu orders appends. It is held across writes and renames, never across a sync.
	mu struct {
		locktime.Mutex
		active      *segmentFile
		sets        map[uint64]struct{} // route sets that the active segment defines
		definitions segment.Batch       // scratch: route sets that it still has to define
		header      []byte              // scratch
		timeMs      int64               // of the last batch; never decreases
		appended    Distribution        // records of each append
		epoch       uint64              // of the active segment; its high half counts
		entries     uint64              // batches that a member has written since Start
		term        uint64              // of the last of them
		started     bool
		closed      bool
		stopped     error // set once; what every later append returns
	}

	// The parts.
	Sharing   Sharing
	Eraser    Eraser
	spares    sparePool
	snapshots snapshots
	tail      tail
	direct    direct
	syncer    syncer
	sealer    sealer
	pages     pageReleaser
	adopter   adopter

	compacting       longLock       // one Compact or Hold at a time; before retiring
	held             bool           // nothing is retired; guarded by retiring
	inventory        savedInventory // guarded by compacting
	holds            atomic.Int32   // see HoldWanted
	wakePreallocator chan struct{}
	backgroundCtx    context.Context // ends with Close
	stopBackground   context.CancelFunc
	background       sync.WaitGroup

	stats stats // immutable but for its atomics
}

// Open finds the segments in cfg.Dir, checks them and finds the end of the log by the tail rule. It
// writes nothing; reading is possible at once, appending after Start. A second Open of the same
// directory fails until the first log is closed.
func Open(cfg Config) (*Log, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	l := &Log{
		cfg: cfg, disk: cfg.Disk,
		wakePreallocator: make(chan struct{}, 1),
		compacting:       make(longLock, 1),
	}
	l.mu.Account = &l.stats.lock
	l.retiring = make(longLock, 1)
	l.snapshots.log, l.tail.log, l.direct.log, l.sealer.log, l.pages.log, l.adopter.log = l, l, l, l, l, l
	l.Eraser = Eraser{log: l, requests: make(chan chan error)}
	l.spares.init(l)
	l.syncer.init(l)
	l.stats.opened = time.Now()
	l.logger, l.wakePageReleaser, l.wakeUncacher = cfg.Logger, make(chan struct{}, 1), make(chan struct{}, 1)
	l.mu.sets = map[uint64]struct{}{}
	l.backgroundCtx, l.stopBackground = context.WithCancel(context.Background())
	var err error
	if l.cache, err = newBlockCache(); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	l.cache.maxGrowth = int(cfg.WriteBuffer)
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	l.lock, l.dir, l.Sharing.device = lock, lock.File, pace.On(cfg.Dir)
	if err = l.recover(); errors.Is(err, errStalePages) {
		l.logger.Warn("an earlier write did not reach the disk; reading the end of the log again", "folder", cfg.Dir)
		l.found = found{}
		err = l.recover()
	}
	if m := cfg.Member; err == nil && m != nil && m.Opened != nil {
		err = m.Opened(l.First(), l.Last())
	}
	if err != nil {
		l.release()
		return nil, fmt.Errorf("open log %s: %w", cfg.Dir, err)
	}
	return l, nil
}

// Recovery says what Open found.
func (l *Log) Recovery() Recovery { return l.recovery }

// Segments describes the segments, oldest first.
func (l *Log) Segments() []SegmentInfo { return l.infos() }

// lockDir opens the directory, makes it when missing, and keeps other logs out of it.
func lockDir(path string) (*filelock.Lock, error) {
	if err := os.MkdirAll(path, 0o750); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	lock, err := filelock.Exclusive(dir)
	if err != nil {
		return nil, fmt.Errorf("%s is in use by another log: %w", path, err)
	}
	return lock, nil
}

// release closes everything that Open has opened.
func (l *Log) release() {
	if list := l.segments.Swap(&[]*segmentFile{}); list != nil {
		for _, s := range *list {
			s.mapping.Close()
			if s.file != nil {
				s.file.Close()
			}
		}
	}
	l.read.forget()
	l.sums.forget()
	l.snapshots.dropPreparedLocked()
	l.spares.close()
	l.descriptors.closeAll(true)
	l.lock.Close()
}

// longLock is a mutex that may be held across waits for timers or for a hung disk. Fake time would stand still while a goroutine waits
// for a sync.Mutex.
type longLock chan struct{}

func (l longLock) Lock()   { l <- struct{}{} }
func (l longLock) Unlock() { <-l }

func (l longLock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
