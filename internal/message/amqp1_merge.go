package message

import (
	"bytes"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// A client of AMQP 0-9-1 may publish a message again together with the headers that hold its sections, and may have changed it first. The
// sections are therefore merged three ways. The base is what the sections alone would convert to, after a round trip. Where the message
// converts to the same, the sections are kept. Where it differs, the client has made a change, and that wins.

// merge returns the sections of a message whose headers claim to hold them. current is the conversion of its other headers and properties.
func merge(claimed, current sections.Stored, keys amqp.Keys, flags segment.Flags, encoded bool) sections.Stored {
	claimed.Check()
	s := wire.Sections{MessageAnnotations: claimed.Annotations, Properties: claimed.Properties, ApplicationProperties: claimed.Application}
	if encoded {
		s.BodyCode = wire.CodeValue
	}
	var a AMQP1
	var p Message
	if a.Message(&p, &s, keys, "", 0) != nil { // the broker would not have stored these sections
		return current
	}
	table, _ := p.Header.Headers()
	own := sections.In(table) // without the broker's annotations
	base, _ := a.convert(keys, &p.Header, flags&segment.FlagDeadLettered, encoded)

	m := merger{base: entriesOf(&base), current: entriesOf(&current), stored: claimed.Marked}
	m.removes = m.stored || m.agreesSomewhere()
	merged := sections.Stored{Footer: claimed.Footer, Properties: m.properties(own.Properties)}
	placed := make(map[string]bool)
	application := m.keep(own.Application, wire.CodeApplicationProperties, placed)
	annotations := m.keep(own.Annotations, wire.CodeMessageAnnotations, placed)
	merged.Application = m.addNew(&application, own.Application, current.Application, placed)
	merged.Annotations = m.addNew(&annotations, own.Annotations, current.Annotations, placed)
	return merged
}

// entries is the result of a conversion from AMQP 0-9-1. The names of its annotations begin with x-, and those of its application
// properties do not, so one map holds both.
type entries struct {
	properties wire.Properties
	named      map[string]wire.Value
}

func entriesOf(s *sections.Stored) entries {
	e := entries{named: make(map[string]wire.Value)}
	_ = e.properties.Decode(s.Properties) // it has just been encoded
	for _, section := range [...]wire.Value{s.Application, s.Annotations} {
		for it := section.Content().Items(); it.Len() > 0; {
			key, value := it.Next(), it.Next()
			e.named[string(key.Data())] = value
		}
	}
	for it := e.named[annotationHeaders].Items(); it.Len() > 0; { // lists and maps that may have been application properties
		key, value := it.Next(), it.Next()
		if name, ok := key.Text(); ok && !isExtension(name) && e.named[string(name)] == nil {
			e.named[string(name)] = value
		}
	}
	return e
}

type merger struct {
	base, current entries
	// removes says that a value missing from current has been removed. It is false if a client has sent sections without their conversion.
	removes bool
	stored  bool // the message comes in the stored form
}

func (m *merger) agreesSomewhere() bool {
	for i, v := range m.base.properties {
		if v != nil && i != wire.UserID && alike(v, m.current.properties[i]) {
			return true
		}
	}
	for name, v := range m.base.named {
		if alike(v, m.current.named[name]) {
			return true
		}
	}
	return false
}

func (m *merger) changed(base, current wire.Value) bool {
	return !alike(base, current) && (current != nil || m.removes)
}

func (m *merger) properties(own wire.Value) wire.Value {
	var p wire.Properties
	_ = p.Decode(own) // AMQP1.Message has decoded it
	edited := false
	for i, current := range m.current.properties {
		base := m.base.properties[i]
		if m.changed(base, current) || i == wire.UserID && !bytes.Equal(base, current) { // the broker has checked only the property
			p[i], edited = current, true
		}
	}
	if !edited {
		return own
	}
	return p.Append(nil)
}

// editedMap is a section on its way through a merge.
type editedMap struct {
	mapWriter
	edited bool
}

// keep begins a section with the entries of own that the client has not removed. It adds their names to placed.
func (m *merger) keep(own wire.Value, code wire.Code, placed map[string]bool) editedMap {
	w := editedMap{mapWriter: beginMap(nil, code)}
	for it := own.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		if name, ok := key.Text(); ok && (code == wire.CodeApplicationProperties || isExtension(name)) {
			placed[string(name)] = true
			if code == wire.CodeApplicationProperties && m.editedByBroker(name) {
				w.add(key, value)
				continue
			}
			if current := m.current.named[string(name)]; m.changed(m.base.named[string(name)], current) {
				value, w.edited = current, true
			}
		}
		if value != nil {
			w.add(key, value)
		}
	}
	return w
}

