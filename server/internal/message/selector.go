package message

import (
	"github.com/millrace-mq/millrace/internal/msgfield"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Matches reports whether s is true for a stored message. A nil selector matches every message.
func Matches(s *selector.Selector, record segment.Record) bool {
	matches, _ := Evaluate(s, record)
	return matches
}

// Evaluate is like [Matches], and also returns the steps that it took, each about a nanosecond. A record that is not a message does
// not match.
func Evaluate(s *selector.Selector, record segment.Record) (matches bool, work int) {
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
	return e.Matches(s), e.Work()
}
