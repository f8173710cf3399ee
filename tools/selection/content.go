package selection

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// ContentTest is the part of a selection that needs only a message's record, and no names. So it can run ahead of a [Filter], on another
// goroutine. It is not safe for concurrent use.
type ContentTest struct {
	filter     *Filter
	otherKinds bool // --kind selects neither messages nor bookkeeping
}

// ContentTest returns a new test, or nil if it cannot be compiled.
func (f *Filter) ContentTest() *ContentTest {
	content := f.source
	content.Since, content.From, content.To, content.Where = "", "", "", ""
	if content.AckedBy, content.RejectedBy = nil, nil; f.outcomes.selector != nil {
		content.Selector = ""
	}
	own, err := Compile(&content, time.Time{}, nil)
	if err != nil {
		return nil
	}
	own.stop = f.stop
	return &ContentTest{filter: own, otherKinds: len(f.kinds) > 0 && !slices.ContainsFunc(f.kinds, func(k history.Kind) bool {
		return k.Name == history.InternalKind || k.Name == segment.KindPublish.String()
	})}
}

// RejectsAll reports whether the selection has no messages.
func (t *ContentTest) RejectsAll() bool { return t.otherKinds }

// Test judges a publish that is not a step of a prepared transaction. Unless the result is certain, only [Filter.Match] can tell.
func (t *ContentTest) Test(r segment.Record, p *segment.Publish) (passes, certain bool) {
	switch f := t.filter; {
	case t.otherKinds, f.unroutable && r.Flags()&segment.FlagUnroutable == 0:
		return false, true
	case !f.messages:
		return true, true
	case history.IsSecret(p), f.over: // Match masks a secret, and reports a test that takes too long
		return false, false
	default:
		passes = f.matchMessage(r.LSN(), p, r.Flags())
		return passes, !f.over && f.text.Unread() == "" // Match must count such a body
	}
}

// MatchTested is Match, but need not repeat the [ContentTest] if the record is known to have passed it.
func (f *Filter) MatchTested(r segment.Record, when time.Time, queues []segment.QueueID, passed bool) bool {
	f.passed = passed
	matches := f.Match(r, when, queues)
	f.passed = false
	return matches
}

// Queues returns the names that --queue selects. The caller must not change them.
func (f *Filter) Queues() []string { return f.source.Queues }

// End is the last record that is not [Filter.Past], in a log that ends with last. find is as for [Filter.Start].
func (f *Filter) End(find func(time.Time) segment.LSN, last segment.LSN) segment.LSN {
	switch {
	case !f.toTime.IsZero():
		return min(find(f.toTime.Add(time.Nanosecond))-1, last)
	case f.to != 0:
		return min(f.to, last)
	}
	return last
}