// editedByBroker reports whether a change to a header is a broker's, which must not alter the bare message.
func (m *merger) editedByBroker(name []byte) bool {
	return string(name) == headerDeaths || m.stored && isExtension(name)
}

// addNew completes a section with the entries that the client has added. It returns own if nothing has changed.
func (m *merger) addNew(w *editedMap, own, current wire.Value, placed map[string]bool) wire.Value {
	for it := current.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		if name := string(key.Data()); !placed[name] && !alike(m.base.named[name], m.current.named[name]) {
			w.add(key, value)
			placed[name], w.edited = true, true
		}
	}
	if !w.edited {
		return own
	}
	return w.end()
}

// alike reports whether two converted values are equal, apart from what client libraries change when they decode and encode headers: the
// width of numbers, the order of a table, and whether bytes are a string. nil stands for an absent value.
func alike(a, b wire.Value) bool {
	if a == nil || b == nil || bytes.Equal(a, b) {
		return (a == nil) == (b == nil)
	}
	switch kind, other := a.Kind(), b.Kind(); {
	case kind == wire.KindString || kind == wire.KindBinary:
		return (other == wire.KindString || other == wire.KindBinary) && bytes.Equal(a.Data(), b.Data())
	case kind == wire.KindList && other == kind:
		these, those := a.Items(), b.Items()
		same := these.Len() == those.Len()
		for same && these.Len() > 0 {
			same = alike(these.Next(), those.Next())
		}
		return same
	case kind == wire.KindMap && other == kind:
		these, those := a.Items(), b.Items()
		same := these.Len() == those.Len()
		values := make(map[string]wire.Value)
		for those.Len() > 0 {
			key, value := those.Next(), those.Next()
			values[string(key.Data())] = value
		}
		for same && these.Len() > 0 {
			key, value := these.Next(), these.Next()
			same = alike(value, values[string(key.Data())])
		}
		return same
	}
	i, isInt := a.Int()
	j, otherIsInt := b.Int()
	x, isFloat := a.Float()
	y, otherIsFloat := b.Float()
	switch {
	case isInt && otherIsInt:
		return i == j
	case isInt && otherIsFloat: // JavaScript has only one type of number
		return float64(i) == y
	case isFloat && otherIsInt:
		return x == float64(j)
	}
	return isFloat && otherIsFloat && (x == y || math.IsNaN(x) && math.IsNaN(y))
}

// adoptSections is Adopt for AMQP 1.0. The sections are checked and merged like those from any client.
func (m *Message) adoptSections() {
	if m.Flags&(segment.FlagAMQP1|segment.FlagNative) != 0 {
		return
	}
	table, _ := m.Header.Headers()
	claimed := sections.In(table)
	if !claimed.Marked {
		return
	}
	fields, err := table.AppendWithout(nil, storedHeaders...)
	if err != nil {
		return
	}
	var body []byte
	if len(m.Body) == 1 {
		body = m.Body[0]
	} else {
		body = slices.Concat(m.Body...)
	}
	var a AMQP1
	s, encoded := a.sectionsOf(m.Keys, &m.Header, body, 0)
	if !encoded && !s.HasFraming && string(m.Header.Shortstr(amqp.PropertyType)) == sections.EncodedBody {
		s.Framing, s.HasFraming = appendDataHead(nil, len(body)), true
	}
	s.Origin, s.Shown = claimed.Origin, claimed.Shown
	if header, err := amqp.ParseHeader(m.Header.AppendWithHeaders(nil, appendStored(fields, &s, encoded))); err == nil {
		m.Header = header
		m.Flags |= segment.FlagAMQP1
	}
}
