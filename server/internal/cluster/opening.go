package cluster

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// opening is the data folder while it is open in one role: as a follower, or as the leader of one term. It is the [group.Cluster] of that
// follower or broker.
type opening struct {
	// Immutable once the folder is being opened.
	replica *replica
	term    uint64 // 0 for a follower
	member  wal.Member
	ctx     context.Context // ends when the node is deposed, or the folder is to be closed
	cancel  context.CancelFunc
	serving context.Context // ends with ctx, or earlier in a handover; the group.Term ends with it
	endTerm context.CancelFunc

	users  sync.WaitGroup // backups under way: see use
	extent extent         // as last saved; owned by the log's callbacks

	// Set once, under the replica's mutex.
	handle   *group.Term
	log      *wal.Log
	follower *follower.Follower

	leadership
}

// maxBacklog is how many bytes may be uncommitted before appends wait.
const maxBacklog = 64 << 20

func (r *replica) newOpening(term uint64) *opening {
	o := &opening{replica: r, term: term}
	o.ctx, o.cancel = context.WithCancel(r.ctx)
	o.serving, o.endTerm = context.WithCancel(o.ctx)
	o.member = wal.Member{
		Term: term, Appended: o.appended, Needed: o.needed, Failed: r.cancel, Opened: o.checkExtent, Retiring: o.moveExtent,
		Committed: func() segment.LSN { return segment.LSN(r.safe.Load()) },
		Inventory: r.node.folder.join(inventoryName), Heads: r.node.heads,
	}
	if term != 0 {
		o.leadership.init()
	}
	return o
}

// Member implements group.Cluster.
func (o *opening) Member() *wal.Member { return &o.member }

// Carryover implements store.Carrier.
func (o *opening) Carryover() *store.Carryover { return &o.replica.carryover }

// Began implements group.Cluster.
func (o *opening) Began(handle *group.Term, log *wal.Log) {
	r := o.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	o.handle, o.log = handle, log
	if o.term == 0 {
		return
	}
	context.AfterFunc(o.serving, handle.End)
	if last := log.Last(); last != r.written.Last {
		r.cancel(&damageError{lost: true, error: errors.New("the log has lost records since it was last open")})
	}
}

// appended is called under the append lock, so batches are proposed in the order of their indexes.
func (o *opening) appended(b wal.Stored) {
	r := o.replica
	r.mu.Lock()
	r.noteWrittenLocked(b)
	switch {
	case o != r.leading || r.ctx.Err() != nil:
	case b.Index == o.member.Next: // raft has had this entry since the election
		r.commitLocked(r.raft.Commit())
		for _, s := range o.senders {
			chans.Signal(s.wake)
		}
	default:
		o.queueProposalLocked(b)
	}
	r.respondLocked()
	r.unlock()
	if o.log.Synced() >= b.Last { // the syncer does not take the append lock, so it may be done already
		o.Synced()
	}
}

// Synced implements group.Cluster.
func (o *opening) Synced() { o.replica.noteSynced(o.log.Synced()) }

// Backlog implements group.Cluster.
func (o *opening) Backlog() <-chan struct{} {
	r := o.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backlog < maxBacklog {
		return nil
	}
	if r.backlogFell == nil {
		r.backlogFell = make(chan struct{})
	}
	return r.backlogFell
}

// Disks implements group.Cluster.
func (o *opening) Disks() group.Disks {
	if disks := o.disks.Load(); disks != nil {
		return *disks
	}
	return group.Disks{}
}

// Full implements group.Cluster.
func (o *opening) Full() bool { return o.full.Load() }

// Level implements group.Cluster.
func (o *opening) Level() int {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	return o.replica.state.Membership.level()
}

// UploadsFrom implements group.Cluster.
func (o *opening) UploadsFrom(lsn segment.LSN) { o.uploadsFrom.Store(uint64(lsn)) }

// LeaderSendsFrom implements group.Cluster.
func (o *opening) LeaderSendsFrom() segment.LSN {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	return o.replica.view.sendsFrom
}

// Damaged implements group.Cluster.
func (o *opening) Damaged(err error) bool {
	r := o.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.state.Membership.Members) < 2 {
		return false
	}
	if r.damage == nil {
		r.damage = err
		r.logger.Error("a record is damaged; this node hands over and is repaired as soon as the others can do without it", "error", err)
	}
	return true
}

// HandOver implements group.Cluster.
func (o *opening) HandOver(why string) {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	o.unfit, o.unfitAt = why, time.Now()
}

// keepFor is how long the leader keeps files for a follower that makes no progress. After that, worthKeeping decides.
const keepFor = 10 * time.Second

