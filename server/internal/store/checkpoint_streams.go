package store

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// sequencesBit in a stream's id gives the id of a second object. That has all sequences of a stream with many named publishers, and is
// rarely written. The stream's own object then has only the sequences that have changed since. A start may apply the two in either order.
const sequencesBit segment.QueueID = 1 << 62

// copyStream adds a stream's state to a checkpoint, if it has changed.
func (c *Checkpointer) copyStream(ck *index.Checkpoint, h *state.Host, q *queue.Queue) {
	now := q.AsStream().State()
	if c.streams[q.ID] == now {
		return
	}
	var since uint64
	base, stored := c.streams[q.ID|sequencesBit]
	if base != nil {
		since = base.Sequences.Version()
	}
	forgot := stored && now.Sequences.From() != 0 && (base == nil || base.Sequences.From() != now.Sequences.From())
	changed := 0
	for range now.Sequences.Since(since) {
		changed++
	}
	if forgot || changed > max(state.FewPublishers, now.Sequences.Len()/8) {
		c.streams[q.ID|sequencesBit], since = now, now.Sequences.Version()
		ck.PutObject(streamKey(q.ID|sequencesBit), h.SequencesPayload(q, now))
	}
	c.streams[q.ID] = now
	ck.PutObject(streamKey(q.ID), h.StreamPayload(q, since))
}

// dropStream removes the objects of a deleted queue, if it has any.
func (c *Checkpointer) dropStream(ck *index.Checkpoint, queueID segment.QueueID) {
	for _, id := range [...]segment.QueueID{queueID, queueID | sequencesBit} {
		if _, ok := c.streams[id]; ok {
			delete(c.streams, id)
			ck.DeleteObject(streamKey(id))
		}
	}
}
