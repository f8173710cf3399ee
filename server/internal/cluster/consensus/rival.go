package consensus

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// yieldFor is how long a node lets its rival go first. It does so once in a term, because the rival may be unable to win.
const yieldFor = time.Second

// rival prevents split votes, which take seconds on slow disks. Two nodes that grant each other's pre-vote would both become candidates.
// The one with the lower id therefore ignores the other's grant, which is to raft a lost message.
type rival struct {
	id, term uint64
	until    time.Time
}

func grantsPreVote(m *pb.Message) bool { return m.GetType() == pb.MsgPreVoteResp && !m.GetReject() }

// grantPreVotes delivers the granted pre-votes among raft's responses, and returns the other responses. A pre-vote promises
// nothing, so it need not wait for the running syncs. If it did, slow disks would give all nodes the time to become candidates.
func (g *Gate) grantPreVotes(responses []*pb.Message) []*pb.Message {
	for _, m := range responses {
		switch {
		case !grantsPreVote(m):
		case m.GetTo() == g.cfg.ID:
			_ = g.raft.Step(m)
		default:
			g.rival.noteGrant(g.now, m)
			g.out = append(g.out, m)
		}
	}
	return slices.DeleteFunc(responses, grantsPreVote)
}

func (v *rival) noteGrant(now time.Time, m *pb.Message) {
	if m.GetTo() > m.GetFrom() && m.GetTerm() > v.term {
		*v = rival{id: m.GetTo(), term: m.GetTerm(), until: now.Add(yieldFor)}
	}
}

// goesFirst reports whether a received message is a grant that must be kept from raft.
func (v *rival) goesFirst(now time.Time, m *pb.Message) bool {
	return grantsPreVote(m) && m.GetFrom() == v.id && m.GetTerm() == v.term && now.Before(v.until)
}
