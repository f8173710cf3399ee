package triage

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

const (
	maxDepth = 64 // of the tables and arrays in a header
	margin   = 40 // bytes that are shown on each side of a near match
)

var textProperties = []amqp.Property{
	amqp.PropertyMessageID, amqp.PropertyCorrelationID, amqp.PropertyReplyTo, amqp.PropertyType, amqp.PropertyUserID, amqp.PropertyAppID,
	amqp.PropertyContentType, amqp.PropertyContentEncoding, amqp.PropertyExpiration, amqp.PropertyClusterID,
}

// Near returns the number of messages that [Filter.Whole] has left out, and shows the first of them.
func (f *Filter) Near() (count int, first []string) {
	if !f.Whole {
		return 0, nil
	}
	return f.evidence.partial, f.evidence.nearMatches
}

// judgeText reports whether the filter chooses a message that contains its text, and notes the evidence.
func (f *Filter) judgeText(lsn segment.LSN, body *bodies.Matcher, m *message.Message, h *amqp.Header) bool {
	body.Normalizes = true // the character beside a match may be escaped, or have several forms
	defer func() { body.Normalizes = false }()
	w := wordSearch{body: body, text: bodies.AppendNormal(nil, f.Text), joiners: bodies.Joiners}
	e := &f.evidence
	switch {
	case body.Finds(w.text, w.inReading) || w.inKeys(m, h) || w.inProperties(h) || w.inHeaders(h, false):
	case w.inHeaders(h, true):
		e.inDeaths++
	default:
		if e.partial++; len(e.nearMatches) < api.ErasedShown {
			e.nearMatches = append(e.nearMatches, strings.TrimSpace(fmt.Sprintf("record %d  %s", lsn, w.near)))
		}
		return !f.Whole
	}
	return true
}

// wordSearch looks for a text as whole words in the fields of one message.
type wordSearch struct {
	body    *bodies.Matcher
	text    []byte
	joiners string
	near    string // the first match inside a longer word, with the text around it
}

func (w *wordSearch) in(field []byte) bool { return w.body.AnyReading(field, w.inReading) }

func (w *wordSearch) inReading(reading []byte) bool {
	if bodies.IndexWhole(reading, w.text, w.joiners) >= 0 {
		return true
	}
	if at := bytes.Index(reading, w.text); at >= 0 && w.near == "" {
		around := reading[max(0, at-margin):min(at+len(w.text)+margin, len(reading))]
		w.near = strings.Join(strings.Fields(cut(string(around))), " ")
	}
	return false
}

func (w *wordSearch) inKeys(m *message.Message, h *amqp.Header) bool {
	exchange, key := m.Keys.Split()
	if w.in(exchange) {
		return true
	}
	if bytes.IndexByte(key, '/') >= 0 {
		return w.in(key)
	}
	if topic := routingkey.Topic(h, m.Flags, key); topic != nil { // a dot in a topic's level separates no words
		return w.in(topic) || bytes.IndexByte(w.text, '.') >= 0 && bodies.IndexWhole(topic, bytes.ReplaceAll(w.text, []byte("."), []byte("/")), w.joiners) >= 0
	}
	w.joiners = bodies.KeyJoiners
	defer func() { w.joiners = bodies.Joiners }()
	return w.in(key)
}

func (w *wordSearch) inProperties(h *amqp.Header) bool {
	return slices.ContainsFunc(textProperties, func(p amqp.Property) bool { return w.in(h.Shortstr(p)) })
}

// inHeaders searches either the headers that a broker adds to a dead letter, or the others.
func (w *wordSearch) inHeaders(h *amqp.Header, ofDeaths bool) bool {
	table, _ := h.Headers()
	for s := table.Scan(); s.Next(); {
		name := string(s.Key())
		isOfDeath := name == "x-death" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-")
		if isOfDeath == ofDeaths && (w.in(s.Key()) || w.inValue(s.Value(), 0)) {
			return true
		}
	}
	return false
}

func (w *wordSearch) inValue(v amqp.Value, depth int) bool {
	if table, ok := v.Table(); ok {
		for s := table.Scan(); depth < maxDepth && s.Next(); {
			if w.in(s.Key()) || w.inValue(s.Value(), depth+1) {
				return true
			}
		}
		return false
	}
	if array, ok := v.Array(); ok {
		for depth < maxDepth && array.Next() {
			if w.inValue(array.Value(), depth+1) {
				return true
			}
		}
		return false
	}
	_, isNumber := v.Int()
	return !isNumber && w.in(v.Data)
}
