package broker

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/deadletter"
	"github.com/millrace-mq/millrace/server/internal/events"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// Config says where a broker keeps its data and what a confirm stands for. Zero values mean defaults.
type Config struct {
	// Data is the folder of everything that must be kept: log, index, and a lock against a second process.
	Data string
	// Sync is what a confirm stands for.
	Sync wal.Level
	// SyncGather is how long a sync may be put off for publishers that do not wait for it: 5 ms by default, negative is not at all.
	SyncGather time.Duration
	// SegmentSize is the size of the log's files in bytes: 64 MiB by default.
	SegmentSize int64
	// RetainBytes and RetainTime keep the end of the log whole, with what has been consumed, as far as the disk
	// has room; 0 keeps nothing beyond what is needed.
	RetainBytes int64
	RetainTime  time.Duration
	// KeepUnroutable writes messages that no binding matches to the log, so that they can be rescued.
	KeepUnroutable bool
	// CheckpointEvery and CheckpointBytes limit what a restart replays: 5 s and 256 MiB of log by default.
	CheckpointEvery time.Duration
	CheckpointBytes int64
	// Alarms says when memory and disk are low. The log leaves so much of the disk free as the disk alarm asks
	// for; the folder and the source of its free space are the broker's to say.
	Alarms alarm.Config
	// ConsumerTimeout is how long a consumer may take to settle a delivery unless its queue says otherwise: 30
	// minutes by default, negative is for ever (CONS-12).
	ConsumerTimeout time.Duration
	// HeavyRate is how many bytes a second all connections that publish much may bring together, for each processor,
	// while others publish little: 16 MiB by default, negative holds nobody back.
	HeavyRate int64
	// EveryReturnFails counts each return to a quorum queue towards its delivery limit, basic.nack's too, as RabbitMQ 3.8
	// to 4.2 do (QQ-04).
	EveryReturnFails bool
	// Repair goes on with a log some of which is lost: see wal.Config.
	Repair bool
	// FirstStart is what a data folder without users gets; one without a name stands for guest's (AUTH-06).
	FirstStart access.FirstStart
	// NoFirstStart leaves such a folder as it is: somebody else is about to bring users.
	NoFirstStart bool
	// LoopbackUsers may connect from this machine only; nil is guest, an empty list nobody.
	LoopbackUsers []string
	// Logins are where users are looked for, in this order; none stands for the broker's own users alone.
	Logins []access.Step
	// Version is what the log says of who wrote it.
	Version string
	// Limits are those of the whole broker (LIM-03).
	Limits access.NodeLimits
	// LoginWait is as long as a login waits at most because others from its address have failed: 5 s by default, negative is not
	// at all.
	LoginWait time.Duration
	Logger    *slog.Logger
	// Clock is where the time comes from; zero is the machine's.
	Clock Clock
	// Disk is what the log writes with; zero is the operating system's. Tests inject faults.
	Disk wal.Disk
	// IndexFS is where the index is kept; nil is the operating system's. Tests cut its power.
	IndexFS vfs.FS

	offline    bool   // nobody is served, so nobody is to be spared: see offline.go
	indexAside string // where the index goes before it is opened; empty leaves it
}

