package queue

import (
	"iter"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// Sequence is the highest publishing id that a stream has stored for a named publisher.
type Sequence struct {
	Reference string
	ID        uint64
	Record    segment.LSN // the bundle with that id
}

// MaxPublishers bounds the named publishers that a stream remembers. The leader refuses a new name beyond it.
const MaxPublishers = 200_000

// Sequences holds the newest sequence of each named publisher. Immutable; the zero value is empty.
//
// Every bundle changes it, and it is read without a lock. So it is a B-tree in which a change copies only the path to one leaf.
type Sequences struct {
	root             *sequenceNode
	count, nameBytes int
	version          uint64      // counts the changes in this process
	from             segment.LSN // sequences of earlier records are forgotten
}

// sequenceNode has either children or entries, in the order of their references.
type sequenceNode struct {
	children []*sequenceNode
	entries  []sequenceEntry
	lowest   string // no reference below the node is lower, except along the tree's left edge
	version  uint64 // no entry below the node is newer
}

type sequenceEntry struct {
	Sequence
	version uint64
}

// sequenceFanout is the most children or entries of a node.
const sequenceFanout = 16

// SequencesFrom returns an empty set that forgets the sequences of all records before one.
func SequencesFrom(record segment.LSN) Sequences { return Sequences{from: record} }

// From returns the record before which sequences are forgotten.
func (s Sequences) From() segment.LSN { return s.from }

// Len returns the number of publishers.
func (s Sequences) Len() int { return s.count }

// NameBytes returns the total length of their references.
func (s Sequences) NameBytes() int { return s.nameBytes }

// Version identifies the set for [Sequences.Since].
func (s Sequences) Version() uint64 { return s.version }

// Sequence returns the sequence of a publisher, if the stream has one.
func (s *StreamState) Sequence(reference string) (Sequence, bool) {
	return s.Sequences.root.find(reference)
}

// Add returns the set with a sequence, unless that is forgotten or its publisher has a later one. The order of additions therefore does not
// matter, and a replay may apply old bundles to a newer snapshot.
func (s Sequences) Add(one Sequence) Sequences {
	known, found := s.root.find(one.Reference)
	if one.Record < s.from || found && known.Record >= one.Record {
		return s
	}
	if !found {
		s.count, s.nameBytes = s.count+1, s.nameBytes+len(one.Reference)
	}
	s.version++
	left, right := s.root.with(sequenceEntry{one, s.version})
	s.root = left
	if right != nil {
		s.root = &sequenceNode{children: []*sequenceNode{left, right}, version: s.version}
	}
	return s
}

// With returns the set after a change.
func (s Sequences) With(change Sequences) Sequences {
	if s == (Sequences{}) {
		return change
	}
	if change.from > s.from {
		s = s.without(change.from)
	}
	for one := range change.Since(0) {
		s = s.Add(one)
	}
	return s
}

// without builds the tree again, without the sequences before a record.
func (s Sequences) without(from segment.LSN) Sequences {
	next := Sequences{version: s.version + 1, from: from}
	var level []*sequenceNode
	for one := range s.Since(0) {
		if one.Record < from {
			continue
		}
		if next.count%sequenceFanout == 0 {
			level = append(level, &sequenceNode{entries: make([]sequenceEntry, 0, sequenceFanout), lowest: one.Reference, version: next.version})
		}
		leaf := level[len(level)-1]
		leaf.entries = append(leaf.entries, sequenceEntry{one, next.version})
		next.count, next.nameBytes = next.count+1, next.nameBytes+len(one.Reference)
	}
	for len(level) > 1 {
		var parents []*sequenceNode
		for children := range slices.Chunk(level, sequenceFanout) {
			parents = append(parents, &sequenceNode{children: slices.Clone(children), lowest: children[0].lowest, version: next.version})
		}
		level = parents
	}
	if len(level) > 0 {
		next.root = level[0]
	}
	return next
}

// Since yields, by reference, the sequences that an earlier version of the set may lack. Version 0 lacks all.
func (s Sequences) Since(version uint64) iter.Seq[Sequence] {
	return func(yield func(Sequence) bool) { s.root.each(version, yield) }
}

// Keeping returns the change that forgets all but the n publishers that have published last. The set must have more than n.
func (s Sequences) Keeping(n int) Sequences {
	records := make([]segment.LSN, 0, s.count)
	for one := range s.Since(0) {
		records = append(records, one.Record)
	}
	slices.Sort(records)
	return SequencesFrom(records[s.count-n-1] + 1)
}

// HasBefore reports whether some publisher's last bundle precedes a record.
func (s Sequences) HasBefore(record segment.LSN) bool {
	return !s.root.each(0, func(one Sequence) bool { return one.Record >= record })
}

// Within returns the sequences of the bundles in a range of records.
func (s Sequences) Within(from, to segment.LSN) (some Sequences) {
	for one := range s.Since(0) {
		if from <= one.Record && one.Record <= to {
			some = some.Add(one)
		}
	}
	return some
}

func (n *sequenceNode) childFor(reference string) int {
	return sort.Search(len(n.children)-1, func(i int) bool { return n.children[i+1].lowest > reference })
}

func (n *sequenceNode) entryFor(reference string) (at int, found bool) {
	at = sort.Search(len(n.entries), func(i int) bool { return n.entries[i].Reference >= reference })
	return at, at < len(n.entries) && n.entries[at].Reference == reference
}

func (n *sequenceNode) find(reference string) (Sequence, bool) {
	if n == nil {
		return Sequence{}, false
	}
	for n.children != nil {
		n = n.children[n.childFor(reference)]
	}
	if at, found := n.entryFor(reference); found {
		return n.entries[at].Sequence, true
	}
	return Sequence{}, false
}

// with returns a copy of the node that has an entry. right is its upper half if it had to be split.
func (n *sequenceNode) with(e sequenceEntry) (left, right *sequenceNode) {
	if n == nil {
		return &sequenceNode{entries: []sequenceEntry{e}, version: e.version}, nil
	}
	left = &sequenceNode{lowest: n.lowest, version: e.version}
	if n.children != nil {
		at := n.childFor(e.Reference)
		child, split := n.children[at].with(e)
		left.children = slices.Clone(n.children)
		left.children[at] = child
		if split != nil {
			left.children = slices.Insert(left.children, at+1, split)
		}
	} else if at, found := n.entryFor(e.Reference); found {
		left.entries = slices.Clone(n.entries)
		left.entries[at] = e
	} else {
		left.entries = slices.Concat(n.entries[:at], []sequenceEntry{e}, n.entries[at:])
	}
	const half = sequenceFanout / 2
	if all := left.children; len(all) > sequenceFanout {
		left.children, right = slices.Clone(all[:half]), &sequenceNode{children: slices.Clone(all[half:]), lowest: all[half].lowest, version: e.version}
	}
	if all := left.entries; len(all) > sequenceFanout {
		left.entries, right = slices.Clone(all[:half]), &sequenceNode{entries: slices.Clone(all[half:]), lowest: all[half].Reference, version: e.version}
	}
	return left, right
}

func (n *sequenceNode) each(since uint64, yield func(Sequence) bool) bool {
	if n == nil || n.version <= since {
		return true
	}
	for _, child := range n.children {
		if !child.each(since, yield) {
			return false
		}
	}
	for _, e := range n.entries {
		if e.version > since && !yield(e.Sequence) {
			return false
		}
	}
	return true
}
