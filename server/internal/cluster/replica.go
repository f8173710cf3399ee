package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// replica is a node under one raft id, from its start until it stops, fails or has to start over. It connects raft to the log
// and the peers. An error in the writer ends the whole replica, and the [Node] decides whether to start another.
//
// A batch is first written, then synced and committed in either order: a majority may sync it before this node does. Raft sees only
// its term and index, so unsynced and uncommitted translate between indexes and record numbers.
//
// Invariants:
//   - Only respondLocked acknowledges entries, after their fdatasync. The leader counts its own copy in the same way, so it can send
//     a batch while it syncs.
//   - The writer saves a new term or vote before it releases the responses that depend on it.
//   - Disk work finishes in raft's order. A write stays in writes until it is done, so an empty queue means that none is in progress.
//     Only then may a leader's append bypass the writer.
//   - The sync mark rises before an acknowledgement, and falls before a cut. So a log that ends below it has lost synced entries.
//   - safe never passes a change of members that the member file lacks: see commitLocked.
//   - A deposed leader's broker learns of no further commits, because the same record numbers may now name another leader's records.
//
// The role has two fields because raft changes it at once, while reopening the folder takes disk I/O. leading follows raft, and opening
// follows the folder. This node's broker is the current leader only while both point to the same opening.
//
// The broker is not told of commits under mu: it may wait, and its appends take mu under the append lock. Code sets notify or
// notifyLeased instead, and unlock makes the call. The hub serves all groups, so it does not even wait for mu: see visit.
type replica struct {
	// Immutable.
	node    *Node
	cfg     *Config
	logger  *slog.Logger
	id      memberID
	cluster string
	mark    *syncMark
	started time.Time
	ctx     context.Context // cancelled with the reason why the replica ends
	cancel  context.CancelCauseFunc
	workers sync.WaitGroup // the goroutines of spawnLocked

	hub         *hubRun     // set once, before the replica's goroutines start
	visits      chan func() // the hub's calls that found mu locked
	wakeVisitor chan struct{}
	ticking     atomic.Bool // a tick is under way
	steady      atomic.Bool // neither a heartbeat nor an election is due at the next tick

	wakeWriter chan struct{}
	receiving  sync.Mutex // held while a copy is received
	repairer   repairer

	inflow inflow

	safe atomic.Uint64 // the last record known to be committed; moves under mu

	carryover store.Carryover // owned by the opening, and by the writer while there is none

	// mu guards the remaining fields. Release it with unlock after raft was given anything.
	mu      sync.Mutex
	raft    *consensus.Gate // runs once the folder is open
	input   input           // accompanies the message that raft is processing
	storage storage
	state   memberState // changed by the writer only
	ledAt   time.Time   // when a leader was last known
	clock   clock
	peers   map[memberID]*peer
	view    leaderView
	own     report

	gaveWayAt time.Time // when this node last failed as a leader
	readiness readiness

	settings   *map[string]string // the settings in own; a new pointer marks a change
	visited    bool               // the hub is visiting
	nextReport int64              // the tick at which the next report is due
	pauses     pauses
	beatTime   heartbeatTime
	steering   steering

	caughtUp   bool      // the last leader reported this node as a caught-up voter, or was this node
	stalled    bool      // the writer waits for disk space
	strangerAt time.Time // when noteStranger last logged a warning

	opening *opening // how the folder is open; changed by the writer only, nil while it is closed
	leading *opening // set while raft leads, also before the writer has opened it
	leaving bool     // the node is stopping
	damage  error    // a damaged record was found

	repairing  bool // repairLocked has started a repair
	noIncoming bool // the folder has no interrupted copy

	writes writeQueue

	written      wal.Stored // the last batch in the log
	unsynced     []unsynced
	synced       wal.Stored
	responses    []responses  // responses that wait for a sync
	uncommitted  []wal.Stored // the written batches above safe, oldest first
	backlog      int          // bytes in uncommitted
	backlogFell  chan struct{}
	applied      uint64
	notify       bool // Safe has moved, and unlock must tell the term
	notifyLeased bool
}

type unsynced struct {
	wal.Stored
	at time.Time
}

// responses are raft's messages that may go out once the log is synced up to an index.
type responses struct {
	index    uint64
	messages []*pb.Message
}

// damageError ends a replica whose data cannot be trusted. The node is repaired from the others.
type damageError struct {
	error
	usable bool // only single records are unreadable, so the node may go on if the others cannot do without it
	lost   bool // the log lacks entries that the node has acknowledged, which a restart would not notice

	repair func() bool // tries again to repair the log; nil if that cannot help
}

func (e *damageError) Unwrap() error { return e.error }

