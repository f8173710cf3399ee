package timeline

// Times are in milliseconds.
const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute

	// Interval is the time between two samples.
	Interval = 5 * second
	// MaxAge is how far back a history reaches.
	MaxAge = 7 * 24 * hour
)

// Resolution returns the length to which spans of the given age are merged.
func Resolution(age int64) int64 {
	switch {
	case age <= 11*minute:
		return Interval
	case age <= 65*minute:
		return 30 * second
	case age <= 25*hour:
		return 10 * minute
	}
	return hour
}

// expired reports whether a time is too old for any chart. A chart's first point may lie one step before its range.
func expired(t, now int64) bool { return now-t > MaxAge+2*hour }

// merge merges, in place, the neighbours for which together is true.
func merge(spans []Span, together func(a, b *Span) bool) []Span {
	kept := spans[:0]
	for i := range spans {
		if last := len(kept) - 1; last >= 0 && together(&kept[last], &spans[i]) {
			kept[last].extend(&spans[i])
		} else {
			kept = append(kept, spans[i])
		}
	}
	return kept
}

// thin merges spans by their age, and further until their encoding has at most maxBytes or only one is left. All expired spans become one,
// which tells when the history began.
func thin(spans []Span, now int64, maxBytes int) (encoded []byte) {
	for coarseness := int64(1); ; coarseness *= 2 {
		spans = merge(spans, func(a, b *Span) bool {
			length := Resolution(now-b.To) * coarseness
			return expired(b.To, now) || a.From/length == b.From/length
		})
		encoded = encoded[:0]
		for i := range spans {
			encoded = spans[i].appendTo(encoded)
		}
		if len(encoded) <= maxBytes || len(spans) == 1 {
			return encoded
		}
	}
}

// order removes overlaps. They arise when a clock was ahead, so the later span is trusted.
func order(spans []Span) []Span {
	for i := len(spans) - 2; i >= 0; i-- {
		s := &spans[i]
		s.To = min(s.To, spans[i+1].From)
		s.From = min(s.From, s.To)
	}
	return spans
}
