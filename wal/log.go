package wal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/filelock"
	"github.com/millrace-mq/millrace/internal/locktime"
	"github.com/millrace-mq/millrace/segment"
)

// Log is one shard's commit log. See the package's description for its goroutines and guarantees.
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

	fileList                  // list and last record move under mu
	written     atomic.Int64  // bytes appended since Start; moves under mu
	covered     atomic.Int64  // how many of them are durable, at least; moved by the syncer
	lastSync    atomic.Int64  // how many of them the last sync has covered
	throttledAt atomic.Int64  // when Tight was asked last, in ms
	durable     atomic.Uint64 // last record that fdatasync covered; moved by the syncer
	synced      atomic.Uint64 // what Synced returns: durable, or with SyncOS last
	broken      atomic.Bool   // the log has stopped; moves under mu
	keepFree    atomic.Uint64 // Config.KeepFree, which may change
	sealAfter   atomic.Uint64 // the preallocator waits for this record to be durable; 0 = for none

	// mu orders appends. It is held across writes and renames, never across a sync.
	mu struct {
		locktime.Mutex
		active          *segmentFile
		sets            map[uint64]struct{} // route sets that the active segment defines
		definitions     segment.Batch       // scratch: route sets that it still has to define
		header          []byte              // scratch
		prepared        *preparedSegment    // for the next segment; nil = none is ready
		snapshotOverdue bool                // the active segment should begin with a topology snapshot, but none was ready
		snapshotAt      int64               // value of written at the last topology snapshot
		snapshotBytes   int64               // length of the last topology snapshot
		timeMs          int64               // of the last batch; never decreases
		appended        Distribution        // records of each append
		epoch           uint64              // of the active segment; its high half counts
		wholeBlocks     int64               // up to here all of the active segment's blocks were written whole
		unwrittenFrom   int64               // where the active segment's file had its first block that was only reserved
		entries         uint64              // batches that a member has written since Start
		term            uint64              // of the last of them
		started         bool
		closed          bool
		stopped         error // set once; what every later append returns

		spares      []*spare // ready for use
		recycled    []string // paths of spare files to be wiped
		spareNext   uint64   // number of the next spare file
		needed      int64    // least size that the newest segment needed
		wanted      int64    // size of the spare that an append waits for; 0 = no append waits
		spareErr    error    // why the last try for a spare failed; nil = not tried since
		sealing     []*segmentFile
		roomChanged chan struct{} // closed when room is broadcast; made on demand

		// What a full disk interrupted; see full.go.
		failedEnd         int64            // end of what failed writes left behind the last batch of the active segment
		unwrittenSnapshot []*segment.Batch // parts that the active segment still lacks
		prewritten        *segment.Batch   // the part that is in the file already, without record numbers
		reserveInUse      bool             // the disk is full: only vital batches are accepted until there is a reserve again
		reserveOwed       bool             // a reserve file was deleted; its successor may go below Config.KeepFree
	}
	room sync.Cond // on mu: a spare is ready, or could not be made, or the log stopped

	// syncing passes requests from SyncTo's callers to the syncer.
	syncing struct {
		sync.Mutex
		wanted  segment.LSN   // highest record for which a sync was requested
		changed chan struct{} // closed when durable moved or the log stopped; made on demand
		synced  Distribution  // records of each round of syncs
		due     time.Duration // when syncTimer fires, since Open; 0 = it is stopped
		err     error
	}

	compacting        longLock     // one Compact or Hold at a time; before retiring
	held              bool         // nothing is retired; guarded by retiring
	compactionLimiter rateLimiter  // guarded by compacting
	holds             atomic.Int32 // see HoldWanted
	failure           sync.Once    // one send to failed
	failed            chan error   // to the syncer, which calls OnFailure: its caller may hold any lock then
	wakeSyncer        chan struct{}
	syncTimer         *time.Timer // wakes the syncer for SyncWithin; set under syncing
	wakePreallocator  chan struct{}
	backgroundCtx     context.Context // ends with Close
	stopBackground    context.CancelFunc
	stopSyncer        chan struct{}
	background        sync.WaitGroup
	syncer            sync.WaitGroup

	adopted     segment.Batch // scratch, owned by the caller of Adopt
	syncerState syncerState   // owned by the syncer's goroutine
	direct      direct
	drainedTo   segment.LSN // see uncacheDrained; owned by the page releaser
	stats       stats       // immutable but for its atomics

	// Owned by the preallocator's goroutine.
	allocated            int             // files since Start
	wiped                map[string]bool // the found spares that need no wipe, until they are taken
	preallocationLimiter rateLimiter
	reportedFull         int64 // when the full disk was logged last, in milliseconds since 1970; 0 = never
	footerPending        bool  // a footer found no room and is retried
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
		wakeSyncer:       make(chan struct{}, 1),
		wakePreallocator: make(chan struct{}, 1),
		stopSyncer:       make(chan struct{}),
		failed:           make(chan error, 1),
		compacting:       make(longLock, 1),
	}
	l.mu.Account = &l.stats.lock
	l.room.L, l.retiring = &l.mu, make(longLock, 1)
	l.syncTimer = time.NewTimer(time.Hour)
	l.syncTimer.Stop()
	l.stats.opened = time.Now()
	l.logger, l.wakePageReleaser, l.wakeUncacher = cfg.Logger, make(chan struct{}, 1), make(chan struct{}, 1)
	l.compactionLimiter = rateLimiter{perSecond: cfg.RelocationPace, most: maxCredit, tick: limiterTick, at: time.Now()}
	l.preallocationLimiter = rateLimiter{perSecond: preallocationRate, at: time.Now()}
	l.mu.sets = map[uint64]struct{}{}
	l.keepFree.Store(cfg.KeepFree)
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
	l.lock, l.dir = lock, lock.File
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

// Synced is the number of the last record that is safe at the configured level.
func (l *Log) Synced() segment.LSN { return segment.LSN(l.synced.Load()) }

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
	if list := l.segments.Load(); list != nil {
		for _, s := range *list {
			s.mapping.Release()
			if s.file != nil {
				s.file.Close()
			}
		}
		l.segments.Store(&[]*segmentFile{})
	}
	l.dropPreparedLocked()
	for _, s := range l.mu.spares {
		s.mapping.Release()
		s.file.Close()
	}
	l.mu.spares = nil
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
