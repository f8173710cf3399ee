package monitor

import (
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/units"
)

// setAside finds the queues with messages that a bridge or a move could not deliver.
func setAside(all []Queue) (found []Finding) {
	for i := range all {
		if q := &all[i]; q.Ready > 0 && aside.IsQueue(q.Name) {
			found = append(found, Finding{
				Kind: SetAside, VHost: q.VHost, Queue: q.Name,
				Text: units.Count(q.Ready, "message") + " set aside after a refusal by the destination of a bridge or a move",
				Advice: "'millrace queue groups' shows the causes; remove them and run 'millrace queue retry', or run 'millrace queue discard'. " +
					"Without a queue or exchange on this broker to return to, a second shovel must carry them",
			})
		}
	}
	return some(found)
}
