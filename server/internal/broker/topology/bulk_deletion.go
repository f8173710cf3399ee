package topology

import (
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/state"
)

// bulkDeletion stands beside the causes of restores in the keys of dry runs.
const bulkDeletion state.Cause = "deletion"

var nameSeed = maphash.MakeSeed()

// BulkDeletion limits a deletion by pattern to the objects that its dry run has shown. Without a dry run it allows all.
type BulkDeletion struct {
	// Skipped counts the matches that the dry run did not show.
	Skipped int

	caller            *Caller
	subject           string
	run               dryRun
	isDryRun, limited bool
}

// BeginBulkDeletion begins a deletion or its dry run. Both must have the same selection: the kind of object and the pattern.
func (c *Caller) BeginBulkDeletion(selection string, isDryRun bool) *BulkDeletion {
	d := &BulkDeletion{caller: c, subject: fmt.Sprint(maphash.String(nameSeed, selection)), isDryRun: isDryRun}
	if !isDryRun {
		d.run, d.limited = c.lastDryRun(bulkDeletion, d.subject)
	}
	return d
}

// Includes reports whether an object that matches the pattern is part of the deletion.
func (d *BulkDeletion) Includes(name string) bool {
	hash := maphash.String(nameSeed, name)
	if d.isDryRun {
		d.run.names = append(d.run.names, hash)
	} else if _, shown := slices.BinarySearch(d.run.names, hash); d.limited && !shown {
		d.Skipped++
		return false
	}
	return true
}

// NoDryRun reports whether this is a deletion without a dry run to keep to.
func (d *BulkDeletion) NoDryRun() bool { return !d.isDryRun && !d.limited }

// Finish remembers a dry run, or forgets it after the deletion.
func (d *BulkDeletion) Finish() {
	if !d.isDryRun {
		d.caller.forgetDryRun(bulkDeletion, d.subject)
		return
	}
	slices.Sort(d.run.names)
	d.caller.noteDryRun(bulkDeletion, d.subject, dryRun{names: slices.Clone(slices.Compact(d.run.names))})
}