// needed returns the oldest record that a follower is waiting for. Without this a node that gets a copy under load might never catch
// up, because the files after the copy would be gone by the time it has it. That holds on a full disk too: publishers are blocked then,
// so the follower soon catches up.
func (o *opening) needed() segment.LSN {
	oldest, absent, free := o.followerPositions()
	givenUp := segment.LSN(0)
	for _, synced := range absent {
		if uint64(synced) >= o.rewritesBelow.Load() && worthKeeping(o.log, synced, store.WorkingSpace(free, o.replica.cfg.DiskFree())) {
			oldest = min(oldest, synced)
		} else {
			givenUp = max(givenUp, synced)
		}
	}
	o.givenUp.Store(uint64(givenUp))
	return oldest
}

// sendsFromLocked returns report.SendsFrom. It cannot ask the log, so it goes by what needed has last decided about absent followers.
func (o *opening) sendsFromLocked() segment.LSN {
	oldest, absent := o.followerPositionsLocked()
	for _, synced := range absent {
		if uint64(synced) > o.givenUp.Load() {
			oldest = min(oldest, synced)
		}
	}
	return min(oldest, segment.LSN(o.uploadsFrom.Load()), o.member.Committed())
}

// followerPositions returns the oldest record that an active follower needs, the last records of the others, and this disk's free bytes.
func (o *opening) followerPositions() (oldest segment.LSN, absent []segment.LSN, free uint64) {
	r := o.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if o != r.leading {
		return 0, nil, 0
	}
	oldest, absent = o.followerPositionsLocked()
	return oldest, absent, r.own.DiskFree
}

func (o *opening) followerPositionsLocked() (oldest segment.LSN, absent []segment.LSN) {
	r, oldest := o.replica, segment.LSN(math.MaxUint64)
	for id, s := range o.senders {
		switch p := r.peers[id]; {
		case s.copying != 0:
			oldest = min(oldest, s.copying)
		case p == nil || p.synced == 0:
		case time.Since(p.movedAt) < keepFor:
			oldest = min(oldest, p.synced)
		default:
			absent = append(absent, p.synced)
		}
	}
	return oldest, absent
}

// closing says what a follower does when its folder is closed.
type closing int

const (
	dropState       closing = iota
	checkpointState         // if the whole log is committed
	keepState               // for the broker that opens the folder next
)

// close ends the term and closes the folder.
func (o *opening) close(how closing) error {
	o.cancel()
	if o.term != 0 {
		<-o.closed
		return o.closeErr
	}
	o.awaitUsers()
	if how != checkpointState || o.handle.Safe() < o.log.Last() {
		o.handle.End()
	}
	if how == keepState {
		return o.follower.CloseToLead()
	}
	return o.follower.Close()
}

// leadership is the part of an opening that only a leader has.
type leadership struct {
	leasedUntil   atomic.Int64 // since the replica's start
	disks         atomic.Pointer[group.Disks]
	full          atomic.Bool
	uploadsFrom   atomic.Uint64 // see UploadsFrom
	givenUp       atomic.Uint64 // no segments are kept for an absent follower whose log ends here or earlier
	rewritesBelow atomic.Uint64 // see GiveUpBelow
	erasing       atomic.Pointer[group.Erasing]

	wakeManager chan struct{}
	changing    chan struct{} // capacity 1; held from deciding on a change of the membership until it is applied
	copying     chan struct{} // capacity 1; held while a copy is made for a follower
	drain       chan struct{} // closed to ask for Leader.Drain
	drained     chan struct{}
	closed      chan struct{} // closed when the broker is
	closeErr    error

	// ackWait ends when a handover stops waiting for unacked messages. It is set before drain is closed.
	ackWait    context.Context
	endAckWait context.CancelFunc

	// Guarded by the replica's mutex.
	opened       Leader // nil until the folder is open
	leader       Leader // the same, but nil until its first records are committed
	since        time.Time
	senders      map[memberID]*sender
	joining      map[string]member
	pastCommits  [2]uint64     // the commit index at the last two reports
	proposals    []wal.Stored  // written, and not yet given to raft
	wakeProposer chan struct{} // nil until the proposer runs
	progress     progress
	handingOver  bool
	unfit        string // why the node wants to hand over
	unfitAt      time.Time
	lowDisk      lowDisk
	disk         diskWatch
}

func (l *leadership) init() {
	l.wakeManager, l.drain, l.drained, l.closed = make(chan struct{}, 1), make(chan struct{}), make(chan struct{}), make(chan struct{})
	l.changing, l.copying = make(chan struct{}, 1), make(chan struct{}, 1)
	l.progress.checkedAt = time.Now()
	l.since, l.senders, l.joining = time.Now(), make(map[memberID]*sender), make(map[string]member)
}
