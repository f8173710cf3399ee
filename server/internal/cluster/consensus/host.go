package consensus

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Host is the replica around a [Gate]. Its methods are called from within the gate's own.
type Host interface {
	// Emit passes on what raft has produced. It may call [Gate.Step], and must not keep the slice of messages.
	Emit(Output)
	// Fail reports that raft has found an invariant broken. The gate has stopped.
	Fail(error)

	// StoredVote returns the term and the vote that are on the disk.
	StoredVote() (term, vote uint64)
	// Synced returns the last entry that is on the disk.
	Synced() Position
	// Members returns the other members.
	Members() []Member
	// Leased reports whether this node leads and has the lease.
	Leased() bool
	// Link describes the connection to another node.
	Link(id uint64) Link
}

// Output is one round of raft's results.
type Output struct {
	// RoleMayDiffer is set if the term or the leader may have changed.
	RoleMayDiffer bool
	// Messages are for other nodes and for this node's storage, in order.
	Messages []*pb.Message
}

// Member is another member of the group.
type Member struct {
	ID    uint64
	Voter bool
}

// Link is what a node knows of its connections with another.
type Link struct {
	Incoming, Outgoing bool      // which control connections are open
	HeardAt            time.Time // when anything last arrived
	Leads              bool      // the node's last report was that of a leader
	// AnsweredAt is when this node sent the last heartbeat that was answered, or when it was elected if that is later.
	AnsweredAt time.Time
}

// Position identifies an entry.
type Position struct{ Term, Index uint64 }

// Before reports whether a log that ends at p is less up to date than one that ends at q, by raft's rule for votes.
func (p Position) Before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}
