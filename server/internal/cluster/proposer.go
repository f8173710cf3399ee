package cluster

import (
	"runtime"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/wal"
)

// inlineProposals is how many batches may be uncommitted before further ones go through the proposer. A lone publisher's message and the
// acknowledgement of its last one wake no goroutine.
const inlineProposals = 2

// queueProposalLocked has a batch proposed. The caller holds the append lock too. A step of raft costs more than an append, so while the
// group is busy, the proposer takes one step for many batches, outside that lock.
func (o *opening) queueProposalLocked(b wal.Stored) {
	r := o.replica
	o.proposals = append(o.proposals, b)
	if len(r.uncommitted) <= inlineProposals || b.Members != nil || o.handingOver {
		o.proposeLocked()
		return
	}
	if o.wakeProposer == nil {
		o.wakeProposer = make(chan struct{}, 1)
		r.spawnLocked(o.runProposer)
	}
	if len(o.proposals) == 1 {
		chans.Signal(o.wakeProposer)
	}
}

func (o *opening) runProposer() {
	r := o.replica
	for chans.Await(o.serving, o.wakeProposer) {
		runtime.Gosched() // connections that have input append first
		r.mu.Lock()
		o.proposeLocked()
		r.unlock()
	}
}

// proposeLocked gives raft the queued batches in one step.
func (o *opening) proposeLocked() {
	r, batches := o.replica, o.proposals
	o.proposals = o.proposals[:0]
	if len(batches) == 0 || o != r.leading || o.serving.Err() != nil { // raft may be handing over, and the batches are cut later
		return
	}
	var err error
	entries := make([]*pb.Entry, len(batches))
	for i := 0; i < len(batches) && err == nil; i++ {
		entries[i], err = entryOf(batches[i])
	}
	if err == nil {
		err = r.raft.Propose(entries)
	}
	if err != nil { // a later proposal would get the first batch's index
		r.logger.Error("a batch could not be proposed", "error", err)
		r.cancel(errStartOver)
		return
	}
	r.respondLocked() // the batches may be synced already
}
