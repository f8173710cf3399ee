package message

import (
	"bytes"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// Edit is what a user changes in a stored message before publishing it again.
type Edit struct {
	// Set changes properties; nil changes none. It finds Headers empty, and those that it sets are added or replaced.
	Set           func(*amqp.Properties)
	Remove        []amqp.Property
	RemoveHeaders []string
	// Body replaces the body, or the content of an AMQP 1.0 value section, unless it is nil.
	Body []byte
}

// ChangesProperties reports whether the edit is about more than the body.
func (e *Edit) ChangesProperties() bool {
	return e.Set != nil || len(e.Remove)+len(e.RemoveHeaders) > 0
}

// Parts names what the edit changes, for the audit trail.
func (e *Edit) Parts() string {
	switch {
	case e.Body == nil:
		return "properties"
	case e.ChangesProperties():
		return "body and properties"
	}
	return "body"
}

// Apply returns a new message, ready to be published with the given keys. Whatever the edit does not name keeps its bytes. A message from
// MQTT stays one if only its body changes: otherwise its native part would hide the change from subscribers.
func (e *Edit) Apply(stored *Message, keys amqp.Keys) (m Message, err error) {
	m.Keys = keys
	raw, body, without := stored.Header.Raw, stored.Body[0], slices.Clone(e.RemoveHeaders)
	if stored.FromMQTT() && !e.ChangesProperties() && bytes.Equal(keys, stored.Keys) {
		m.Flags, m.ExtraKeys = segment.FlagNative, stored.FurtherKeys()
	} else {
		raw = ForBroker(raw, stored.Flags)
	}
	if e.Body != nil {
		if body, err = replacedBody(stored, e.Body); err != nil {
			return m, err
		}
		without = append(without, sections.HeaderFraming)
	}
	m.Body = [][]byte{body}
	m.Header, err = e.header(raw, len(body), without)
	return m, err
}

// header edits a content header. It does not encode the old headers again, which would lose their order and some of their types.
func (e *Edit) header(raw []byte, bodySize int, without []string) (h amqp.Header, err error) {
	if h, err = amqp.ParseHeader(raw); err != nil {
		return h, err
	}
	p, err := h.Properties()
	if err != nil {
		return h, err
	}
	if p.Headers = nil; e.Set != nil {
		e.Set(&p)
	}
	table, _ := h.Headers()
	if table, err = table.AppendWithout(nil, slices.AppendSeq(without, maps.Keys(p.Headers))...); err != nil {
		return h, err
	}
	if h, err = amqp.ParseHeader(amqp.AppendHeader(nil, uint64(bodySize), &p)); err == nil && len(table) > 0 {
		h, err = amqp.ParseHeader(h.AppendWithHeaders(nil, append(table, p.Headers.Raw()...)))
	}
	for i := 0; err == nil && i < len(e.Remove); i++ {
		h, err = amqp.ParseHeader(h.AppendWithout(nil, e.Remove[i]))
	}
	return h, err
}

// replacedBody returns the stored form of a message's new content. A value section of AMQP 1.0 keeps its type.
func replacedBody(stored *Message, content []byte) ([]byte, error) {
	old, isValue := sections.BodyOf(&stored.Header, stored.Body[0])
	if !isValue || stored.Flags&segment.FlagAMQP1 == 0 {
		return content, nil
	}
	section := wire.AppendDescriptor(nil, wire.CodeValue)
	switch kind := wire.Value(stored.Body[0]).Content().Kind(); {
	case old.JSON:
		return nil, refusal.Errorf(refusal.Precondition, "the body is an %s of AMQP 1.0 with types that JSON lacks, so it cannot be edited", old.Section)
	case kind == wire.KindBinary || !utf8.Valid(content):
		return wire.AppendBinary(section, content), nil
	case kind == wire.KindSymbol && isASCII(content):
		return wire.AppendSymbol(section, content), nil
	}
	return wire.AppendString(section, content), nil
}
