package message

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// storedHeaders are the headers of the stored form of AMQP 1.0.
var storedHeaders = []string{
	sections.HeaderShown, sections.HeaderProperties, sections.HeaderApplication, sections.HeaderAnnotations, sections.HeaderFraming,
	sections.HeaderFooter, sections.HeaderOrigin, sections.HeaderFailures,
}

// appendShown appends the headers with the sections that consumers of AMQP 0-9-1 get (A1-CONV-14). If the conversion loses nothing, there
// are none. Otherwise it also adds those that a client needs to forward the bare message byte for byte.
func appendShown(dst []byte, h *amqp.Header) []byte {
	table, _ := h.Headers()
	s := sections.In(table)
	if s.Shown == 0 {
		return dst
	}
	if len(s.Properties) > 0 && s.Shown&sections.Properties == 0 || len(s.Application) > 0 && s.Shown&sections.Application == 0 {
		var a AMQP1
		back, _ := a.convert(nil, h, 0, false)
		// A merge cannot tell whether a header such as x-group-id came from the properties or from a section that is shown.
		if !bytes.Equal(back.Properties, s.Properties) || namesAField(s.Annotations) || namesAField(s.Application) {
			s.Shown |= sections.Properties
		}
		// Many clients do not keep the order of headers.
		if items := s.Application.Content().Items(); items.Len() > 2 || !bytes.Equal(back.Application, s.Application) {
			s.Shown |= sections.Application
		}
	}
	show := func(which sections.Set, name string, section []byte) {
		if s.Shown&which != 0 && len(section) > 0 {
			dst = sections.AppendBytes(dst, name, 'x', section)
		}
	}
	show(sections.Annotations, sections.HeaderAnnotations, s.Annotations)
	show(sections.Properties, sections.HeaderProperties, s.Properties)
	show(sections.Application, sections.HeaderApplication, s.Application)
	show(sections.Footer, sections.HeaderFooter, s.Footer)
	if s.HasFraming {
		dst = sections.AppendBytes(dst, sections.HeaderFraming, 'x', s.Framing)
	}
	return dst
}

// namesAField reports whether a section has a key whose header stands for a field of the properties.
func namesAField(section wire.Value) bool {
	entries := section.Content()
	return entries.Lookup(HeaderGroupID) != nil || entries.Lookup(headerMessageID) != nil || entries.Lookup(headerCorrelationID) != nil
}

// Fit returns a content header of at most limit bytes, by leaving out headers that do not fit. The caller must tell its user.
func Fit(raw []byte, limit int) []byte {
	h, err := amqp.ParseHeader(raw)
	if err != nil || len(raw) <= limit {
		return raw
	}
	table, _ := h.Headers()
	room := limit - (len(raw) - len(table))
	var fields []byte
	for s := table.Scan(); s.Next(); {
		if len(s.Value().Data) > room-len(fields) {
			continue
		}
		if longer := appendField(fields, s.Key(), s.Value()); len(longer) <= room {
			fields = longer
		}
	}
	return h.AppendWithHeaders(nil, fields)
}

// appendField appends a field that a scanner has found.
func appendField(table, name []byte, v amqp.Value) []byte {
	switch v.Type {
	case 'S', 'x', 'A', 'F':
		return sections.AppendBytes(table, name, v.Type, v.Data)
	}
	return append(append(append(append(table, byte(len(name))), name...), v.Type), v.Data...)
}
