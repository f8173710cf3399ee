package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Sequence is the highest publishing id that a stream has stored for a named publisher.
type Sequence struct {
	Reference string
	ID        uint64
	Record    segment.LSN // the bundle with that id
}

// maxSequences bounds the publishers that a stream remembers. The one that has been silent for longest is forgotten first.
const maxSequences = 1000

// Sequence returns the sequence of a publisher, if the stream has one.
func (s *StreamState) Sequence(reference string) (Sequence, bool) {
	for _, one := range slices.Backward(s.Sequences) {
		if one.Reference == reference {
			return one, true
		}
	}
	return Sequence{}, false
}

// mergeSequences returns each publisher's newest sequence from two lists, in log order. It changes neither list. Their order does not
// matter, so a replay may apply old bundles to a newer snapshot.
func mergeSequences(known, added []Sequence) []Sequence {
	merged := append(make([]Sequence, 0, len(known)+len(added)), known...)
	for _, one := range added {
		at, found := slices.BinarySearchFunc(merged, one.Record, func(s Sequence, lsn segment.LSN) int { return cmp.Compare(s.Record, lsn) })
		same := func(s Sequence) bool { return s.Reference == one.Reference }
		if found || slices.ContainsFunc(merged[at:], same) {
			continue
		}
		merged = slices.Insert(merged, at, one)
		if older := slices.IndexFunc(merged[:at], same); older >= 0 {
			merged = slices.Delete(merged, older, older+1)
		}
	}
	return merged[max(len(merged)-maxSequences, 0):]
}
