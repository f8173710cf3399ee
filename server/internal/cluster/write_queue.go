package cluster

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// write is a MsgStorageAppend or MsgStorageApply.
type write struct {
	*pb.Message
	frame   *frame   // has the batches of a leader's entries
	own     *opening // set for this node's own entries
	arrival *arrival // has the files of a snapshot
}

// maxQueued is how many received bytes may wait for the writer. Beyond that the connection is not read.
const maxQueued = 16 << 20

// writeQueue has the writer's work. A write stays in it until it is done. The replica's mutex guards it.
type writeQueue struct {
	all     []write
	bytes   int           // of the frames
	applies int           // how many writes apply entries
	shrunk  chan struct{} // closed when bytes falls; made on demand
}

func (q *writeQueue) empty() bool { return len(q.all) == 0 }

func (q *writeQueue) hasApply() bool { return q.applies > 0 }

// first returns the write that is under way, or the zero value.
func (q *writeQueue) first() write {
	if q.empty() {
		return write{}
	}
	return q.all[0]
}

// hasLater reports whether a write after the first matches.
func (q *writeQueue) hasLater(matches func(write) bool) bool {
	return slices.ContainsFunc(q.all[1:], matches)
}

func (q *writeQueue) push(w write) {
	q.all = append(q.all, w)
	if w.GetType() == pb.MsgStorageApply {
		q.applies++
	} else if w.frame != nil {
		q.bytes += len(w.frame.data)
	}
}

// pop removes the first write, and releases its frame.
func (q *writeQueue) pop() {
	w := q.all[0]
	q.all[0], q.all = write{}, q.all[1:]
	if w.GetType() == pb.MsgStorageApply {
		q.applies--
	} else if w.frame != nil {
		q.bytes -= len(w.frame.data)
		w.frame.release()
		if q.shrunk != nil {
			close(q.shrunk)
			q.shrunk = nil
		}
	}
}

// full returns nil if there is room for another frame, and otherwise a channel that is closed when there may be.
func (q *writeQueue) full() <-chan struct{} {
	if q.bytes > maxQueued && q.shrunk == nil {
		q.shrunk = make(chan struct{})
	}
	return q.shrunk
}
