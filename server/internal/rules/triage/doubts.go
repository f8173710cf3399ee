package triage

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
)

// evidence collects the signs that a filter does not mean what its author meant.
type evidence struct {
	seen      int
	absent    []*selector.Selector // tests for those of the selector's names that no message has had
	hasHeader bool

	partial  int    // chosen messages that have the text only inside a longer word
	example  string // of such a word
	inDeaths int    // chosen messages that have the text only in the broker's headers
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

// noteText is called with a chosen message.
func (e *evidence) noteText(text []byte, body *bodies.Matcher, m *message.Message, h *amqp.Header) {
	exchange, key := m.Keys.Split()
	places, inDeaths := [][]byte{exchange, key}, false
	table, _ := h.Headers()
	for s := table.Scan(); s.Next(); {
		if name := string(s.Key()); name == "x-death" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-") {
			inDeaths = inDeaths || bytes.Contains(s.Key(), text) || bytes.Contains(s.Value().Data, text)
		} else {
			places = append(places, s.Key(), s.Value().Data)
		}
	}
	var longer []byte
	isWhole := func(place []byte) bool {
		word := findWord(place, text)
		if longer == nil {
			longer = bytes.Clone(word)
		}
		return len(word) == len(text)
	}
	if body.Holds(body.Body(), isWhole) || slices.ContainsFunc(append(places, h.AppendWithout(nil, amqp.PropertyHeaders)), isWhole) {
		return
	}
	if longer != nil {
		e.partial, e.example = e.partial+1, cut(string(longer))
	} else if inDeaths {
		e.inDeaths++
	}
}

// findWord returns text if it occurs as a whole word, or else a longer word that contains it, or nil.
func findWord(in, text []byte) (word []byte) {
	const context = 24 // bytes on each side
	inWord := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	first, _ := utf8.DecodeRune(text)
	last, _ := utf8.DecodeLastRune(text)
	for next := 0; len(word) != len(text); {
		i := bytes.Index(in[next:], text)
		if i < 0 {
			break
		}
		from, to := next+i, next+i+len(text)
		if before := in[max(from-context, 0):from]; inWord(first) {
			from -= len(before) - len(bytes.TrimRightFunc(before, inWord))
		}
		if after := in[to:min(to+context, len(in))]; inWord(last) {
			to += len(after) - len(bytes.TrimLeftFunc(after, inWord))
		}
		word, next = in[from:to], to
	}
	return word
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
	add(e.partial > 0, "in %s, the text %.255q is only part of a longer word, such as %q; a selector or record numbers choose exactly",
		units.Count(e.partial, "message"), f.Text, e.example)
	add(e.inDeaths > 0, "in %s, the text %.255q is only in the broker's own headers, such as x-death", units.Count(e.inDeaths, "message"), f.Text)
	return doubts
}
