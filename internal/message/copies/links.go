package copies

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Links leads from copies to their originals. It needs every copy, because a message can return to its queue through others. Any number
// of sets can share it. The zero value is empty.
type Links struct {
	links []link // ascending by copy
}

type link struct{ copy, original segment.LSN }

// Add notes a copy, and reports whether it is new. Calls must follow the order of the log. An original that is 0, or does not precede its
// copy, is ignored, so every chain of links ends.
func (l *Links) Add(copied, original segment.LSN) bool {
	if original == 0 || original >= copied || len(l.links) > 0 && l.links[len(l.links)-1].copy >= copied {
		return false
	}
	l.links = append(l.links, link{copied, original})
	return true
}

// Original returns the record that a record is a direct copy of, or 0.
func (l *Links) Original(of segment.LSN) segment.LSN {
	i, found := slices.BinarySearchFunc(l.links, of, func(l link, of segment.LSN) int { return cmp.Compare(l.copy, of) })
	if !found {
		return 0
	}
	return l.links[i].original
}

// Len returns the number of copies.
func (l *Links) Len() int { return len(l.links) }

// ReachesBefore reports whether a copy has its original before a record.
func (l *Links) ReachesBefore(lsn segment.LSN) bool {
	return slices.ContainsFunc(l.links, func(l link) bool { return l.original < lsn })
}
