package state

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
)

// Bounds of a host's notices for operators.
const (
	noticeShownFor = 24 * 60 * 60 * 1000 // ms
	maxNotices     = 100
)

// MissedQueue is a deleted queue for which a transaction has committed messages.
type MissedQueue struct {
	ID   segment.QueueID
	Name string // empty if this node has only replayed the commit
	at   int64
}

// missedQueues is a notice for operators. It is not stored: undo and rescue find the messages in the log.
type missedQueues struct {
	sync.Mutex // a leaf
	list       []MissedQueue
}

// MissedQueues returns the queues that recent commits have missed, unless an undo or a rescue has followed.
func (h *Host) MissedQueues(now int64) []MissedQueue {
	m := &h.missed
	m.Lock()
	defer m.Unlock()
	return slices.DeleteFunc(slices.Clone(m.list), func(q MissedQueue) bool { return now-q.at > noticeShownFor })
}

func (m *missedQueues) add(q MissedQueue) {
	m.Lock()
	defer m.Unlock()
	m.list = slices.DeleteFunc(m.list, func(other MissedQueue) bool { return other.ID == q.ID })
	m.list = append(m.list[max(len(m.list)+1-maxNotices, 0):], q)
}

func (m *missedQueues) forget(before int64) {
	m.Lock()
	defer m.Unlock()
	m.list = slices.DeleteFunc(m.list, func(q MissedQueue) bool { return q.at < before })
}

// addReplayed adds a missing queue that a record names, if the record commits a held message.
func (m *missedQueues) addReplayed(id segment.QueueID, record segment.Record) {
	if commitsHeld(record) {
		m.add(MissedQueue{ID: id, at: record.Time()})
	}
}

// commitsHeld reports whether a publish is the copy of a message that a prepared transaction has held.
func commitsHeld(record segment.Record) bool {
	p, _ := record.Publish() // a malformed one has no link
	link, _ := p.Link()
	return link.Kind == segment.LinkCopy && copies.Original(link) != 0 && record.Flags()&copyFlags == 0
}

// restored removes the queues whose messages a restore into a newer queue may have taken.
func (m *missedQueues) restored(into segment.QueueID, r *Restore) {
	m.Lock()
	defer m.Unlock()
	m.list = slices.DeleteFunc(m.list, func(q MissedQueue) bool {
		return r.Cause == Rescue && into > q.ID || r.Cause == Undo && slices.Contains(r.Predecessors, q.ID)
	})
}
