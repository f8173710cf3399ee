package message

import (
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// A consumer may add annotations to a message in a modified outcome (A1-OUT-16). Its queue keeps them as a section of message annotations.

// OutcomeAnnotations returns a section with the annotations in an outcome's map. It leaves out those that are the broker's, or that would
// change a message's properties or routing.
func OutcomeAnnotations(added wire.Value) []byte {
	section := append(wire.AppendDescriptor(nil, wire.CodeMessageAnnotations), added...)
	_, validTime := added.Lookup(HeaderDeliveryTime).Int()
	return withoutKeys(section, func(name []byte) bool {
		switch string(name) {
		case annotationCopies, annotationHeaders, headerDeaths, headerNative, headerOriginal, HeaderDeliveryDelay, routingkey.TopicHeader:
			return true
		case HeaderDeliveryTime:
			return !validTime
		}
		return isBrokerOnly(name) || hasPrefix(name, "x-basic-") || sections.IsHeader(name)
	})
}

// DueOf returns the time before which an outcome's annotations ask that the message not be delivered again, or 0 (A1-OUT-17). It is at most
// ten years after now.
func DueOf(added wire.Value, now int64) int64 {
	if due, _ := added.Lookup(HeaderDeliveryTime).Int(); due > now {
		return min(due, now+maxExpiration)
	}
	return 0
}

// AddAnnotations returns a section with the annotations of top, and those of base that top does not have. base may be empty.
func AddAnnotations(base, top wire.Value) wire.Value {
	replaced := make(map[string]bool)
	for it := top.Content().Items(); it.Len() > 0; it.Next() {
		replaced[string(it.Next().Data())] = true
	}
	w := beginMap(nil, wire.CodeMessageAnnotations)
	for it := base.Content().Items(); it.Len() > 0; {
		if key, value := it.Next(), it.Next(); !replaced[string(key.Data())] {
			w.add(key, value)
		}
	}
	for it := top.Content().Items(); it.Len() > 0; {
		w.add(it.Next(), it.Next())
	}
	return w.end()
}

// WithAnnotations returns a copy of a content header with the headers that the annotations of outcomes convert to. A header that cannot
// be read is returned as it is.
func WithAnnotations(raw, annotations []byte) []byte {
	h, err := amqp.ParseHeader(raw)
	if err != nil {
		return raw
	}
	c := conversion{stored: sections.Stored{Annotations: annotations}}
	if c.headers(nil) != nil || len(c.buf) == 0 {
		return raw
	}
	replaced := make(map[string]bool)
	for s := amqp.RawTable(c.buf).Scan(); s.Next(); {
		replaced[string(s.Key())] = true
	}
	var fields []byte
	table, _ := h.Headers()
	for s := table.Scan(); s.Next(); {
		if !replaced[string(s.Key())] {
			fields = appendField(fields, s.Key(), s.Value())
		}
	}
	return h.AppendWithHeaders(nil, append(fields, c.buf...))
}

// Annotate prepares a message for [NewDeadLetter]. It adds the annotations of outcomes, if any. A message from AMQP 1.0 also
// keeps the number of its failed deliveries (A1-MSG-10).
func (m *Message) Annotate(annotations []byte, failures int64) (err error) {
	if len(annotations) > 0 {
		if m.Header, err = amqp.ParseHeader(WithAnnotations(m.Header.Raw, annotations)); err != nil {
			return err
		}
	}
	if m.Flags&segment.FlagAMQP1 == 0 || len(annotations) == 0 && failures == 0 {
		return nil
	}
	return m.editStored(func(s *sections.Stored) {
		if s.Failures += uint32(failures); len(annotations) > 0 {
			s.Annotations = AddAnnotations(s.Annotations, annotations)
		}
	})
}

// ForgetFailures takes back the failed deliveries that [Message.Annotate] has stored, so that the delivery count starts again.
func (m *Message) ForgetFailures() error {
	if table, _ := m.Header.Headers(); m.Flags&segment.FlagAMQP1 == 0 || sections.In(table).Failures == 0 {
		return nil
	}
	return m.editStored(func(s *sections.Stored) { s.Failures = 0 })
}

// editStored changes the headers in which a message from AMQP 1.0 keeps its sections.
func (m *Message) editStored(edit func(*sections.Stored)) error {
	table, _ := m.Header.Headers()
	s := sections.In(table)
	edit(&s)
	fields, err := table.AppendWithout(nil, storedHeaders...)
	if err == nil {
		m.Header, err = amqp.ParseHeader(m.Header.AppendWithHeaders(nil, s.AppendTo(fields)))
	}
	return err
}
