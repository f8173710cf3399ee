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
	First, Last int64 // in ms
}

// Groups counts messages by their keys. The zero value is empty.
type Groups struct {
	Ungrouped int // messages whose key came after MaxGroups others
	byKey     map[Key]*Group
}

// Add counts a message that entered its queue at a time.
func (all *Groups) Add(key Key, at int64) {
	switch g := all.byKey[key]; {
	case g != nil:
		g.Messages, g.First, g.Last = g.Messages+1, min(g.First, at), max(g.Last, at)
	case len(all.byKey) == MaxGroups:
		all.Ungrouped++
	case all.byKey == nil:
		all.byKey = map[Key]*Group{key: {key, 1, at, at}}
	default:
		all.byKey[key] = &Group{key, 1, at, at}
	}
}

// Sorted returns the groups, largest first.
func (all *Groups) Sorted() []*Group {
	return slices.SortedFunc(maps.Values(all.byKey), func(a, b *Group) int {
		return cmp.Or(b.Messages-a.Messages, cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Value, b.Value))
	})
}
