package state

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A message of a transaction or of a delayed exchange is checked some time after it arrived. The wait must not make it a duplicate, and
// neither must a message that the same commit removes.

// longAgo stands for a time of arrival that the log does not have.
const longAgo = 1

// identifyHeld is Identify for a message that has been confirmed, so that nothing can refuse it.
func (b *Batch) identifyHeld(h *Host, p *message.Message, r *Route, since int64) {
	if b.mayHaveKeys(h, p, r) && b.identify(h, p, r) == nil { // a message with a bad header is not deduplicated
		b.HeldSince(p, since)
	}
}

// HeldSince notes when a message arrived that was just identified, and that is not checked at once.
func (b *Batch) HeldSince(p *message.Message, since int64) {
	if b.identified(p) {
		for i := range b.claims.next {
			b.claims.next[i].heldSince = max(since, longAgo)
		}
	}
}

// WantsFreedKeys reports whether FreeKey can matter to the messages identified so far.
func (b *Batch) WantsFreedKeys() bool { return b.claims != nil && b.claims.whileQueued }

// FreeKey notes that a message leaves its queue with this batch, so that a message of the batch may take its key. Call it after that
// message is identified, and before Refused, Full or Commit decides it.
func (b *Batch) FreeKey(q *queue.Queue, lsn segment.LSN) {
	if !b.WantsFreedKeys() || !q.Deduplication().WhileQueued() {
		return
	}
	cs := b.claims
	if cs.leaving == nil {
		cs.leaving = make(map[*queue.Queue]map[segment.LSN]bool)
	}
	if cs.leaving[q] == nil {
		cs.leaving[q] = make(map[segment.LSN]bool)
	}
	cs.leaving[q][lsn] = true
}

// FreeKeysOf calls FreeKey for the entries that a branch has accepted.
func (b *Batch) FreeKeysOf(accepted []queue.Accepted) {
	for i := range accepted {
		b.FreeKey(accepted[i].Queue, accepted[i].LSN())
	}
}
