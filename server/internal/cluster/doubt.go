package cluster

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// How long a doubt may hold up an election. The batch may have been unfinished after all, and the absent node gone for good.
const (
	longDoubt  = time.Minute
	shortDoubt = 5 * time.Second // in a reused file, where an ordinary crash leaves the same traces
)

// doubt is the state of a node that has dropped a damaged last batch, which it may have acknowledged. Its vote could elect a leader that
// lacks the batch, and the sound copy would be cut. So it helps to elect only a node with a longer log, until every other voter has shown
// that it has none. A cluster whose nodes all return therefore never waits. To raft this is a loss of messages, which is always safe.
type doubt struct {
	until    time.Time
	index    uint64            // of the last entry that is left; the doubt ends when a leader has sent another
	notAhead map[memberID]bool // by their requests for votes
}

// beginDoubtLocked is called when the log has been read.
func (r *replica) beginDoubtLocked(inNewFile bool) {
	wait := shortDoubt
	if inNewFile {
		wait = longDoubt
	}
	r.doubt = &doubt{until: time.Now().Add(wait), index: r.storage.last, notAhead: map[memberID]bool{r.id: true}}
	r.logger.Warn("another node may have the damaged last batch; an election waits for that node", "at_most", wait)
}

// doubtsLocked reports whether a message must be kept from raft.
func (r *replica) doubtsLocked(m *pb.Message) bool {
	d := r.doubt
	if d == nil {
		return false
	}
	drop := m.GetType() == pb.MsgPreVoteResp && !m.GetReject() // the node still asks, so that the others learn of its log
	if m.GetType() == pb.MsgPreVote || m.GetType() == pb.MsgVote {
		term, _ := r.storage.Term(r.storage.last) // the last entry always has one
		drop = m.GetLogTerm() < term || m.GetLogTerm() == term && m.GetIndex() <= d.index
		d.notAhead[memberID(m.GetFrom())] = drop
	}
	mayHaveIt := func(other member) bool { return other.Voter && !d.notAhead[other.ID] }
	if r.storage.last != d.index || time.Now().After(d.until) || !slices.ContainsFunc(r.state.Membership.Members, mayHaveIt) {
		r.doubt = nil
		return false
	}
	return drop
}
