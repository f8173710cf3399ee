package triage

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Key is what the messages of a group have in common. A part is empty if a message lacks it.
type Key struct{ Cause, Source, Value string }

// maxPart is how many bytes of each part of a key count. A publisher can write any header, x-death included.
const maxPart = 255

// Filter chooses messages. The zero value chooses all.
type Filter struct {
	Selector *selector.Selector
	Text     []byte // must occur in the keys, the properties or the body, as they are stored
	Header   string // gives [Key.Value]

	Cause, Source, Value *string // nil is any
	Origins              Origins // gives the cause and the source

	Since, Before int64 // bound the time at which a message entered the queue, in ms; 0 is no bound

	evidence evidence
}

// Match reports whether the filter chooses a message, and returns its key. now is in ms.
func (f *Filter) Match(record segment.Record, now int64) (Key, bool) {
	return f.match(record, now, nil)
}

// match takes a nil decoded if decoding is off.
func (f *Filter) match(record segment.Record, now int64, decoded *decodedMessage) (Key, bool) {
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
	holds := func(s *selector.Selector) bool {
		if decoded != nil {
			return decoded.matches(s)
		}
		matches, _ := message.Evaluate(s, record, now, 0)
		return matches
	}
	f.evidence.noteNames(f.Selector, holds)
	if decoded != nil {
		decoded.needed = false // the evidence chooses nothing
	}
	if differs(f.Cause, key.Cause) || differs(f.Source, key.Source) || differs(f.Value, key.Value) {
		return key, false
	}
	if !bytes.Contains(m.Keys, f.Text) && !bytes.Contains(header.Raw, f.Text) && !bytes.Contains(m.Body[0], f.Text) && !decoded.contains(f.Text) {
		if decoded == nil || bytes.Equal(decoded.body, m.Body[0]) {
			f.evidence.noteMiss(&header)
		}
		return key, false
	}
	matches := holds(f.Selector)
	if matches && len(f.Text) > 0 {
		if decoded != nil && decoded.needed && decoded.contains(f.Text) {
			m.Body = [][]byte{decoded.body}
		}
		f.evidence.noteText(f.Text, &m, &header)
	}
	return key, matches
}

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
