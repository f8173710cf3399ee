package segment

import "encoding/binary"

// Gaps lists, for each priority level of a queue, the ranges below its [Horizon] in which no message that the queue still has was delivered.
// The value is the encoded list, so it can be compared and shared. The zero value has no ranges.
type Gaps string

// With returns g and the ranges of a further level. The ranges must ascend without overlapping.
func (g Gaps) With(level byte, ranges []Range) Gaps {
	if len(ranges) == 0 {
		return g
	}
	return g + Gaps(appendRanges([]byte{level}, ranges))
}

// Of returns the ranges of a level. A malformed list has none.
func (g Gaps) Of(level byte) (ranges []Range) {
	valid := g.each(func(of byte, r Range) {
		if of == level {
			ranges = append(ranges, r)
		}
	})
	if !valid {
		return nil
	}
	return ranges
}

// Valid reports whether the list is well-formed.
func (g Gaps) Valid() bool { return g == "" || g.each(func(byte, Range) {}) }

func (g Gaps) each(visit func(level byte, r Range)) (valid bool) {
	var seen [256]bool
	for p := []byte(g); len(p) > 0; {
		level := p[0]
		n, used := binary.Uvarint(p[1:])
		if used <= 0 || n == 0 || seen[level] {
			return false
		}
		p, seen[level] = p[1+used:], true
		var previous Range
		for range n {
			r, rest, ok := nextRange(p, previous.From)
			if !ok || r.From <= previous.To {
				return false
			}
			visit(level, r)
			p, previous = rest, r
		}
	}
	return true
}
