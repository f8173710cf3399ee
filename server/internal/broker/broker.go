package broker

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker/deadletter"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// Config says where a broker keeps its data and what a confirm guarantees. Zero values mean defaults.
type Config struct {
	// Data is the folder for the log, the index and the lock file.
	Data string
	// Sync is the durability that a confirm guarantees.
	Sync wal.Level
	// Temporary says that the data folder is discarded after use: see store.Config.
	Temporary bool
	// SyncGather is how long a sync may be delayed for publishers that do not wait for it: 5 ms by default; negative disables it.
	// A cluster delays no sync.
	SyncGather time.Duration
	// Direct says when the log bypasses the page cache.
	Direct wal.DirectWrites
	// Logs is how many logs of the process share the memory for write buffers; 0 means 1.
	Logs int
	// SegmentSize is the size of the log's files in bytes: 64 MiB by default.
	SegmentSize int64
	// RetainBytes and RetainTime keep recent history, including consumed messages, if disk space allows. 0 keeps none.
	RetainBytes int64
	RetainTime  time.Duration
	// MaxHistoryTime bounds how long a message stays on the disk after it has left its queues. 0 is no limit.
	MaxHistoryTime time.Duration
	// UndoTime keeps purged, discarded and deleted messages beyond that history, unless there is none. KeepsAudit keeps the audit trail.
	UndoTime   time.Duration
	KeepsAudit bool
	// KeepUnroutable writes messages that no binding matches to the log, so that they can be rescued.
	KeepUnroutable bool
	// CheckpointEvery and CheckpointBytes limit what a restart replays: 5 s and 256 MiB of log by default.
	CheckpointEvery time.Duration
	CheckpointBytes int64
	// Alarms says when memory and disk space are low. The log leaves as much space free as the disk alarm requires. The broker fills in the
	// folder and the source of its free space.
	Alarms alarm.Config
	// ConsumerTimeout is how long a consumer may take to settle a delivery, unless its queue overrides it: 30 minutes by default; negative
	// disables it (CONS-12).
	ConsumerTimeout time.Duration
	// MaxBranches limits the open prepared transactions of each virtual host: 500,000 by default. MaxBranchMessages and MaxBranchBytes limit
	// one of them: by default to 100,000 messages and acknowledgements, and to 128 MiB. They cannot exceed 1,000,000 and 512 MiB, because a
	// commit is one batch of the log.
	MaxBranches, MaxBranchMessages int
	MaxBranchBytes                 int64
	// OutcomeTime is how long the outcome of a transactional message is remembered: 24 hours by default.
	OutcomeTime time.Duration
	// CheckAfter is the time before the first check-back of a transactional message, and Checks is their number: see check_schedule.go.
	CheckAfter time.Duration
	Checks     int
	// IgnoreTransactionHeaders disables transactional messages.
	IgnoreTransactionHeaders bool
	// HeavyRate is the lowest rate to which heavy publishers together are throttled for light ones, in bytes per second and CPU: 16 MiB by
	// default; negative disables throttling.
	HeavyRate int64
	// DefaultQueueType applies in virtual hosts that have no default of their own.
	DefaultQueueType policy.Type
	// EveryReturnFails counts each return to a quorum queue towards its delivery limit, basic.nack's too, as RabbitMQ 3.8
	// to 4.2 do (QQ-04).
	EveryReturnFails bool
	// Repair starts even if part of the log is lost: see wal.Config.
	Repair bool
	// FirstStart is the user created in a data folder that has none. Without a name it is guest, who is created only once (AUTH-06).
	FirstStart access.FirstStart
	// HostDefaults are the limits and operator policies of new virtual hosts.
	HostDefaults definitions.HostDefaults
	// NoFirstStart skips that user, because the caller is about to import users.
	NoFirstStart bool
	// NewClusterName becomes the cluster name of a new data folder. If it is empty, the folder has access.DefaultClusterName.
	NewClusterName string
	// Identity returns the result of [Broker.Identity]. It may be nil.
	Identity func() string
	// LoopbackUsers may connect only from this machine. nil means guest; an empty list restricts no one.
	LoopbackUsers []string
	// Logins are the login backends, in order. The default is the broker's own users.
	Logins []access.Step
	// TopicQueues are MQTT's queues. The broker's own workers check permissions for them as soon as it opens.
	TopicQueues access.TopicQueues
	// SkipFullSessions sets [state.Batch.SkipsFullSessions] for all clients.
	SkipFullSessions bool
	// Version is recorded in the log at each start.
	Version string
	// Limits apply to the whole broker (LIM-03).
	Limits access.NodeLimits
	// LoginWait is the longest delay of a login after failures from its address: 5 s by default; negative disables it.
	LoginWait time.Duration
	Logger    *slog.Logger
	// Clock is the source of time; the zero value is the machine's clock.
	Clock Clock
	// Disk performs the log's writes; the zero value is the operating system. Tests use it to inject faults.
	Disk wal.Disk
	// IndexFS holds the index; nil is the operating system. Tests use it to simulate power cuts.
	IndexFS vfs.FS
	// Cluster connects a leader to the other nodes; nil is a single node.
	Cluster group.Cluster
	// Groups connects a leader to the other raft groups; nil is a single node.
	Groups topology.Groups
	// ExportEvents calls [Broker.ImportEvents] in the group that has the event exchange. It is nil on a single node.
	ExportEvents func([]events.Exported) (heard bool, err error)
	// Uploader is the continuous backup; nil is none.
	Uploader Uploader
	// Cold is where streams keep the messages that have left the disks.
	Cold tiering.Target
	// Node is the node's name in its cluster. Clients see it as millrace@NAME; without one they see millrace@localhost.
	Node string
	// Replicate makes records safe later than the log does. Tests use it to hold promises back.
	Replicate group.Replicate

	offline    bool   // no clients, so compaction is not throttled: see offline.go
	indexAside string // see store.Config.MoveIndexTo
	keepsFloor bool   // no history is discarded
}

