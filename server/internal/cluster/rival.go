package cluster

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// yieldFor is how long a node lets its rival go first. It does so once in a term, because the rival may be unable to win.
const yieldFor = time.Second

// rival prevents split votes on slow disks. The answer to a pre-vote waits for the running sync, so two nodes have time to grant each
// other's, and both would become candidates. The one with the lower id therefore ignores the other's grant, which is to raft a lost
// message. The replica's mutex guards it.
type rival struct {
	id, term uint64
	until    time.Time
}

func grantsPreVote(m *pb.Message) bool { return m.GetType() == pb.MsgPreVoteResp && !m.GetReject() }

// noteGrants looks for a rival among the receivers of this node's responses.
func (v *rival) noteGrants(responses []*pb.Message) {
	for _, m := range responses {
		if grantsPreVote(m) && m.GetTo() > m.GetFrom() && m.GetTerm() > v.term {
			*v = rival{id: m.GetTo(), term: m.GetTerm(), until: time.Now().Add(yieldFor)}
		}
	}
}

// goesFirst reports whether a received message is a grant that must be kept from raft.
func (v *rival) goesFirst(m *pb.Message) bool {
	return grantsPreVote(m) && m.GetFrom() == v.id && m.GetTerm() == v.term && time.Now().Before(v.until)
}
