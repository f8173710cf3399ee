package monitor

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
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
