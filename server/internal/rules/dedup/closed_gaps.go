package dedup

// A producer's lowest gaps are closed to bound its memory, and their numbers then count as received. That guess must not drop a message
// that came in time and was held by the broker, so a producer remembers where it has guessed.

// sequences is the numbers that count as received.
type sequences struct {
	spans  spans
	closed *closedGaps // nil until a gap is closed
}

// closedGaps describes the gaps that have been closed.
type closedGaps struct {
	Span       // covers all of them
	at   int64 // when the last was closed
	late spans // numbers within Span that were received afterwards; the lowest are forgotten
}

func (s Span) covers(other Span) bool { return s.From <= other.From && other.To <= s.To }

func (s *sequences) bytes() int64 {
	if s.closed == nil {
		return 16 * int64(cap(s.spans))
	}
	return 48 + 16*int64(cap(s.spans)+cap(s.closed.late))
}

// has reports whether a number counts as received. heldSince is that of a [Check].
func (s *sequences) has(n, heldSince int64) bool {
	if c := s.closed; c != nil && heldSince != 0 && heldSince <= c.at && c.covers(Span{n, n}) {
		return c.late.has(n)
	}
	return s.spans.has(n)
}

// receive adds numbers that have certainly been received.
func (s *sequences) receive(added Span, at int64) {
	if c := s.closed; c != nil && c.covers(added) {
		if len(c.late) >= MaxGaps && !c.late.has(added.From) {
			c.late = c.late[1:]
		}
		c.late.add(added)
	}
	s.add(added, at)
}

// add adds numbers, and closes the lowest gap if there are too many.
func (s *sequences) add(added Span, at int64) {
	s.spans.add(added)
	if len(s.spans) > MaxGaps+1 {
		s.close(Span{s.spans[0].To + 1, s.spans[1].From - 1}, at)
		s.spans[1].From = s.spans[0].From
		s.spans = s.spans[1:]
	}
}

func (s *sequences) close(gap Span, at int64) {
	if c := s.closed; c == nil {
		s.closed = &closedGaps{Span: gap, at: at}
	} else if !c.covers(gap) {
		c.Span, c.at = Span{min(c.From, gap.From), max(c.To, gap.To)}, max(c.at, at)
	}
}

// size returns about how many spans appendTo appends.
func (s *sequences) size() int {
	if s.closed == nil {
		return len(s.spans)
	}
	return len(s.spans) + len(s.closed.late)
}

// appendTo appends the set as [Record.Seen]. The span of the closed gaps comes first, twice. Older versions read the same set from that.
func (s *sequences) appendTo(dst []Span) []Span {
	if c := s.closed; c != nil {
		dst = append(append(dst, c.Span, c.Span), c.late...)
	}
	return append(dst, s.spans...)
}

// addSeen adds the [Record.Seen] of a record.
func (s *sequences) addSeen(r *Record, at int64) {
	// Older versions did not mark closed gaps, but only the first span of a full set can have them.
	guessed := len(r.Seen) > 1 && r.Seen[0] == r.Seen[1] || r.Replaces != 0 && len(r.Seen) > MaxGaps+1
	if guessed {
		s.close(r.Seen[0], at)
	}
	for _, span := range r.Seen {
		if guessed && span.covers(r.Seen[0]) {
			s.add(span, at)
		} else {
			s.receive(span, at)
		}
	}
}
