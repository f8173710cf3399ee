package state

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/dedup"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// An application may use x-transaction-id, or x-producer and x-sequence, without knowing what they mean here. Its messages are then
// confirmed and not delivered. This file finds the signs of that.

// TracingAfter is how long a message is held before its id is suspected of being a tracing header, in ms.
const TracingAfter = 5000

// restartShownFor is how long a restarted counter is reported after its last dropped message, in ms.
const restartShownFor = 60 * 60 * 1000

// IgnoreCommand returns the command that makes a header an ordinary one in this host.
func (h *Host) IgnoreCommand(header string) string {
	name, flags := shellWord(h.Name), ""
	if header == message.HeaderTransactionID {
		flags = " --release"
	}
	if strings.HasPrefix(h.Name, "-") {
		flags += " --"
	}
	return fmt.Sprintf("millrace vhost ignore-header%s %s %s", flags, name, header)
}

// shellWord quotes a name for a shell, if necessary.
func shellWord(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
	if strings.Trim(name, plain) == "" {
		return name
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`").Replace(name) + `"`
}

// SuspectsTracing reports whether no client seems to decide transactional messages that have no check queue.
func (h *Host) SuspectsTracing() bool {
	return !h.branches.sawDecision.Load() || h.IgnoresTransactionID()
}

// HeldByTracing counts the messages that seem to be held only because of a tracing header. q, unless nil, selects those for one queue.
// next is when more will count, or 0.
func (h *Host) HeldByTracing(q *queue.Queue, now int64) (messages int, next int64) {
	const atOnce = 256
	if !h.SuspectsTracing() {
		return 0, 0
	}
	isQueue := func(to *queue.Queue) bool { return h.successorLocked(to) == q }
	for some := range slices.Chunk(h.listBranches(OpenMessages), atOnce) {
		h.LockQueues()
		for _, br := range some {
			if br.checkQueue != "" {
				continue
			}
			for _, m := range br.held {
				if at := br.began + TracingAfter; at <= now && (q == nil || slices.ContainsFunc(m.route.Queues, isQueue)) {
					messages++
				} else if at > now && (next == 0 || at < next) {
					next = at
				}
			}
		}
		h.UnlockQuiet()
	}
	return messages, next
}

// CounterRestart describes a producer that seems to have started counting again.
type CounterRestart struct {
	Queue, Producer   string
	Sequence, Highest int64

	producer  dedup.Fingerprint
	droppedAt int64
}

// CounterRestarts returns the latest restart of each queue that has recently dropped messages because of it.
func (h *Host) CounterRestarts(now int64) (found []CounterRestart) {
	h.LockQueues()
	defer h.UnlockQuiet()
	if h.windows.warnedAt == 0 || h.ignoresSequence.Load() {
		return nil
	}
	for _, w := range h.windows.byID {
		if r := w.restart; r != nil && now-r.droppedAt < restartShownFor {
			found = append(found, *r)
		}
	}
	return found
}

func bodySum(record segment.Record) uint32 {
	p, _ := record.Publish() // this batch has built the record
	return crc32.ChecksumIEEE(p.Body)
}

// noteFirstMessageLocked lets the window of keys that were just added remember a producer's first message. The state lock is held.
func (b *Batch) noteFirstMessageLocked(h *Host, g *keyGroup) {
	if w, k := h.windows.byID[g.windowID], g.record.Keys[0]; w != nil {
		dedup.NoteBody(w.Window, k, func() uint32 { return bodySum(b.Record(g.place - int(k.Distance))) })
	}
}

// checkCountersLocked looks for a restarted counter in the claims of a duplicate. The state lock is held.
func (b *Batch) checkCountersLocked(h *Host, one []claim, now int64) {
	record := b.Record(int(one[0].place))
	for i := range one {
		c := &one[i]
		w := h.windows.byID[c.windowID]
		if w == nil || c.rule != dedup.ByProducer || c.numbered || !c.void {
			continue
		}
		if r := w.restart; r != nil && r.producer == c.key.Fingerprint && c.key.Value <= r.Highest {
			r.droppedAt = now
		}
		highest, restarted := dedup.Restarted(w.Window, c.key, func() uint32 { return bodySum(record) })
		if !restarted {
			continue
		}
		m, _ := message.Stored(record)
		table, _ := m.Header.Headers()
		producer, _ := message.ProducerOf(table)
		w.restart = &CounterRestart{c.scope.Name, fmt.Sprintf("%.100s", producer.Name), c.key.Value, highest, c.key.Fingerprint, now}
		if now-h.windows.warnedAt >= warningPause {
			h.windows.warnedAt = now
			h.of.cfg.Logger.Warn("the x-sequence of an x-producer seems to have restarted, and its messages are dropped as duplicates; "+
				"give it a new name at each start, or run '"+h.IgnoreCommand(message.HeaderSequence)+"'",
				"vhost", h.Name, "queue", c.scope.Name, "producer", w.restart.Producer, "sequence", c.key.Value, "highest", highest)
		}
	}
}