func newReplica(n *Node, s *memberState) *replica {
	r := &replica{
		node: n, cfg: &n.cfg, logger: n.logger, id: s.ID, cluster: s.Cluster, state: *s,
		wakeWriter: make(chan struct{}, 1), peers: make(map[memberID]*peer),
		visits: make(chan func(), 64), wakeVisitor: make(chan struct{}, 1),
	}
	r.raft = consensus.New(consensus.Config{
		ID: uint64(r.id), ElectionTimeout: r.cfg.ElectionTimeout, MaxMessageSize: 1024 * entrySize, Host: raftHost{r}, Logger: r.logger, Steps: &n.steps,
	})
	r.repairer = repairer{node: n, due: n.repairDue, recurs: time.Since(n.repairedAt) < recurrence}
	r.mark = loadSyncMark(n.folder, s.ID, n.logger)
	r.ctx, r.cancel = context.WithCancelCause(n.ctx)
	return r
}

// run opens the folder and takes part in the cluster. It returns why it has ended, with the folder closed.
func (r *replica) run() (err error) {
	defer func() {
		r.cancel(err)
		r.node.setReplica(nil)
		r.mu.Lock()
		r.raft.Stop()
		r.leading = nil
		r.mu.Unlock()
		r.node.setLeader("", 0)
		closed := r.closeFolder(checkpointState)
		r.workers.Wait()
		r.mark.close()
		if err = context.Cause(r.ctx); closed != nil && (errors.Is(err, errStopped) || errors.Is(err, errStartOver) || errors.Is(err, errRepairable)) {
			err = closed
		}
	}()
	if r.state.Lost {
		return &damageError{error: errors.New("the log has lost records")}
	}
	if len(r.state.Membership.Members) > 0 {
		if err := r.openFound(); err != nil {
			return err
		}
	}
	if err := r.startRaft(); err != nil {
		return err
	}
	return r.writeAll()
}

func (r *replica) startRaft() error {
	r.mu.Lock()
	defer r.unlock()
	if r.storage.conf == nil {
		r.storage.conf = new(pb.ConfState)
	}
	r.started = time.Now()
	if err := r.raft.Start(r.started, &r.storage, r.applied); err != nil {
		return err
	}
	if r.state.Membership.spare(func(m member) bool { return m.ID == r.id }) >= 0 { // the only voter
		r.raft.Campaign()
	}
	r.node.setReplica(r)
	if r.raft.Running() { // false if raft has panicked
		r.cfg.Hub.attach(r)
	}
	r.spawnLocked(r.finishVisits)
	r.spawnLocked(r.watch)
	if r.cfg.Group > 0 || r.state.Membership.Layout != nil {
		r.spawnLocked(r.favour)
	}
	r.spawnLocked(r.measure)
	r.spawnLocked(func() { r.mark.syncChanges(r.ctx) })
	return nil
}

// spawnLocked starts a goroutine for which run waits, unless the replica has ended.
func (r *replica) spawnLocked(fn func()) {
	if r.raft.Running() {
		r.workers.Go(fn)
	}
}

// input is what came with the message that raft is given.
type input struct {
	stamp   time.Duration // a heartbeat's send time
	frame   *frame        // a MsgApp's batches
	arrival *arrival      // a MsgSnap's files
	acked   bool          // the message is a MsgAppResp that accepts entries
}

func (r *replica) stepLocked(m *pb.Message, in input) {
	r.input = in
	r.raft.Step(m)
	r.input = input{}
}

// leaderLocked returns the leader that raft knows, or 0.
func (r *replica) leaderLocked() memberID { return memberID(r.raft.Leader()) }

// noteRoleLocked begins and ends this node's terms as the leader.
func (r *replica) noteRoleLocked() {
	deposed := r.leading != nil && (r.leaderLocked() != r.id || r.leading.term != r.raft.Term())
	if deposed {
		r.leading.cancel()
		r.leading = nil
		r.nextReport = 0 // the report tells the followers to stop waiting
		chans.Signal(r.wakeWriter)
	}
	if r.leaderLocked() == r.id && r.leading == nil {
		r.leading = r.newOpening(r.raft.Term())
	}
	if r.leaderLocked() != 0 || deposed { // see tickLocked for a follower that has lost its leader
		r.node.setLeader(r.nameLocked(r.leaderLocked()), r.raft.Term())
	}
}

