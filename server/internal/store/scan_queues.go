package store

import (
	"fmt"
	"runtime"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// queueScanner asks all queues which records they need. It holds one host's state lock at a time.
type queueScanner struct {
	state *state.State
	index *IndexFolder
}

// each calls visit for each queue, with its state lock held. It returns the oldest record that a queue holds or that a connection
// has yet to send, or limit if that is older.
func (s queueScanner) each(limit segment.LSN, visit func(*state.Host, *queue.Queue)) segment.LSN {
	return s.oldest(limit, func(h *state.Host, q *queue.Queue) segment.LSN {
		head := headOf(q)
		visit(h, q)
		return head
	})
}

// oldest returns the least of limit, the records that connections have yet to send, and the result of ask for each queue.
func (s queueScanner) oldest(limit segment.LSN, ask func(*state.Host, *queue.Queue) segment.LSN) segment.LSN {
	for _, h := range s.state.Hosts() {
		for q := range h.QueuesInTurn {
			limit = min(limit, ask(h, q))
		}
		h.Leader().EachUnsent(func(records []segment.LSN) { limit = min(limit, slices.Min(records)) })
	}
	return limit
}

// headOf returns a queue's oldest record, or the highest LSN if it is empty.
func headOf(q *queue.Queue) segment.LSN {
	oldest := ^segment.LSN(0)
	for level := range q.Levels() {
		if head, ok := level.Head(); ok {
			oldest = min(oldest, head)
		}
	}
	return oldest
}

// neededFrom returns the oldest record still needed. It reads the log's end first, because the scan may miss later publishes.
func (s queueScanner) neededFrom(log *wal.Log) segment.LSN {
	return s.each(log.Last()+1, func(*state.Host, *queue.Queue) {})
}

// unreadFrom is neededFrom without the messages that all consumers of a stream have passed.
func (s queueScanner) unreadFrom(log *wal.Log) segment.LSN {
	return s.oldest(log.Last()+1, func(_ *state.Host, q *queue.Queue) segment.LSN { return max(headOf(q), q.AsStream().UnreadFrom()) })
}

// estimateLive sets the estimate of each file, and returns the lowest live record.
func (s queueScanner) estimateLive(files []logFile) segment.LSN {
	ends, shares := endsOf(files), make([]index.Share, len(files))
	lowest := s.each(^segment.LSN(0), func(_ *state.Host, q *queue.Queue) {
		for level := range q.Levels() {
			level.Spread(ends, shares)
		}
	})
	for i := range files {
		files[i].estimate, files[i].entries = bytesOf(shares[i]), shares[i].Records
	}
	return lowest
}

// measureLive returns the queues' exact share of each of some neighbouring files. It holds a state lock for one index chunk at a time.
func (s queueScanner) measureLive(files []logFile) ([]index.Share, error) {
	ends, shares := endsOf(files), make([]index.Share, len(files))
	var levels []*index.Queue
	for _, h := range s.state.Hosts() {
		for q := range h.QueuesInTurn {
			levels = slices.AppendSeq(levels[:0], q.Levels())
			for _, level := range levels {
				for from := files[0].first; from != 0 && !q.Deleted(); {
					var err error
					if from, err = level.Measure(from, ends, shares); err != nil {
						s.index.MarkDamaged(err)
						return nil, fmt.Errorf("virtual host %q: queue %q: %w", h.Name, q.Name, err)
					}
					if from != 0 {
						h.UnlockQuiet()
						runtime.Gosched()
						h.LockQueues()
					}
				}
			}
		}
	}
	return shares, nil
}
