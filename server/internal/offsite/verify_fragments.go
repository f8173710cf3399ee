package offsite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// loggedNeeds collects the fragments that a group's bases list, and those that its log notes after the oldest base.
type loggedNeeds struct {
	after  segment.LSN       // the oldest base's last record
	oldest map[string]uint64 // by folder: the first offset that this base needs. It is nil without a base
	runs   map[string]cold.Need
}

// addBase takes the oldest base first.
func (l *loggedNeeds) addBase(base Base) {
	if l.oldest == nil {
		l.after, l.oldest, l.runs = base.Last, map[string]uint64{}, map[string]cold.Need{}
		for _, need := range cold.MergeNeeds(slices.Clone(base.Cold.Runs)) {
			l.oldest[need.Folder] = need.From
		}
	}
	l.add(base.Cold.Runs)
}

func (l *loggedNeeds) add(needs []cold.Need) {
	for _, need := range needs {
		need.From = max(need.From, l.oldest[need.Folder]) // retention may have overtaken an upload
		l.runs[need.Folder] = cmp.Or(l.runs[need.Folder], need).Union(need)
	}
}

func (l *loggedNeeds) addChunk(c *Chunk) {
	if l.oldest == nil || c.Last <= l.after {
		return
	}
	for e := range c.Entries() {
		if !bytes.Contains(e.Batch, []byte(schema.NoteCold)) {
			continue
		}
		batch, err := segment.ParseBatch(e.Batch, 0, segment.BatchEpoch(e.Batch, 0))
		if err != nil { // a restore reports it
			continue
		}
		for _, r := range batch.Records() {
			if r.Kind() == segment.KindTopology && r.LSN() > l.after {
				var noted cold.Needs
				noted.Add(schema.NotedColdPart(r.Payload()), noLimit)
				l.add(noted.Runs)
			}
		}
	}
}

func (l *loggedNeeds) result() (needs []cold.Need) {
	for _, need := range l.runs {
		needs = append(needs, need)
	}
	return cold.MergeNeeds(needs)
}

// readsAtOnce is how many fragments are verified at a time.
const readsAtOnce = 8

// FragmentVerifier checks the fragments of several lines. It reads each once, and reports each fault once. It is not safe for concurrent use.
type FragmentVerifier struct {
	catalog  *Catalog
	progress func(bytes int64)
	read     map[cold.Object]bool
	reported map[string]bool
}

// NewFragmentVerifier returns a verifier. progress gets the size of each fragment, from several goroutines.
func (c *Catalog) NewFragmentVerifier(progress func(bytes int64)) *FragmentVerifier {
	return &FragmentVerifier{c, progress, map[cold.Object]bool{}, map[string]bool{}}
}

// Verify adds the faults and the bytes of a report's fragments to it. An error means that the bucket could not be read.
func (v *FragmentVerifier) Verify(ctx context.Context, report *Report) error {
	for _, need := range report.Cold {
		need.Open = false // objects beyond the logged end are orphans
		faults, err := v.checkRun(ctx, need, report)
		if err == nil && slices.ContainsFunc(faults, isMissing) { // a broker may have rewritten a fragment meanwhile
			faults = slices.DeleteFunc(faults, isMissing)
			var again []error
			again, err = v.checkRun(ctx, need, report)
			faults = append(faults, again...)
		}
		if err != nil {
			return err
		}
		for _, fault := range faults {
			if !v.reported[fault.Error()] {
				v.reported[fault.Error()], report.Faults = true, append(report.Faults, withColdRemedy(fault))
			}
		}
	}
	return nil
}

func isMissing(err error) bool {
	return errors.Is(err, cold.ErrMissing) || errors.Is(err, bucket.ErrNotFound)
}

func withColdRemedy(err error) error {
	if errors.Is(err, ErrKey) {
		return fmt.Errorf("%w; it has messages of a stream, so keep that key in the key file", err)
	}
	return fmt.Errorf("%w; this may be the only copy of a stream's messages, so bring it back from an earlier version or a copy of the target", err)
}

// checkRun reads the fragments that a reader of a run would get, unless they were read before.
func (v *FragmentVerifier) checkRun(ctx context.Context, need cold.Need, report *Report) (faults []error, _ error) {
	listed, err := v.catalog.listFragments(ctx, need.Folder, need.From, math.MaxInt)
	if err != nil {
		return nil, err
	}
	run := runListing{need, need.From}
	listed = slices.DeleteFunc(listed, func(o cold.Object) bool { return !need.Has(o) })
	for _, o := range append(listed, run.end()) {
		if err := run.add(o); err != nil {
			faults = append(faults, err)
		}
	}
	listed = slices.DeleteFunc(listed, func(o cold.Object) bool { return v.read[o] })
	results, err := v.readAll(ctx, listed)
	for i, o := range listed {
		if v.read[o] = !isMissing(results[i]); results[i] == nil {
			report.Bytes += o.Size
		} else {
			faults = append(faults, results[i])
		}
	}
	return faults, err
}

// readAll returns the fault of each fragment, or nil.
func (v *FragmentVerifier) readAll(ctx context.Context, listed []cold.Object) (faults []error, _ error) {
	faults = make([]error, len(listed))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(readsAtOnce)
	for i, o := range listed {
		reads.Go(func() error {
			_, err := v.catalog.fragment(ctx, o)
			v.progress(o.Size)
			if Unreadable(err) {
				faults[i], err = err, nil
			}
			return err
		})
	}
	return faults, reads.Wait()
}