// writeBufferShare bounds the log's write buffer by a fraction of the memory limit at the start. The buffer is not part of Go's heap, so it
// comes out of the memory that the limit leaves to the kernel.
const writeBufferShare = 12

// WriteBuffer returns the most bytes for the write buffer of one of a process's logs. A memory limit of 0 is none.
func WriteBuffer(memoryLimit int64, logs int) int64 {
	return min(bufferRoom(memoryLimit, logs), wal.DefaultWriteBuffer)
}

// bufferRoom returns the memory that one log's write buffer may take even for a scattered backlog.
func bufferRoom(memoryLimit int64, logs int) int64 {
	return cmp.Or(memoryLimit/writeBufferShare/int64(max(logs, 1)), 2*wal.DefaultWriteBuffer)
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
	if c.SyncGather = cmp.Or(c.SyncGather, 5*time.Millisecond); c.Cluster != nil {
		c.SyncGather = -1
	}
	c.HeavyRate = cmp.Or(c.HeavyRate, turnRate)
	c.ConsumerTimeout = cmp.Or(c.ConsumerTimeout, state.DefaultConsumerTimeout)
	if c.Alarms.Sources.Free == nil {
		c.Alarms.Sources.Free = wal.Free
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// The defaults of the limits of prepared transactions, and the highest values.
const (
	DefaultMaxBranches       = 500_000
	DefaultMaxBranchMessages = 100_000
	DefaultMaxBranchBytes    = 128 << 20
	DefaultOutcomeTime       = 24 * time.Hour

	MostBranchMessages = 1_000_000
	MostBranchBytes    = 512 << 20
)

// branchLimits returns the limits of prepared transactions.
func (c *Config) branchLimits() state.BranchLimits {
	outcomeTime := cmp.Or(c.OutcomeTime, DefaultOutcomeTime)
	if c.MaxHistoryTime > 0 {
		outcomeTime = min(outcomeTime, c.MaxHistoryTime)
	}
	return state.BranchLimits{
		Open: cmp.Or(c.MaxBranches, DefaultMaxBranches), Messages: min(cmp.Or(c.MaxBranchMessages, DefaultMaxBranchMessages), MostBranchMessages),
		Bytes: min(cmp.Or(c.MaxBranchBytes, DefaultMaxBranchBytes), MostBranchBytes), OutcomeTime: outcomeTime.Milliseconds(),
		KeepsNoDecision: c.MaxHistoryTime > 0,
	}
}

// Broker is a running broker. Safe for concurrent use, except that Close must be the last call.
type Broker struct {
	// Immutable after Open.
	cfg      Config
	logger   *slog.Logger
	store    *store.Store
	state    *state.State       // the store's
	log      *wal.Log           // the store's; for reading
	term     *group.Term        // for all appends and waits
	registry *topology.Registry // changes the topology and the users
	recovery Recovery

	erasedAt    atomic.Pointer[time.Time] // when this term last finished an erasure, or nil
	lenders     lenders
	publishLog  state.Log // for clients' publishes: the term, or in a cluster a publishGate
	handover    handover
	clusterNews chan struct{} // capacity 1; wakes watchCluster
	newLogins   chan struct{} // capacity 1; wakes logLogins

	limits  atomic.Pointer[access.NodeLimits] // replaced as a whole
	alarms  *alarm.Watch
	patient alarm.Patient  // appends the broker's own records, waiting for disk space
	workers sync.WaitGroup // the goroutines that Open starts

	confirms         confirmer
	turns            turns // throttles heavy publishers
	allowance        allowance
	drains           drainRate
	journal          *journalWriter
	letters          *deadletter.Worker
	events           *events.Publisher
	clock            *clock
	syncedDispatcher *syncedDispatcher
	Eraser           *Eraser
	streamReader     *streamReader
	retention        *retentionWorker
	Tier             *tiering.Tier
	stop             chan struct{} // closed by Stop
	stopOnce         sync.Once
	stopping         atomic.Bool                       // set by Stop
	stateWatchers    [256]atomic.Pointer[StateWatcher] // by key prefix
	topologyWatchers atomic.Pointer[[]TopologyWatcher]

	connected  connected
	logins     loginCounts
	failures   backoff.Logins
	counted    counted
	unroutable unroutableShare

	stateReserve  reserveShare // for [VHost.StoreState]
	branchReserve reserveShare // for the decisions of branches
	branchLimits  state.BranchLimits
	checks        checkSchedule

	broken chan struct{} // closed when the log has stopped
	failed struct {
		sync.Mutex
		err error
	}
}

// Recovery reports what Open found.
type Recovery struct {
	store.Recovery
	VHosts, Exchanges, Queues,
	Messages int // ready messages
	Duration time.Duration
}

// Open opens or creates the data folder and recovers what it holds. If a cluster ends the term first, the error matches [ErrNotLeader].
func Open(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	start := time.Now()
	b := newBroker(cfg)
	if cfg.Cluster != nil {
		b.workers.Go(b.watchCluster)
	}
	if err := b.open(); err != nil {
		b.Stop()
		b.workers.Wait()
		return nil, err
	}
	b.recovery.Duration = time.Since(start)
	for _, run := range []func(stop <-chan struct{}){
		b.journal.run, b.store.Checkpoints.Run, b.store.Compactor.Run, b.runLetters, b.events.Run,
		b.store.TTLUpdater.Run, b.store.Scrubber.Run, b.store.Filters.Run, b.store.Timeline.Run, b.clock.run, b.syncedDispatcher.run, b.streamReader.run,
		b.retention.run, b.Tier.Run, b.store.Erasures.Run, b.Eraser.run, b.logLogins,
	} {
		b.workers.Go(func() { run(b.stop) })
	}
	b.Eraser.resume()
	b.alarms.Check() // alarms must apply to the first client
	if cfg.Cluster != nil {
		chans.Signal(b.clusterNews) // the other nodes may have been full before the term began, or the level has risen since
	}
	b.workers.Go(b.watchAlarms)
	return b, nil
}

// open opens the store and begins the term. After an error the store is closed.
func (b *Broker) open() error {
	if err := b.store.Open(); err != nil {
		return b.withTermError(err)
	}
	b.recovery.Recovery = b.store.Recovery
	err := b.withTermError(b.begin())
	if err != nil {
		b.term.End()
		b.store.Close()
	}
	return err
}

// withTermError adds ErrNotLeader to err, which may be nil, if the term has ended.
func (b *Broker) withTermError(err error) error {
	if b.term.Ended() && !errors.Is(err, ErrNotLeader) {
		return errors.Join(ErrNotLeader, err)
	}
	return err
}

func (b *Broker) runLetters(stop <-chan struct{}) {
	defer close(b.handover.lettersDone)
	// Until the next start has skipped the lost offsets, a dead letter would get one of them in a stream.
	if !b.cfg.offline || !groupdir.IsRewound(b.cfg.Data) {
		b.letters.Run(stop)
	}
}

// DefaultQueueType returns the type of new queues in virtual hosts that have no default of their own.
func (b *Broker) DefaultQueueType() policy.Type { return b.cfg.DefaultQueueType }

// newBroker wires up a broker without opening its store or starting goroutines.
func newBroker(cfg Config) *Broker {
	b := &Broker{cfg: cfg, logger: cfg.Logger, stop: make(chan struct{}), broken: make(chan struct{})}
	b.limits.Store(&cfg.Limits)
	b.branchLimits, b.checks = cfg.branchLimits(), cfg.checkSchedule()
	b.state = store.NewState(cfg.Cluster, state.Config{
		LoopbackUsers: cfg.LoopbackUsers, Logins: cfg.Logins, ConsumerTimeout: cfg.ConsumerTimeout, EveryReturnFails: cfg.EveryReturnFails,
		SegmentSize: cfg.SegmentSize, Logger: cfg.Logger, Now: b.Now, Pause: func(f func(segment.LSN)) { b.log.BetweenAppends(f) }, NewLeader: b.newVHost,
		InLog: func(r segment.Range) bool { return b.log.HasAny(r) }, MemoryLimit: func() int64 { return b.alarms.MemoryLimit() },
		DefaultQueueType: cfg.DefaultQueueType, Clustered: cfg.Cluster != nil, Interrupted: func() error { return b.withTermError(nil) },
		Branches: b.branchLimits, TopicQueues: cfg.TopicQueues, FromTimeOfDay: b.TimeOfDay().toBrokerTime, DeliveryTimes: b.TimeOfDay(),
		SkipSettlement: func() bool { return b.journal.skip() },
	})
	b.syncedDispatcher, b.Eraser = newSyncedDispatcher(b), newEraser(b)
	b.term = group.NewTerm(group.Config{
		Sync: cfg.Sync, Cluster: cfg.Cluster, Replicate: cfg.Replicate, OnSafe: b.safeMoved, OnLease: b.clusterChanged,
	})
	if b.publishLog = b.term; cfg.Cluster != nil {
		b.publishLog = publishGate{b}
	}
	b.handover.lettersDone, b.clusterNews, b.newLogins = make(chan struct{}), make(chan struct{}, 1), make(chan struct{}, 1)
	b.alarms = b.newAlarms()
	b.patient = alarm.Patient{Log: b.term, Watch: b.alarms, Stop: b.stop}
	b.letters = deadletter.New(deadletter.Config{
		State: b.state, Log: b.patient, NewView: b.NewView, Now: b.Now, Logger: b.logger, AwaitsRepair: b.AwaitsRepair,
		KeepsUnroutable: keepsUnroutable, NoteUnroutable: noteUnroutable,
	})
	b.events = events.New(events.Config{Node: cfg.Node, State: b.state, Log: b.term, Now: b.Now, Export: cfg.ExportEvents, Logger: cfg.Logger})
	b.registry = topology.New(topology.Config{
		State: b.state, Log: func() *wal.Log { return b.log }, Letters: b.letters, Events: b.events, Alarms: b.alarms, Limits: &b.limits, FirstStart: cfg.FirstStart, HostDefaults: cfg.HostDefaults,
		Groups: cfg.Groups, Cluster: cfg.Cluster, Term: b.term, Now: b.Now, Gone: b.closeGone, AccessChanged: b.accessChanged, Changed: b.topologyChanged, Stop: b.stop, Logger: cfg.Logger,
		Tier:         func() *tiering.Tier { return b.Tier },
		KeepHistory:  func() func() { return b.store.KeepHistory() },
		FlushJournal: func() { _, _ = b.journal.awaitUnlessFull() },
		AwaitJournal: func() error { _, err := b.store.AwaitSettlements(); return err },
	})
	b.journal = newJournalWriter(b)
	b.store = store.New(b.state, store.Config{
		Data: cfg.Data, SegmentSize: cfg.SegmentSize, RetainBytes: cfg.RetainBytes, RetainTime: cfg.RetainTime,
		UndoTime: cfg.UndoTime, MaxHistoryTime: cfg.MaxHistoryTime, KeepsAudit: cfg.KeepsAudit,
		CheckpointEvery: cfg.CheckpointEvery, CheckpointBytes: cfg.CheckpointBytes, Free: cfg.Alarms.Sources.Free, DiskFree: b.alarms.DiskFree,
		DecidesFloor: !cfg.keepsFloor, Repair: cfg.Repair, Offline: cfg.offline, MoveIndexTo: cfg.indexAside, IndexFS: cfg.IndexFS, LogOpened: b.logOpened,
		Term: b.term, Journal: b.journal, Logger: cfg.Logger, Now: b.Now, Stop: b.stop, Failed: b.Err, Deleting: b.registry.Deleting(),
		Publishes: publishesOf, Uploads: cfg.Uploader != nil, Temporary: cfg.Temporary,
		Log: wal.Config{
			Sync: cfg.Sync, KeepFree: cfg.Alarms.DiskFree, Disk: cfg.Disk, OnSegment: b.alarms.Notice, OnSynced: b.logSynced, OnFailure: b.logFailed,
			Direct: cfg.Direct, WriteBuffer: WriteBuffer(b.alarms.MemoryLimit(), cfg.Logs),
			KeepsScattered: bufferRoom(b.alarms.MemoryLimit(), cfg.Logs) >= 2*cfg.SegmentSize,
		},
	})
	b.connected.init()
	b.failures.Longest = cfg.LoginWait
	b.clock = newClock(b)
	b.streamReader, b.retention = newStreamReader(b), newRetentionWorker(b)
	b.Tier = tiering.New(tiering.Config{
		Target: cfg.Cold, Store: b.store, Now: b.Now, Logger: cfg.Logger, MaxHistoryTime: cfg.MaxHistoryTime, AwaitsRepair: b.AwaitsRepair,
		MayAppend: func() bool { return !cfg.offline && !b.handover.begun.Load() },
	})
	return b
}

// logOpened runs before recovery. It keeps the broker's time from falling behind the times in the log.
func (b *Broker) logOpened(log *wal.Log) {
	b.log = log
	b.term.Begin(log)
	for _, file := range log.Segments() {
		b.clock.time.notBefore(file.MaxTime)
	}
}

// Recovery returns what Open found.
func (b *Broker) Recovery() Recovery { return b.recovery }

// DamagedFiles returns the log files in which the background check has found damage.
func (b *Broker) DamagedFiles() []string { return b.store.Scrubber.Damaged() }

// NewView gives a connection's writer access to the log.
func (b *Broker) NewView() *wal.View { return b.log.NewView() }

// Identity tells this broker, or its cluster, from others that have the same cluster name. Unlike the name it is not in the log, so a
// restore or an import does not copy it. It is empty if it is unknown.
func (b *Broker) Identity() string {
	if b.cfg.Identity == nil {
		return ""
	}
	return b.cfg.Identity()
}

// SyncLevel names the durability that a confirm guarantees.
func (b *Broker) SyncLevel() string { return b.cfg.Sync.String() }

// Err returns the failure that stopped the log, or nil.
func (b *Broker) Err() error {
	b.failed.Lock()
	defer b.failed.Unlock()
	return b.failed.err
}

// Failed is closed when the log has stopped. Nothing more is stored, but readable messages are still delivered.
func (b *Broker) Failed() <-chan struct{} { return b.broken }

// Stop ends deliveries and the broker's goroutines, and wakes clients that wait for them. Call it before closing connections.
func (b *Broker) Stop() {
	b.stopOnce.Do(func() {
		b.stopping.Store(true)
		close(b.stop)
	})
}

// Close logs pending settlements, writes a checkpoint and closes the data folder. All connections must be closed.
//
// In a cluster it only closes the folder, and ends the term if that has not happened yet. [Broker.Drain] is what logs settlements there.
func (b *Broker) Close() error {
	b.Stop()
	if b.cfg.Cluster != nil {
		b.term.End()
		b.workers.Wait()
		return b.closeStore()
	}
	b.workers.Wait()
	b.events.Publish() // includes the events of the last disconnects
	b.alarms.WorkOff()
	for vh := range b.hosts {
		vh.LockQueues()
		for _, q := range vh.Queues.ByID {
			q.Rest()
			q.SuspendDeaths()
		}
		vh.UnlockAndDispatch()
	}
	b.journal.notePublishers()
	b.journal.writeAll()
	var err error
	if b.Err() == nil {
		err = b.store.Checkpoints.WriteLast()
	}
	b.term.End()
	return errors.Join(err, b.closeStore())
}

// logSynced is called by the log's syncer after the watermark has moved.
func (b *Broker) logSynced(segment.LSN) {
	b.term.Synced()
	b.noticeGrowth()
	b.alarms.Notice()
}

// safeMoved releases the promises that waited for records up to lsn. The term calls it, on a single node from the log's syncer.
func (b *Broker) safeMoved(lsn segment.LSN) {
	b.confirms.synced(lsn)
	if b.allowance.probeIsSafe(lsn) {
		b.allowance.endProbe(b.clock.time.elapsed())
	}
	b.syncedDispatcher.wake()
	b.streamReader.logGrows()
}

func (b *Broker) logFailed(err error) {
	b.failed.Lock()
	b.failed.err = err
	b.failed.Unlock()
	close(b.broken) // the log reports only one failure
	b.logger.Error("the log has stopped: messages are no longer stored or confirmed; fix the cause and restart", "error", err)
}
