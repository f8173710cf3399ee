package group

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// BaseLevel is the feature level of the last release. Every running member has it, because a node refuses older peers. So only a feature of
// a higher level has to check [Cluster.Level].
const BaseLevel = 12

// LevelSuspension is the feature level from which every member knows that a binding may be suspended.
const LevelSuspension = 13

// Erasing is how far a node has got with the erasures of a group.
type Erasing struct {
	// CleanTo is a record. The node has no bytes of the erasures up to it.
	CleanTo segment.LSN `json:"clean_to,omitempty"`
	// Holds says what still has the bytes of later ones. It is empty if the node knows of none.
	Holds string `json:"holds,omitempty"`
	// Later says that for single erasures after CleanTo, by their records. An empty text means that the node has no bytes of that one.
	Later map[segment.LSN]string `json:"later,omitempty"`
	// NeedsRecord says that the node cannot go on until the leader appends a record, of any kind.
	NeedsRecord bool `json:"needs_record,omitempty"`
}

// Of reports whether the node has no bytes of an erasure, and otherwise what has them, if it knows.
func (e *Erasing) Of(record segment.LSN) (holds string, clean bool) {
	if holds, listed := e.Later[record]; listed {
		return holds, holds == ""
	}
	return e.Holds, record <= e.CleanTo
}

// MemberErasing is the last report of another member.
type MemberErasing struct {
	Erasing
	Node string
	Up   bool
}

// Disks describes the disks of a leader's other voters.
type Disks struct {
	Up   []Disk // immutable
	Down int
}

// Disk is a voter's last report on its disk.
type Disk struct {
	Node string
	Free uint64 // bytes
	Log  int64  // the bytes of its log at that time, or 0 if they are unknown
}

// Cluster connects a term to the other nodes. The cluster moves the term's Safe with [Term.Commit], and ends the term.
type Cluster interface {
	// Member returns the value for the log's Config.Member.
	Member() *wal.Member
	// Began is called when the log is open, before it is replayed.
	Began(*Term, *wal.Log)
	// Synced is called by the log's syncer after this disk has synced more records.
	Synced()
	// Backlog returns nil unless too many bytes are uncommitted. Otherwise it returns a channel that is closed when some are committed.
	Backlog() <-chan struct{}
	// Leased reports whether a majority has answered so recently that no other node can be the leader. It takes no lock.
	Leased() bool
	// Disks returns what the other voters have reported to the leader. It takes no lock.
	Disks() Disks
	// Full reports whether so many voters are short of disk space that the rest are no majority. It takes no lock.
	Full() bool
	// Level returns the feature level that all members understand. It is at least [BaseLevel], and never falls.
	// The caller holds no lock.
	Level() int
	// UploadsFrom notes the first record that the leader's continuous backup still needs, which is above all records if there is none. It
	// takes no lock.
	UploadsFrom(segment.LSN)
	// LeaderSendsFrom returns the first record that the leader has last reported as needed by that backup or by a follower, or 0. A follower
	// keeps the batches from there on, because it may be the next leader. The caller holds no lock.
	LeaderSendsFrom() segment.LSN
	// GiveUpBelow tells a leader to keep no batches before a record for an absent follower, because their files must be rewritten. It takes
	// no lock.
	GiveUpBelow(segment.LSN)

	// ReportErasing passes this node's progress to the other members. It takes no lock.
	ReportErasing(Erasing)
	// OthersErasing returns the progress of all other members, learners included. The caller holds no lock.
	OthersErasing() []MemberErasing

	// Damaged reports that this node's copy of a record is damaged. The node then hands over and is repaired from the others. The caller
	// must not log the record's removal, which would delete the sound copies too. Damaged returns false if the cluster has no other
	// member; the caller then acts like a single node. It does not block, and the caller may hold any lock.
	Damaged(error) bool
	// HandOver asks for another leader, because this node cannot serve well. It does nothing if no other voter has caught up and has
	// room. It does not block, and the caller may hold any lock.
	HandOver(why string)
	// SetLowOnDisk is HandOver for a disk that blocks only publishers, and must be repeated while it does. Unless another voter has much
	// more room, the handover waits a while for compaction. A call with false withdraws the request.
	SetLowOnDisk(low bool)
	// OutOfSpace is HandOver for a disk that has refused an ack or another record that frees space. The request is withdrawn when the
	// disk stops being low.
	OutOfSpace()
}

// Cluster returns the term's cluster, or nil on a single node.
func (t *Term) Cluster() Cluster { return t.cfg.Cluster }

// Commit moves Safe to a record that a majority has synced.
func (t *Term) Commit(lsn segment.LSN) {
	t.committing.Lock()
	defer t.committing.Unlock()
	t.mu.Lock()
	moves := lsn > t.mu.safe && !t.ended.Load()
	if moves {
		t.mu.safe = lsn
		if t.mu.moved != nil {
			close(t.mu.moved)
			t.mu.moved = nil
		}
	}
	t.mu.Unlock()
	if moves {
		t.cfg.OnSafe(lsn)
	}
}

// LeaseRenewed tells the term that Leased is true again, or that Full has changed.
func (t *Term) LeaseRenewed() {
	if t.cfg.OnLease != nil {
		t.cfg.OnLease()
	}
}

// awaitBacklog waits until the other nodes have caught up enough for more appends, or the term has ended.
func (t *Term) awaitBacklog() {
	for committed := t.cfg.Cluster.Backlog(); committed != nil; committed = t.cfg.Cluster.Backlog() {
		select {
		case <-committed:
		case <-t.Done():
			return
		}
	}
}
