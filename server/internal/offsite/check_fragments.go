package offsite

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/cold"
)

// runListing follows the fragments of a run in the order of a listing.
type runListing struct {
	cold.Need
	next uint64 // the first offset that no fragment has covered
}

// add returns an error if offsets are missing before a fragment.
func (r *runListing) add(o cold.Object) (err error) {
	if o.From > r.next {
		err = cold.Missing(r.Folder, r.next, o.From)
	}
	r.next = max(r.next, o.End.Offset)
	return err
}

// end returns an empty fragment after the run.
func (r *runListing) end() cold.Object { return cold.Object{From: r.End} }

// Check compares the fragments that a group needs with a listing, and reads none. As for a reader, a run counts in the first catalog that has
// any of it. Check returns the number of listed objects, and the first fault. An error means that a bucket could not be listed.
func (all Fragments) Check(ctx context.Context, group int, needs []cold.Need) (listed int, fault, err error) {
	runs := map[string]*runListing{}
	for _, need := range cold.MergeNeeds(needs) {
		runs[need.Folder] = &runListing{need, need.From}
	}
	for i := 0; i < len(all) && len(runs) > 0; i++ {
		for stored, err := range all[i].bucket.List(ctx, cold.GroupFolder(group), "") {
			if listed++; err != nil {
				return listed, nil, err
			}
			if o, ok := cold.ParseName(stored.Name); ok && runs[o.Folder] != nil && runs[o.Folder].Has(o) {
				fault = cmp.Or(fault, runs[o.Folder].add(o), stored.Readable())
			}
		}
		for folder, run := range runs {
			if run.next > run.From || i == len(all)-1 {
				fault = cmp.Or(fault, run.add(run.end()))
				delete(runs, folder)
			}
		}
	}
	if fault != nil && isMissing(fault) {
		fault = fmt.Errorf("%w; if the broker has had another target, give that in --cold-from", withColdRemedy(fault))
	}
	return listed, fault, nil
}
