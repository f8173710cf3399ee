package cluster

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// yieldFor is how long a node lets its rival go first. It does so once in a term, because the rival may be unable to win.
const yieldFor = time.Second

// rival prevents split votes, which take seconds on slow disks. Two nodes that grant each other's pre-vote would both become candidates.
// The one with the lower id therefore ignores the other's grant, which is to raft a lost message. The replica's mutex guards it.
type rival struct {
	id, term uint64
	until    time.Time
}

func grantsPreVote(m *pb.Message) bool { return m.GetType() == pb.MsgPreVoteResp && !m.GetReject() }

// grantPreVotesLocked delivers the granted pre-votes among raft's responses, and returns the other responses. A pre-vote promises
// nothing, so it need not wait for the running syncs. If it did, slow disks would give all nodes the time to become candidates.
func (r *replica) grantPreVotesLocked(responses []*pb.Message) []*pb.Message {
	for _, m := range responses {
		switch {
		case !grantsPreVote(m):
		case memberID(m.GetTo()) == r.id:
			_ = r.raft.Step(m)
		default:
			r.rival.noteGrant(m)
			r.sendLocked(m, 0)
		}
	}
	return slices.DeleteFunc(responses, grantsPreVote)
}

func (v *rival) noteGrant(m *pb.Message) {
	if m.GetTo() > m.GetFrom() && m.GetTerm() > v.term {
		*v = rival{id: m.GetTo(), term: m.GetTerm(), until: time.Now().Add(yieldFor)}
	}
}

// goesFirst reports whether a received message is a grant that must be kept from raft.
func (v *rival) goesFirst(m *pb.Message) bool {
	return grantsPreVote(m) && m.GetFrom() == v.id && m.GetTerm() == v.term && time.Now().Before(v.until)
}
