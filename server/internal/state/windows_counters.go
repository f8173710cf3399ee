package state

import (
	"fmt"
	"hash/crc32"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

func bodySum(record segment.Record) uint32 {
	p, _ := record.Publish() // this batch has built the record
	return crc32.ChecksumIEEE(p.Body)
}

// noteFirstMessageLocked lets the window of keys that were just added remember a producer's first message. The state lock is held.
func (b *Batch) noteFirstMessageLocked(h *Host, g *keyGroup) {
	if w, k := h.Windows.byID[g.windowID], g.record.Keys[0]; w != nil {
		dedup.NoteBody(w.Window, k, func() uint32 { return bodySum(b.Record(g.place - int(k.Distance))) })
	}
}

// checkCountersLocked looks for a restarted counter in the claims of a duplicate. The state lock is held.
func (b *Batch) checkCountersLocked(h *Host, one []claim, now int64) {
	record := b.Record(int(one[0].place))
	for i := range one {
		c := &one[i]
		w := h.Windows.byID[c.windowID]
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
		if now-h.Windows.warnedAt >= warningPause {
			h.Windows.warnedAt = now
			h.of.cfg.Logger.Warn("the x-sequence of an x-producer seems to have restarted, and its messages are dropped as duplicates; "+
				"give it a new name at each start, or run '"+h.IgnoreCommand(message.HeaderSequence)+"'",
				"vhost", h.Name, "queue", c.scope.Name, "producer", w.restart.Producer, "sequence", c.key.Value, "highest", highest)
		}
	}
}

// CounterRestarts returns the latest restart of each queue that has recently dropped messages because of it.
func (ws *Windows) CounterRestarts(now int64) (found []CounterRestart) {
	ws.host.LockQueues()
	defer ws.host.UnlockQuiet()
	if ws.warnedAt == 0 || !ws.host.sequence.isOn() {
		return nil
	}
	for _, w := range ws.byID {
		if r := w.restart; r != nil && now-r.droppedAt < restartShownFor {
			found = append(found, *r)
		}
	}
	return found
}

// ForgetProducers removes the producers' names from the restarts that last dropped a message before a time, in ms.
func (ws *Windows) ForgetProducers(before int64) {
	ws.host.LockQueues()
	defer ws.host.UnlockQuiet()
	if ws.warnedAt == 0 {
		return
	}
	for _, w := range ws.byID {
		if r := w.restart; r != nil && r.droppedAt < before {
			r.Producer = ""
		}
	}
}
