package cold

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// Needs says which fragments a group needs at one moment. It includes those that an undo can bring back.
type Needs struct {
	// AsOf is a record. The list has every run that was begun before it, and is needed.
	AsOf segment.LSN `json:"as_of"`
	Runs []Need      `json:"runs,omitempty"`
}

// Need is the offsets of a run that are needed.
type Need struct {
	Folder string `json:"folder"`
	From   uint64 `json:"from"`
	End    uint64 `json:"end"`            // the next offset
	Open   bool   `json:"open,omitempty"` // its leader may still add fragments
}

// Add adds the runs of a part, which may be nil. Its last run is open if it was begun with the record openFrom or later.
func (n *Needs) Add(p *Part, openFrom segment.LSN) {
	for i := 0; p != nil && i < len(p.Runs); i++ {
		run := &p.Runs[i]
		open := run == p.Last() && Begun(run.Folder) >= openFrom
		n.Runs = append(n.Runs, Need{run.Folder, max(run.From.Offset, p.First.Offset), run.End.Offset, open})
	}
}

// Has reports whether a fragment of the need's folder is needed.
func (n Need) Has(o Object) bool { return o.End.Offset > n.From && (n.Open || o.From < n.End) }

// Has reports whether a fragment is needed.
func (n Needs) Has(o Object) bool {
	return slices.ContainsFunc(n.Runs, func(need Need) bool { return need.Folder == o.Folder && need.Has(o) })
}

// Union returns a need that covers two of the same folder.
func (n Need) Union(other Need) Need {
	return Need{n.Folder, min(n.From, other.From), max(n.End, other.End), n.Open || other.Open}
}

// MergeNeeds returns one need for each folder, which covers all of the given ones. It reuses the slice.
func MergeNeeds(needs []Need) []Need {
	slices.SortFunc(needs, func(a, b Need) int { return cmp.Compare(a.Folder, b.Folder) })
	merged := needs[:0]
	for _, n := range needs {
		if last := len(merged) - 1; last >= 0 && merged[last].Folder == n.Folder {
			merged[last] = merged[last].Union(n)
		} else {
			merged = append(merged, n)
		}
	}
	return merged
}

// Streams is what a continuous backup asks of the broker that uploads fragments.
type Streams interface {
	// Needs returns what the group needs now, once the uploads that are under way have been logged or given up.
	Needs(ctx context.Context) (Needs, error)
	// OnlyCopies returns the fragments with the messages of existing streams that have left the disks. It waits for no upload.
	OnlyCopies() []Need
	// MayHave reports whether one of some messages may be in a fragment that the group needs.
	MayHave(*erasure.Set) bool
}
