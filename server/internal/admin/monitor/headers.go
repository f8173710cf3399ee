package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// misreadHeaders finds messages that are held or dropped because of headers that their publishers may not mean that way.
func (m *Monitor) misreadHeaders(pass func(string) bool) []Finding {
	var held, restarted []Finding
	for _, h := range m.Hosts(pass) {
		held, restarted = append(held, m.heldByHeader(h, nil)...), append(restarted, m.restartedCounters(h)...)
	}
	return slices.Concat(some(held), some(restarted))
}

// HeaderFindings returns the findings about headers that concern one queue.
func (m *Monitor) HeaderFindings(q *Queue) []Finding {
	restarted := slices.DeleteFunc(m.restartedCounters(q.host), func(f Finding) bool { return f.Queue != q.Name })
	return append(m.heldByHeader(q.host, q.live), restarted...)
}

func (m *Monitor) heldByHeader(h *state.Host, q *queue.Queue) []Finding {
	n, _ := h.Branches.HeldByTracing(q, m.broker.Now())
	if n == 0 {
		return nil
	}
	return []Finding{{
		Kind: HeldByHeader, VHost: h.Name,
		Text:   units.Count(n, "message") + " held because of the header x-transaction-id, and no client commits them",
		Advice: "if it is a tracing header, run '" + h.IgnoreCommand(message.HeaderTransactionID) + "'",
	}}
}

func (m *Monitor) restartedCounters(h *state.Host) (found []Finding) {
	for _, r := range h.Windows.CounterRestarts(m.broker.Now()) {
		producer := "an x-producer"
		if r.Producer != "" {
			producer = fmt.Sprintf("x-producer %q", r.Producer)
		}
		found = append(found, Finding{
			Kind: SequenceRestarted, VHost: h.Name, Queue: r.Queue,
			Text: fmt.Sprintf("the x-sequence of %s seems to have restarted at %d; its messages up to %d are dropped as duplicates",
				producer, r.Sequence, r.Highest),
			Advice: "give the producer a new name at each start, or run '" + h.IgnoreCommand(message.HeaderSequence) + "'",
		})
	}
	slices.SortFunc(found, func(a, b Finding) int { return cmp.Compare(a.Queue, b.Queue) })
	return found
}
