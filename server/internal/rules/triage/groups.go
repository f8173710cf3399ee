package triage

import (
	"cmp"
	"maps"
	"slices"
)

// MaxGroups bounds the memory for a header whose values all differ.
const MaxGroups = 1000

// Group counts the messages with one key.
type Group struct {
	Key
	Messages    int
	First, Last int64  // in ms
	Left        int    // messages that a retry would leave
	Stays       string // the reason for the first of them
}

// Groups counts messages by their keys. The zero value is empty.
type Groups struct {
	Ungrouped int // messages whose key came after MaxGroups others
	byKey     map[Key]*Group
}

// Add counts a message that entered its queue at a time. stays is why a retry would leave it, or empty.
func (all *Groups) Add(key Key, at int64, stays string) {
	g := all.byKey[key]
	if g == nil {
		if len(all.byKey) == MaxGroups {
			all.Ungrouped++
			return
		}
		if all.byKey == nil {
			all.byKey = make(map[Key]*Group)
		}
		g = &Group{Key: key, First: at}
		all.byKey[key] = g
	}
	g.Messages, g.First, g.Last = g.Messages+1, min(g.First, at), max(g.Last, at)
	if stays != "" {
		g.Left, g.Stays = g.Left+1, cmp.Or(g.Stays, stays)
	}
}

// Sorted returns the groups, largest first.
func (all *Groups) Sorted() []*Group {
	return slices.SortedFunc(maps.Values(all.byKey), func(a, b *Group) int {
		return cmp.Or(b.Messages-a.Messages, cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Value, b.Value))
	})
}
