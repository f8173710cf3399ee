package queue

import "unique"

// Source counts the messages that clients have published to a queue through one exchange.
type Source struct {
	Exchange unique.Handle[string]
	Messages uint64
}

// maxSources limits how many exchanges a queue counts separately. Any further exchange replaces the last one.
const maxSources = 32

// CountFrom counts messages that were published through an exchange. The caller holds the state lock.
func (q *Queue) CountFrom(exchange unique.Handle[string], messages uint64) {
	for i := range q.sources {
		if s := &q.sources[i]; s.Exchange == exchange {
			s.Messages += messages
			return
		}
	}
	q.sources = append(q.sources[:min(len(q.sources), maxSources-1)], Source{exchange, messages})
}

// Sources returns the counts by exchange. The slice is valid while the caller holds the state lock.
func (q *Queue) Sources() []Source { return q.sources }
