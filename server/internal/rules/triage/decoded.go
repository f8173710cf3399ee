package triage

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/message/msgfield"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Decode returns a body as a filter should see it, and the reason if it could not be decoded.
type Decode func(h *amqp.Header, stored []byte) (body []byte, failure string)

// MatchDecoded is [Filter.Match] on the decoded body. It calls failed if the choice needed a body that could not be decoded.
func (f *Filter) MatchDecoded(record segment.Record, now int64, decode Decode, failed func(record uint64, reason string)) (Key, bool) {
	p, err := record.Publish()
	if err != nil {
		return Key{}, false
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return Key{}, false
	}
	m := &decodedMessage{Message: msgfield.New(p.Keys, &header, record.Flags(), p.Body), header: &header, decode: decode}
	m.Now = now
	key, chosen := f.match(record, now, m)
	if m.needed && m.failure != "" {
		failed(uint64(record.LSN()), m.failure)
	}
	return key, chosen
}

// decodedMessage decodes its body when it is first read.
type decodedMessage struct {
	msgfield.Message
	header  *amqp.Header
	decode  Decode // nil after the call
	body    []byte
	failure string
	needed  bool
}

func (m *decodedMessage) Body() []byte {
	if m.decode != nil {
		m.body, m.failure = m.decode(m.header, m.Message.Body())
	}
	m.decode, m.needed = nil, true
	return m.body
}

func (m *decodedMessage) contains(text []byte) bool {
	return m != nil && bytes.Contains(m.Body(), text)
}

func (m *decodedMessage) matches(s *selector.Selector) bool {
	e := selector.Evaluator[selector.Message]{Message: m}
	return s == nil || e.Matches(s)
}
