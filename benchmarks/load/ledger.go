package load

import "slices"

// ledger is one consumer's account of what it got from its queue. It is owned by the goroutine that reads
// the consumer's connection; when that has ended, audit compares it with what was sent.
type ledger struct {
	messages           uint64
	stamped            bool
	sparse             bool     // its tracks are
	producers          []*track // nil until a message of that producer arrives
	foreign            uint64   // stamps of no message of this run
	flagged            uint64   // deliveries with the redelivered flag
	rejected, requeued uint64
	cut                bool // a connection of the consumer ended without a close handshake
	// mayBeLate, if set, excuses a message that arrives out of order.
	mayBeLate func(stamp) bool
}

// track is a set of one producer's sequence numbers. A full chunk takes no memory, so a run may be long.
type track struct {
	chunks      []chunk
	sparse      bool   // chunks begin as lists
	end         uint64 // one past the highest
	duplicated  uint64
	reordered   uint64
	redelivered uint64
	flagged     *track              // the messages whose first arrival had the redelivered flag; nil: none
	spare       *[chunkWords]uint64 // zeros
}

// chunk covers chunkSize consecutive sequence numbers.
type chunk struct {
	seen *[chunkWords]uint64 // bit n: the n-th came; nil: none, or all
	came int
	few  []uint16 // ascending; replaces seen in a sparse track
}

const (
	chunkSize  = 1 << 16
	chunkWords = chunkSize / 64
	// maxGap is how far ahead of all others a message may come: a stamp beyond it is none of ours, and costs
	// no memory.
	maxGap = 1 << 28
)

func newLedger(w *Workload) *ledger {
	l := &ledger{stamped: w.stamped(), sparse: w.Recording != nil}
	if l.stamped {
		l.producers = make([]*track, w.Producers)
	}
	return l
}

// note enters a delivery without the redelivered flag.
func (l *ledger) note(body []byte) (s stamp, first bool) { return l.enter(body, false) }

// enter enters a delivery by its stamp. first reports whether the message is new, and may belong to this run.
func (l *ledger) enter(body []byte, redelivered bool) (s stamp, first bool) {
	if len(body) < stampSize {
		l.foreign++
		return s, false
	}
	s = parseStamp(body)
	if int(s.producer) >= len(l.producers) {
		l.foreign++
		return s, false
	}
	t := l.producers[s.producer]
	if t == nil {
		t = &track{sparse: l.sparse}
		l.producers[s.producer] = t
	}
	if s.sequence >= t.end+maxGap {
		l.foreign++
		return s, false
	}
	late := s.sequence < t.end
	first = t.add(s.sequence)
	switch {
	case !first && redelivered:
		t.redelivered++
	case !first:
		t.duplicated++
	case redelivered: // a requeued message may arrive after later ones
		if t.flagged == nil {
			t.flagged = &track{}
		}
		t.flagged.add(s.sequence)
	case late && (l.mayBeLate == nil || !l.mayBeLate(s)):
		t.reordered++
	}
	return s, first
}

// add adds a sequence number, and reports whether it is new.
func (t *track) add(sequence uint64) bool {
	at := int(sequence / chunkSize)
	for at >= len(t.chunks) {
		t.chunks = append(t.chunks, chunk{})
	}
	c := &t.chunks[at]
	if c.seen == nil {
		if c.came == chunkSize {
			return false
		}
		if t.sparse {
			return t.addFew(c, sequence)
		}
		if c.seen, t.spare = t.spare, nil; c.seen == nil {
			c.seen = new([chunkWords]uint64)
		}
	}
	word, bit := &c.seen[sequence%chunkSize/64], uint64(1)<<(sequence%64)
	if *word&bit != 0 {
		return false
	}
	t.end = max(t.end, sequence+1)
	*word |= bit
	if c.came++; c.came == chunkSize {
		clear(c.seen[:])
		t.spare, c.seen = c.seen, nil
	}
	return true
}

// has reports whether a sequence number is in the set. A nil track is empty.
func (t *track) has(sequence uint64) bool {
	at := sequence / chunkSize
	if t == nil || at >= uint64(len(t.chunks)) {
		return false
	}
	c := &t.chunks[at]
	if c.seen == nil {
		_, listed := slices.BinarySearch(c.few, uint16(sequence))
		return listed || c.came == chunkSize
	}
	return c.seen[sequence%chunkSize/64]>>(sequence%64)&1 != 0
}
