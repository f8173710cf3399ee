package broker

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A message that no binding matches is logged as history, so that it can be rescued. But exchanges without bindings are common, and must
// not displace all other history. So each unroutable byte must be earned by several bytes of log growth, with credit up to the size of the
// history. That limits such messages to an eighth of the log in the long run, and to a quarter of the history.
const (
	unroutablePrice = 8
	exchangePrice   = 10 // one exchange alone cannot use up the share
)

// unroutableShare tracks the share of the log that unroutable messages use. Its lock is a leaf.
type unroutableShare struct {
	sync.Mutex
	earnedAt      int64 // the value of the log's Written at which all kept messages are earned
	kept, omitted uint64
}

// keepsUnroutable reports whether a message that reaches no queue is to be written to the log.
func (c *Connection) keepsUnroutable(p *message.Message) bool {
	b := c.vhost.broker
	return b.cfg.KeepUnroutable && b.earnUnroutable(c.routes.lastExchange(), p)
}

// markUnroutable lets a retained message that reaches no queue be rescued. The log has it in any case, so it needs no share.
func (b *Broker) markUnroutable(p *message.Message) {
	if !b.cfg.KeepUnroutable {
		return
	}
	p.Flags |= segment.FlagUnroutable
	b.unroutable.Lock()
	defer b.unroutable.Unlock()
	b.unroutable.kept++
}

// keepsUnroutable is [Connection.keepsUnroutable] for a message that the broker publishes: a dead letter, a due message or a commit's.
func keepsUnroutable(h *state.Host, p *message.Message) bool {
	vh, ok := h.Leader().(*VHost)
	return ok && vh.broker.cfg.KeepUnroutable && vh.broker.earnUnroutable(vh.countsOf(string(p.Keys.Exchange())), p)
}

// earnUnroutable charges a message to the share, and reports whether it fits.
func (b *Broker) earnUnroutable(exchange *exchangeCounts, p *message.Message) bool {
	size := int64(segment.BatchHeaderSize + segment.RecordHeaderSize + len(p.Keys) + len(p.Header.Raw) + p.Size())
	share, written := &b.unroutable, b.log.Written()
	share.Lock()
	defer share.Unlock()
	all, own := max(share.earnedAt, written)+size*unroutablePrice, max(exchange.earnedAt, written)+size*exchangePrice
	if max(all, own)-written > max(b.cfg.RetainBytes, b.cfg.SegmentSize) {
		share.omitted++
		return false
	}
	share.earnedAt, exchange.earnedAt = all, own
	share.kept++
	return true
}

// HistoryCounts are numbers of messages since the start.
type HistoryCounts struct {
	// Kept counts the unroutable messages that were logged, and Omitted those that exceeded their share.
	Kept, Omitted uint64
	// Messages that a restore added to a queue.
	Undone, Backfilled, Rescued, Sought uint64
	// Duplicates were dropped by at least one of their queues.
	Duplicates uint64
}

// HistoryCounts counts unroutable, restored and duplicate messages.
func (b *Broker) HistoryCounts() HistoryCounts {
	b.unroutable.Lock()
	defer b.unroutable.Unlock()
	return HistoryCounts{
		Kept: b.unroutable.kept, Omitted: b.unroutable.omitted, Duplicates: b.state.Duplicates.Load(),
		Undone: b.registry.Restored[state.Undo].Load(), Backfilled: b.registry.Restored[state.Backfill].Load(), Rescued: b.registry.Restored[state.Rescue].Load(),
		Sought: b.registry.Restored[state.Seek].Load(),
	}
}
