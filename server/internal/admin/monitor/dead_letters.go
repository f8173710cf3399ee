package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
)

// droppedLetters finds the dead letters that a queue should have got, and did not.
func (m *Monitor) droppedLetters(pass func(string) bool) (found []Finding) {
	for _, h := range m.Hosts(pass) {
		for _, d := range h.Dropped.Recent(m.broker.Now()) {
			why, fix := fmt.Sprintf("exchange %q is missing or routes them to no queue", d.Exchange), "bind a queue for them"
			switch d.Cause {
			case segment.RemovedCycle:
				why, fix = "they would return to a queue that has dead-lettered them", "break the cycle of dead-letter exchanges"
			case segment.RemovedTargetFull:
				why, fix = fmt.Sprintf("queue %q was full", d.Full), "make room there, or raise its limit"
			}
			found = append(found, Finding{
				Kind: DroppedLetters, VHost: h.Name, Queue: d.Queue, Exchange: new(d.Exchange),
				Text:   fmt.Sprintf("%s dropped: %s", units.Count(d.Messages, "dead letter"), why),
				Advice: fmt.Sprintf("%s; then bring them back with '%s'", fix, d.Command(h.Name)),
			})
		}
	}
	return some(found)
}

// explainDeadLetters rewrites the finding of a growing queue if most of its latest messages have failed elsewhere. The fault is then in
// their source, and unbinding this queue would lose them.
func (m *Monitor) explainDeadLetters(f *Finding, q *Queue) {
	const namedSources = 3
	origins := m.broker.RecentOrigins(q.host, q.live)
	counts, causes, failed := map[string]int{}, map[string]string{}, 0
	for _, o := range origins {
		// A queue with consumers may be the work queue to which expired or retried messages return.
		if o.Witness == triage.Nobody || o.Queue == q.Name || q.Consumers > 0 && o.Cause == queue.CauseExpired.String() {
			continue
		}
		// Users who may not read the queue see this finding, so it quotes no text that a publisher has written.
		if failed++; q.host.QueueNamed(o.Queue) != nil {
			counts[o.Queue]++
			if causes[o.Queue] = "failed"; o.Witness == triage.Broker {
				causes[o.Queue] = o.Cause
			}
		}
	}
	if 2*failed <= len(origins) {
		return
	}
	sources := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	f.DeadLetters = true
	f.Text += "; they are dead letters"
	for i, name := range sources[:min(len(sources), namedSources)] {
		if i == 0 {
			f.Source = name
		} else {
			f.Text += " and"
		}
		f.Text += fmt.Sprintf(" from queue %q (%s)", name, causes[name])
	}
	f.Advice = "see why they failed with 'millrace queue groups'; fix the cause, then return them with 'millrace queue retry'"
	if causes[f.Source] == queue.CauseExpired.String() { // the source may only delay them
		f.Advice += ". If they are meant for this queue, start its consumer"
	}
}
