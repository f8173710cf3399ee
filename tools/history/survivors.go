package history

import "github.com/millrace-mq/millrace/segment"

// Survivors are the messages, with their queues, in a file that was compacted while the log was read. The settle records of its other
// messages may be gone. Make it with NewSurvivors.
type Survivors struct {
	span  Span
	holds map[entry]struct{}
}

type entry struct {
	queue segment.QueueID
	lsn   segment.LSN
}

// NewSurvivors returns an empty set for a file's records.
func NewSurvivors(span Span) *Survivors { return &Survivors{span, make(map[entry]struct{})} }

// Add adds a message of the file, with its queues.
func (s *Survivors) Add(lsn segment.LSN, queues []segment.QueueID) {
	for _, id := range queues {
		s.holds[entry{id, lsn}] = struct{}{}
	}
}

// Keep removes the messages of a compacted file's span that are not among its survivors.
func (c *Contents) Keep(s *Survivors) {
	for id, h := range c.queues {
		var gone []segment.LSN
		it := h.lsns.Iterator()
		it.AdvanceIfNeeded(uint64(s.span.First))
		for it.HasNext() {
			lsn := segment.LSN(it.Next())
			if lsn > s.span.Last {
				break
			}
			if _, ok := s.holds[entry{id, lsn}]; !ok && (lsn > h.restored || !c.inLog(lsn)) { // a restored message need not name its queue
				gone = append(gone, lsn)
			}
		}
		for _, lsn := range gone {
			h.lsns.Remove(uint64(lsn))
		}
	}
}