// routeLocked passes on one of raft's messages.
func (r *replica) routeLocked(m *pb.Message, in input) {
	switch m.GetType() {
	case pb.MsgStorageAppend:
		if len(m.Responses) > 0 || len(m.Entries) > 0 || m.GetTerm() > r.state.Term { // a commit index alone is not stored
			r.enqueueLocked(m, in)
		}
	case pb.MsgStorageApply:
		if r.writes.hasApply() || changesMembers(m.Entries) {
			r.enqueueLocked(m, input{})
		} else {
			r.appliedLocked(m)
		}
	case pb.MsgApp, pb.MsgSnap:
		// Raft tells followers of each commit. They need that only for checkpoints, so the next heartbeat is soon enough.
		if r.leading != nil && !(in.acked && len(m.Entries) == 0 && m.GetType() == pb.MsgApp) {
			r.leading.senderLocked(memberID(m.GetTo())).addLocked(m)
		}
	case pb.MsgHeartbeat:
		r.sendLocked(m, time.Since(r.started))
	default:
		r.sendLocked(m, in.stamp)
	}
}

func changesMembers(entries []*pb.Entry) bool {
	for _, e := range entries {
		if e.GetType() == pb.EntryConfChange {
			return true
		}
	}
	return false
}

// appliedLocked answers a MsgStorageApply. The state has had the batches since they were written, so only Safe is left to move.
func (r *replica) appliedLocked(m *pb.Message) {
	r.applied = max(r.applied, m.Entries[len(m.Entries)-1].GetIndex())
	for _, response := range m.Responses {
		r.raft.Step(response)
	}
	r.commitLocked(r.applied)
}

// commitLocked moves Safe to the end of a committed entry. It stops before a change that the member file lacks: a checkpoint must not
// pass that, because a start looks for changes only after the checkpoint.
func (r *replica) commitLocked(index uint64) {
	n := 0
	for ; n < len(r.uncommitted); n++ {
		b := &r.uncommitted[n]
		if b.Index > index || b.Members != nil && b.Index > r.state.Membership.index() {
			break
		}
		r.backlog -= b.Length
	}
	if n == 0 {
		return
	}
	r.safe.Store(uint64(r.uncommitted[n-1].Last))
	r.uncommitted, r.notify = r.uncommitted[n:], true
	if r.backlogFell != nil {
		close(r.backlogFell)
		r.backlogFell = nil
	}
}

// unlock releases mu, and then tells the term what has changed.
func (r *replica) unlock() {
	o, safe, moved, leased := r.opening, segment.LSN(r.safe.Load()), r.notify, r.notifyLeased
	// A later leader may have replaced a deposed one's records, and committed others under the same numbers.
	current := o != nil && o.handle != nil && (o.term == 0 || o == r.leading)
	r.notify, r.notifyLeased = false, false
	r.mu.Unlock()
	if current && moved {
		o.handle.Commit(safe) // a majority has answered after its fdatasync: see respondLocked
	}
	if current && leased {
		o.handle.LeaseRenewed()
	}
}

// noteWrittenLocked is called for each batch that the log has written.
func (r *replica) noteWrittenLocked(b wal.Stored) {
	r.written = b
	r.unsynced = append(r.unsynced, unsynced{b, time.Now()})
	r.uncommitted = append(r.uncommitted, b)
	r.backlog += b.Length
}

// noteSynced is called when an fdatasync has covered a record. The mark moves before any entry is acknowledged.
func (r *replica) noteSynced(lsn segment.LSN) {
	var last wal.Stored
	r.mu.Lock()
	for i := 0; i < len(r.unsynced) && r.unsynced[i].Last <= lsn; i++ {
		last = r.unsynced[i].Stored
	}
	r.mu.Unlock()
	r.mark.raise(positionOf(last))
	r.mu.Lock()
	defer r.unlock()
	for len(r.unsynced) > 0 && r.unsynced[0].Last <= last.Last {
		r.synced, r.unsynced = r.unsynced[0].Stored, r.unsynced[1:]
	}
	r.raft.ReviewShortfall()
	r.respondLocked()
}

// respondLocked releases the responses whose entries are synced. This is the only place where a node tells raft, its own or the leader's,
// that it has an entry.
func (r *replica) respondLocked() {
	n := 0
	for n < len(r.responses) && r.responses[n].index <= r.synced.Index {
		n++
	}
	if n == 0 {
		return
	}
	var due []*pb.Message
	for _, waiting := range r.responses[:n] {
		due = append(due, waiting.messages...)
	}
	clear(r.responses[:n])
	r.responses = r.responses[n:]
	last := -1
	for i, m := range due {
		if accepts(m) {
			last = i
		}
	}
	for i, m := range due {
		switch {
		case accepts(m) && i < last && m.GetTerm() == due[last].GetTerm() && m.GetIndex() <= due[last].GetIndex(): // the last acknowledgement includes m
		case memberID(m.GetTo()) == r.id:
			r.stepLocked(m, input{acked: accepts(m)})
		default:
			r.sendLocked(m, 0)
		}
	}
}

func accepts(m *pb.Message) bool { return m.GetType() == pb.MsgAppResp && !m.GetReject() }
