package cluster

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// stallTimeout is how long a leader may fail to commit before that is a fault. It outlasts a pause of two seconds and a slow sync.
const stallTimeout = 3 * time.Second

// progress measures for how long a leader has failed to serve. It is updated with each report, so it costs an append nothing. Time in
// which the process was paused does not count. The replica's mutex guards it.
type progress struct {
	checkedAt time.Time
	commit    uint64
	pending   bool // entries were uncommitted at the last check

	stalled   time.Duration // entries have waited, and none was committed
	unsent    time.Duration // the part of stalled in which a majority was waiting for those entries
	unrelayed time.Duration // a majority could not relay clients to this node
	shared    bool          // a majority had just given way when this node failed too
}

func (o *opening) noteProgressLocked() {
	r, p, members := o.replica, &o.progress, &o.replica.state.Membership
	elapsed := r.pauses.since(p.checkedAt)
	p.checkedAt = r.pauses.tickedAt
	if p.pending && p.commit == r.raft.Commit() {
		lacksEntries := func(m member) bool { return o.awaitsEntriesLocked(m) || r.cutOffLocked(m.ID) }
		if p.stalled += elapsed; members.spare(lacksEntries) >= 0 {
			p.unsent += elapsed
		}
	} else {
		p.stalled, p.unsent = 0, 0
	}
	p.commit, p.pending = r.raft.Commit(), r.written.Term == o.term && r.written.Index > r.raft.Commit()

	cannotRelay := func(m member) bool {
		return r.upLocked(r.peers[m.ID]) && r.peers[m.ID].report.RelayFaults[r.cfg.Name] != "" || r.cutOffLocked(m.ID)
	}
	if p.unrelayed += elapsed; members.spare(cannotRelay) < 0 {
		p.unrelayed = 0
	}
}

// cutOffLocked reports whether a member is down for this node and up for another. A different leader could then count on it.
func (r *replica) cutOffLocked(id memberID) bool {
	if id == r.id || r.upLocked(r.peers[id]) {
		return false
	}
	for _, p := range r.peers {
		if r.upLocked(p) && slices.Contains(p.report.Up, id) {
			return true
		}
	}
	return false
}

// awaitsEntriesLocked reports whether a follower could store entries, and has none to work on.
func (o *opening) awaitsEntriesLocked(m member) bool {
	p := o.replica.peers[m.ID]
	return o.replica.upLocked(p) && !p.report.Busy && !p.report.DiskFull && !o.sendsCopyLocked(m.ID) &&
		(time.Since(p.movedAt) > reportEvery || p.synced >= o.replica.written.Last)
}

func (o *opening) sendsCopyLocked(to memberID) bool {
	return o.senders[to] != nil && o.senders[to].copying != 0
}

// whyStalledLocked says what keeps each voter from storing the next entry. It returns "" while the leader commits.
func (o *opening) whyStalledLocked() string {
	r := o.replica
	if o.progress.stalled < stallTimeout || o.progress.commit != r.raft.Commit() {
		return ""
	}
	var causes []string
	for _, m := range r.state.Membership.Members {
		cause := "the disk of %s is slow"
		switch p := r.peers[m.ID]; {
		case !m.Voter, m.ID == r.id && r.synced.Index > r.raft.Commit():
			continue
		case m.ID == r.id:
		case !r.upLocked(p):
			cause = "%s is down"
		case p.synced >= r.written.Last:
			continue
		case p.report.DiskFull:
			cause = "the disk of %s is full"
		case o.sendsCopyLocked(m.ID):
			cause = "%s is receiving a copy of the data folder"
		case p.report.Busy:
			cause = "%s is slow to store records"
		default:
			cause = "its records do not reach %s"
		}
		causes = append(causes, fmt.Sprintf(cause, m.Name))
	}
	return strings.Join(causes, ", ")
}

// busyLocked reports whether this follower is receiving or storing entries. Another leader would then commit no sooner.
func (r *replica) busyLocked() bool {
	return r.inflow.moved.Swap(false) || !r.writes.empty() || len(r.unsynced) > 0 || r.opening == nil
}

// inflow tells a long frame that arrives slowly from one that does not arrive.
type inflow struct{ moved atomic.Bool }

// readFull fills frame, and notes each piece before the last.
func (in *inflow) readFull(from io.Reader, frame []byte) error {
	const piece = 256 << 10
	for ; len(frame) > piece; frame = frame[piece:] {
		if _, err := io.ReadFull(from, frame[:piece]); err != nil {
			return err
		}
		in.moved.Store(true)
	}
	_, err := io.ReadFull(from, frame)
	return err
}
