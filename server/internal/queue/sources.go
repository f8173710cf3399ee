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
func (st *Stats) CountFrom(exchange unique.Handle[string], messages uint64) {
	for i := range st.sources {
		if s := &st.sources[i]; s.Exchange == exchange {
			s.Messages += messages
			return
		}
	}
	st.sources = append(st.sources[:min(len(st.sources), maxSources-1)], Source{exchange, messages})
}

// Sources returns the counts by exchange. The slice is valid while the caller holds the state lock.
func (st *Stats) Sources() []Source { return st.sources }
