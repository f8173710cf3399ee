package message

import (
	"github.com/millrace-mq/millrace/internal/message/msgfield"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// Evaluate reports whether s is true for a stored message, and the steps that it took, each about a nanosecond. A nil selector matches
// every message. A message that is too costly to test matches, and a record that is not a message does not.
//
// now is in milliseconds since 1970, and failures counts the earlier deliveries that failed.
func Evaluate(s *selector.Selector, record segment.Record, now, failures int64) (matches bool, work int) {
	if s == nil {
		return true, 0
	}
	stored, err := record.Publish()
	if err != nil {
		return false, 0
	}
	header, err := amqp.ParseHeader(stored.Header)
	if err != nil {
		return false, 0
	}
	e := selector.Evaluator[msgfield.Message]{Message: msgfield.New(amqp.Keys(stored.Keys), &header, record.Flags(), stored.Body)}
	e.Message.Now, e.Message.Failures = now, failures
	return e.Admits(s), e.Work()
}

// Content returns the message as selectors see it. The result borrows from m, and allocates only for a body in several pieces.
func (m *Message) Content() selector.Message {
	if len(m.Body) > 1 {
		return &splitContent{content: content{m}}
	}
	return content{m}
}

// Matches reports whether a selector wants a message that has not been delivered yet.
func (m *Message) Matches(s *selector.Selector) bool {
	e := selector.Evaluator[selector.Message]{Message: m.Content()}
	return e.Admits(s)
}

// content is a message whose body is in at most one piece.
type content struct{ m *Message }

func (c content) fields() msgfield.Message {
	m := msgfield.New(c.m.Keys, &c.m.Header, c.m.Flags, nil)
	m.Now = c.m.Time
	return m
}

func (c content) Header(name string) (selector.Value, int) { return c.fields().Header(name) }

func (c content) ApplicationProperty(name string) (selector.Value, int) {
	return c.fields().ApplicationProperty(name)
}

func (c content) Property(p selector.Property) (selector.Value, int) { return c.fields().Property(p) }

func (c content) Body() []byte {
	if len(c.m.Body) == 0 {
		return nil
	}
	return c.m.Body[0]
}

// splitContent joins the pieces of a body when a selector first needs it, as far as a selector can read.
type splitContent struct {
	content
	joined []byte
}

func (c *splitContent) Body() []byte {
	if c.joined == nil {
		c.joined = make([]byte, min(c.m.Size(), selector.MaxWork))
		rest := c.joined
		for _, piece := range c.m.Body {
			rest = rest[copy(rest, piece):]
		}
	}
	return c.joined
}
