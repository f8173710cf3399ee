package history

import (
	"fmt"
	"iter"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Entries yields the entries of a topology snapshot, each a field table as in a topology record. Damage ends it with an error that matches
// segment.ErrCorrupt. The tables borrow from the payload.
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
