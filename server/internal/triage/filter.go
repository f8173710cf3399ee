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
}

// Match reports whether the filter chooses a message, and returns its key. now is in ms.
func (f *Filter) Match(record segment.Record, now int64) (Key, bool) {
	m, err := message.Stored(record)
	if err != nil {
		return Key{}, false
	}
	header, _ := amqp.ParseHeader(m.VisibleHeader()) // a filter must not reveal the headers that consumers do not get
	key := Key{Cause: textOf(message.LastDeath(&header, "reason")), Source: textOf(message.LastDeath(&header, "queue"))}
	if table, _ := header.Headers(); f.Header != "" {
		value, _, _ := table.Lookup(f.Header)
		key.Value = textOf(value)
	}
	if differs(f.Cause, key.Cause) || differs(f.Source, key.Source) || differs(f.Value, key.Value) ||
		!bytes.Contains(m.Keys, f.Text) && !bytes.Contains(header.Raw, f.Text) && !bytes.Contains(m.Body[0], f.Text) {
		return key, false
	}
	matches, _ := message.Evaluate(f.Selector, record, now, 0)
	return key, matches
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
