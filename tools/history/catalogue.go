package history

import (
	"fmt"
	"iter"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Entries yields what a catalogue record states, in its order: each a change of the topology, a field table as a
// topology record has it. What is damaged ends it with an error that matches segment.ErrCorrupt. Tables are borrowed
// from the payload.
func Entries(payload []byte) iter.Seq2[amqp.RawTable, error] {
	return func(yield func(amqp.RawTable, error) bool) {
		for rest := payload; len(rest) > 0; {
			entry, after, ok := schema.CutEntry(rest)
			if !ok {
				yield(nil, fmt.Errorf("catalogue record: %w", segment.ErrCorrupt))
			}
			if !ok || !yield(entry, nil) {
				return
			}
			rest = after
		}
	}
}
