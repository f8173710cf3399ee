package triage

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// Key is what the messages of a group have in common. A part is empty if a message lacks it.
type Key struct{ Cause, Source, Value string }

// maxPart is how many bytes of each part of a key count. A publisher can write any header, x-death included.
const maxPart = 255

// Filter chooses messages. The zero value chooses all.
type Filter struct {
	Selector *selector.Selector
	Text     []byte // must occur in the keys, the properties or the body
	Whole    bool   // Text must be there as whole words, as for an erasure
	Header   string // gives [Key.Value]

	Cause, Source, Value *string // nil is any
	Origins              Origins // gives the cause and the source

	Since, Before int64 // bound the time at which a message entered the queue, in ms; 0 is no bound

	evidence evidence
}

// ChoosesAll reports whether the filter has no condition.
func (f *Filter) ChoosesAll() bool {
	return f.Selector == nil && len(f.Text) == 0 && f.Cause == nil && f.Source == nil && f.Value == nil && f.Since == 0 && f.Before == 0
}

// Match reports whether the filter chooses a message, and returns its key. now is in ms. body may be nil unless the filter [Filter.ReadsBodies];
// afterwards it says whether the choice needed a body that could not be read.
func (f *Filter) Match(record segment.Record, now int64, body *bodies.Matcher) (Key, bool) {
	m, err := message.Stored(record)
	if at := record.Time(); err != nil || at < f.Since || f.Before != 0 && at >= f.Before {
		return Key{}, false
	}
	header, _ := amqp.ParseHeader(m.VisibleHeader()) // a filter must not reveal the headers that consumers do not get
	key := f.keyOf(m)
	if table, _ := header.Headers(); f.Header != "" {
		value, found, _ := table.Lookup(f.Header)
		key.Value, f.evidence.hasHeader = textOf(value), f.evidence.hasHeader || found
	}
	chosen := !differs(f.Cause, key.Cause) && !differs(f.Source, key.Source) && !differs(f.Value, key.Value)
	if !f.ReadsBodies() {
		f.evidence.noteNames(nil, nil)
		return key, chosen
	}
	envelope := bodies.Envelope{Keys: m.Keys, Flags: m.Flags, Now: now}
	holds := func(s *selector.Selector) bool { return body.Satisfies(s, &envelope) }
	body.Begin(m.Header.Raw, m.Body[0])
	f.evidence.noteNames(f.Selector, holds)
	body.ForgetUnread() // the evidence chooses nothing
	if !chosen || len(f.Text) == 0 {
		return key, chosen && holds(f.Selector)
	}
	has := func(text []byte) bool { return bytes.Contains(text, f.Text) }
	if !has(m.Keys) && !inHeader(&header, body, has) && !body.Contains(f.Text) || !holds(f.Selector) {
		return key, false
	}
	return key, f.judgeText(record.LSN(), body, &m, &header)
}

// inHeader tests the encoded properties, and the readings of each header's value.
func inHeader(h *amqp.Header, body *bodies.Matcher, test func([]byte) bool) bool {
	table, _ := h.Headers()
	for s := table.Scan(); s.Next(); {
		if text, ok := s.Value().Longstr(); ok && body.AnyReading(text, test) {
			return true
		}
	}
	return test(h.Raw)
}

// ReadsBodies reports whether the filter has a text or a selector.
func (f *Filter) ReadsBodies() bool { return f.Selector != nil || len(f.Text) > 0 }

// keyOf returns a message's cause and source. For the broker's own dead letters it decodes nothing else, because a scan reads millions.
func (f *Filter) keyOf(m message.Message) Key {
	if m.Flags&segment.FlagDeadLettered != 0 {
		return Key{Cause: textOf(message.LastDeath(&m.Header, "reason")), Source: textOf(message.LastDeath(&m.Header, "queue"))}
	}
	origin := f.Origins.Of(new(m))
	return Key{Cause: origin.Cause, Source: origin.Source()}
}

func differs(wanted *string, has string) bool { return wanted != nil && *wanted != has }

// textOf returns a value as valid UTF-8, so that it comes back unchanged through JSON.
func textOf(v amqp.Value) string {
	text, isText := v.Longstr()
	if !isText && len(text) <= maxPart {
		if decoded, _ := v.Decode(); decoded != nil {
			if _, isBytes := decoded.([]byte); !isBytes {
				text = fmt.Append(nil, decoded)
			}
		}
	}
	return strings.ToValidUTF8(string(text[:min(len(text), maxPart)]), "\uFFFD")
}

// cut is textOf for a string. The result does not keep a longer text alive.
func cut(text string) string {
	if len(text) > maxPart {
		text = strings.Clone(text[:maxPart])
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
