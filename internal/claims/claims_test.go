package claims_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

const records = 40

var (
	ofWholeFiles = []claims.Owner{claims.History, claims.Removal, claims.Recovery, claims.Follower, claims.Copy}
	ofRecords    = []claims.Owner{claims.Queue, claims.Undo, claims.QueueHistory, claims.Audit}
)

func anyRange(t *rapid.T) segment.Range {
	from := rapid.IntRange(1, records).Draw(t, "from")
	return segment.Range{From: segment.LSN(from), To: segment.LSN(rapid.IntRange(from, records).Draw(t, "to"))}
}

func anyClaim(t *rapid.T) claims.Claim {
	c := claims.Claim{Owner: rapid.SampledFrom(slices.Concat(ofWholeFiles, ofRecords)).Draw(t, "owner"), Range: anyRange(t)}
	if rapid.Bool().Draw(t, "endless") {
		c.To = claims.End
	}
	return c
}

// The model marks each record. The bounds must keep all that is claimed, and nothing else.
func TestBoundsKeepExactlyWhatIsClaimed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all, file := rapid.SliceOfN(rapid.Custom(anyClaim), 0, 6).Draw(t, "claims"), anyRange(t)
		var claimed, whole [records + 1]bool
		for _, c := range all {
			for lsn := c.From; lsn <= min(c.To, records); lsn++ {
				claimed[lsn], whole[lsn] = true, whole[lsn] || slices.Contains(ofWholeFiles, c.Owner)
			}
		}
		b := claims.BoundsOf(all)
		if got, want := file.To < b.RetireBelow, !slices.Contains(claimed[:file.To+1], true); got != want {
			t.Errorf("may be retired: %t, want %t", got, want)
		}
		if got, want := b.MayCompact(file), !slices.Contains(whole[file.From:file.To+1], true); got != want || got && file.To >= b.CompactBelow {
			t.Errorf("may be compacted: %t, want %t; only files below %d may", got, want, b.CompactBelow)
		}
		if got, want := file.To < b.FirstWhole, !slices.Contains(whole[:file.To+1], true); got != want {
			t.Errorf("lies before all whole files: %t, want %t", got, want)
		}
		if got, want := len(claims.Owners(all, file)) > 0, slices.Contains(claimed[file.From:file.To+1], true); got != want {
			t.Errorf("has an owner: %t, want %t", got, want)
		}
	})
}

func TestALossClaimsFromItsOldestKeptMessageToItsRecord(t *testing.T) {
	set := pins.Set{Undo: pins.Edge{Record: 30}}
	set.Add(pins.Loss{Record: 20, Span: segment.Range{From: 1, To: 9}}, 0) // older than the undo time
	set.Add(pins.Loss{Record: 35, Span: segment.Range{From: 5, To: 25}, Cut: 12}, 0)
	want := []claims.Claim{claims.From(claims.Audit, 30), {Owner: claims.Undo, Range: segment.Range{From: 12, To: 35}}}
	if got := claims.AppendPins(nil, &set); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
