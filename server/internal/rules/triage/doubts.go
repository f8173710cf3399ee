package triage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router/selector"
)

// evidence collects the signs that a filter does not mean what its author meant.
type evidence struct {
	seen      int
	absent    []*selector.Selector // tests for those of the selector's names that no message has had
	hasHeader bool

	partial     int      // messages that have the text only inside a longer word or number
	nearMatches []string // the first of them, each with its record
	inDeaths    int      // chosen messages that have the text only in the broker's headers
}

const isPresent = " IS NOT NULL"

// noteNames is called with every message.
func (e *evidence) noteNames(s *selector.Selector, holds func(*selector.Selector) bool) {
	if e.seen++; e.seen == 1 {
		for _, name := range selector.Names(s.String()) {
			if test, err := selector.Parse(name + isPresent); err == nil {
				e.absent = append(e.absent, test)
			}
		}
	}
	e.absent = slices.DeleteFunc(e.absent, holds)
}

// Doubts describes how the filter has probably been misread, judging by the messages so far.
func (f *Filter) Doubts() (doubts []string) {
	e := &f.evidence
	add := func(applies bool, format string, args ...any) {
		if applies {
			doubts = append(doubts, fmt.Sprintf(format, args...))
		}
	}
	const spelling = "; check its spelling and case"
	for _, test := range e.absent {
		add(true, "no scanned message has a value for %s"+spelling, strings.TrimSuffix(test.String(), isPresent))
	}
	add(f.Header != "" && e.seen > 0 && !e.hasHeader, "no scanned message has the header %.255q"+spelling, f.Header)
	if e.partial > 0 && !f.Whole {
		add(true, "in %s, the text %.255q is only part of a longer word or number, such as in %s", units.Count(e.partial, "message"), f.Text, e.nearMatches[0])
	}
	add(e.inDeaths > 0, "in %s, the text %.255q is only in the broker's own headers, such as x-death", units.Count(e.inDeaths, "message"), f.Text)
	return doubts
}