func (c Config) withDefaults() Config {
	c.SegmentSize = cmp.Or(c.SegmentSize, 64<<20)
	c.CheckpointEvery = cmp.Or(c.CheckpointEvery, 5*time.Second)
	c.CheckpointBytes = cmp.Or(c.CheckpointBytes, 256<<20)
	if c.FirstStart.User == "" {
		c.FirstStart = access.DefaultFirstStart()
	}
	if c.LoopbackUsers == nil {
		c.LoopbackUsers = access.DefaultLoopbackUsers()
	}
	c.SyncGather = cmp.Or(c.SyncGather, 5*time.Millisecond)
	c.HeavyRate = cmp.Or(c.HeavyRate, turnRate)
	c.ConsumerTimeout = cmp.Or(c.ConsumerTimeout, 30*time.Minute)
	if c.Alarms.Sources.Free == nil {
		c.Alarms.Sources.Free = wal.Free
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Broker is a running broker. Safe for concurrent use, except that Close must be the last call.
type Broker struct {
	// Immutable after Open.
	cfg      Config
	logger   *slog.Logger
	store    *store.Store
	state    *state.State       // the store's
	log      *wal.Log           // the store's
	registry *topology.Registry // changes the topology and the users
	recovery Recovery

	limits  atomic.Pointer[access.NodeLimits] // replaced as a whole
	alarms  *alarm.Watch
	patient alarm.Patient  // the log, for what the broker appends by itself
	workers sync.WaitGroup // the goroutines that Open starts

	confirms         confirmer
	turns            turns // of clients that publish much
	journal          *journalWriter
	letters          *deadletter.Worker
	events           *events.Publisher
	ttlUpdater       *ttlUpdater
	clock            *clock
	syncedDispatcher *syncedDispatcher
	streamReader     *streamReader
	stop             chan struct{} // closed by Stop
	stopOnce         sync.Once
	stopping         atomic.Bool       // set by Stop
	stateWatchers    [256]StateWatcher // by key prefix

	connected  connected
	logins     loginCounts
	failures   backoff.Logins
	counted    counted
	unroutable unroutableShare

	broken chan struct{} // closed when the log has stopped
	failed struct {
		sync.Mutex
		err error
	}
}

// Recovery tells what Open found.
type Recovery struct {
	store.Recovery
	VHosts, Exchanges, Queues,
	Messages int // ready, after all
	Duration time.Duration
}

// Open opens or creates the data folder and recovers what it holds.
func Open(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	start := time.Now()
	b := newBroker(cfg)
	if err := b.store.Open(); err != nil {
		return nil, err
	}
	b.recovery.Recovery = b.store.Recovery
	if err := b.begin(); err != nil {
		b.store.Close()
		return nil, err
	}
	b.recovery.Duration = time.Since(start)
	for _, run := range []func(stop <-chan struct{}){
		b.journal.run, b.store.Checkpoints.Run, b.store.Compactor.Run, b.letters.Run, b.events.Run,
		b.ttlUpdater.run, b.clock.run, b.syncedDispatcher.run, b.streamReader.run,
	} {
		b.workers.Go(func() { run(b.stop) })
	}
	b.alarms.Check() // so that the alarms hold for the first client already
	b.workers.Go(b.watchAlarms)
	return b, nil
}

// newBroker makes a broker that has nothing yet and does nothing by itself.
func newBroker(cfg Config) *Broker {
	b := &Broker{cfg: cfg, logger: cfg.Logger, stop: make(chan struct{}), broken: make(chan struct{})}
	b.limits.Store(&cfg.Limits)
	b.state = state.New(state.Config{
		LoopbackUsers: cfg.LoopbackUsers, Logins: cfg.Logins, ConsumerTimeout: cfg.ConsumerTimeout, EveryReturnFails: cfg.EveryReturnFails,
		SegmentSize: cfg.SegmentSize, Logger: cfg.Logger, Now: b.Now, Pause: func(f func(segment.LSN)) { b.log.BetweenAppends(f) }, Attend: b.attend,
		InLog: func(r segment.Range) bool { return b.log.HasAny(r) },
	})
	b.alarms = b.newAlarms()
	b.patient = alarm.Patient{Log: func() *wal.Log { return b.log }, Watch: b.alarms, Stop: b.stop}
	b.letters = deadletter.New(deadletter.Config{State: b.state, Log: b.patient, NewView: b.NewView, Now: b.Now, Logger: b.logger})
	b.events = events.New(events.Config{State: b.state, Log: func() *wal.Log { return b.log }, Now: b.Now, Logger: cfg.Logger})
	b.registry = topology.New(topology.Config{
		State: b.state, Log: func() *wal.Log { return b.log }, Letters: b.letters, Events: b.events, Alarms: b.alarms, Limits: &b.limits, FirstStart: cfg.FirstStart,
		Now: b.Now, Gone: b.closeGone, Stop: b.stop, Logger: cfg.Logger,
		KeepHistory:  func() func() { return b.store.KeepHistory() },
		AwaitJournal: func() error { _, err := b.store.AwaitSettlements(); return err },
	})
	b.journal = newJournalWriter(b)
	b.store = store.New(b.state, store.Config{
		Data: cfg.Data, SegmentSize: cfg.SegmentSize, RetainBytes: cfg.RetainBytes, RetainTime: cfg.RetainTime,
		CheckpointEvery: cfg.CheckpointEvery, CheckpointBytes: cfg.CheckpointBytes, Free: cfg.Alarms.Sources.Free, DiskFree: b.alarms.DiskFree,
		Repair: cfg.Repair, Offline: cfg.offline, MoveIndexTo: cfg.indexAside, IndexFS: cfg.IndexFS, LogOpened: b.logOpened,
		Journal: b.journal, Logger: cfg.Logger, Now: b.Now, Stop: b.stop, Failed: b.Err, Deleting: b.registry.Deleting(),
		Log: wal.Config{
			Sync: cfg.Sync, KeepFree: cfg.Alarms.DiskFree, Disk: cfg.Disk, OnSegment: b.alarms.Notice, OnSynced: b.logSynced, OnFailure: b.logFailed,
		},
	})
	b.connected.init()
	b.failures.Longest = cfg.LoginWait
	b.ttlUpdater = newTTLUpdater(b)
	b.clock = newClock(b)
	b.syncedDispatcher = newSyncedDispatcher(b)
	b.streamReader = newStreamReader(b)
	return b
}

// logOpened runs before recovery. It keeps the broker's time from falling behind the times in the log.
func (b *Broker) logOpened(log *wal.Log) {
	b.log = log
	for _, file := range log.Segments() {
		b.clock.time.notBefore(file.MaxTime)
	}
}

// Recovery tells what Open found.
func (b *Broker) Recovery() Recovery { return b.recovery }

// NewView gives a connection's writer access to the log.
func (b *Broker) NewView() *wal.View { return b.log.NewView() }

// SyncLevel names what a confirm stands for.
func (b *Broker) SyncLevel() string { return b.cfg.Sync.String() }

// Err is the failure that stopped the log, nil while it works.
func (b *Broker) Err() error {
	b.failed.Lock()
	defer b.failed.Unlock()
	return b.failed.err
}

// Failed is closed when the log has stopped: nothing more is stored, what can be read is still delivered.
func (b *Broker) Failed() <-chan struct{} { return b.broken }

// Stop ends deliveries, the broker's own goroutines, and every wait of a client for them. It comes before the
// clients are told.
func (b *Broker) Stop() {
	b.stopOnce.Do(func() {
		b.stopping.Store(true)
		close(b.stop)
	})
}

// Close brings what is left to the log, writes a checkpoint and closes the data folder. All clients must
// be gone.
func (b *Broker) Close() error {
	b.Stop()
	b.workers.Wait()
	b.events.Publish() // includes the events of the last disconnects
	b.alarms.WorkOff()
	for vh := range b.hosts {
		vh.Queues.Lock()
		for _, q := range vh.Queues.ByID {
			q.Rest()
		}
		vh.unlockState()
	}
	b.journal.writeAll()
	var err error
	if b.Err() == nil {
		err = b.store.Checkpoints.WriteLast()
	}
	return errors.Join(err, b.store.Close())
}

// logSynced is called by the log's syncer after the watermark has moved.
func (b *Broker) logSynced(lsn segment.LSN) {
	b.confirms.synced(lsn)
	b.syncedDispatcher.synced()
	b.streamReader.logGrows()
	b.store.Checkpoints.Notice()
	b.alarms.Notice()
}

func (b *Broker) logFailed(err error) {
	b.failed.Lock()
	b.failed.err = err
	b.failed.Unlock()
	close(b.broken) // the log says it once
	b.logger.Error("the log has stopped: nothing more is stored or confirmed; mend the cause and restart", "error", err)
}

// signal wakes the goroutine behind a channel of capacity 1, unless it has been told already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
