package outcome

import (
	"strconv"

	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// Prefix precedes the name of a [Field] and a dot in selectors and groupings.
const Prefix = "outcome"

// Field is a value of an outcome that users can select and group by. It is NULL if the log does not have it.
type Field struct {
	Name string
	// OfPublisher is set if the field needs [Options.Publishers], and OfEnding if it is doubtful when the ending is [Ending.Untold].
	OfPublisher, OfEnding bool
	Texts                 []string // all its values, if they are few
	Value                 func(*Outcome) selector.Value
}

// Fields lists all fields.
var Fields = []Field{
	{Name: "queue", Value: func(o *Outcome) selector.Value { return text(o.QueueName()) }},
	{Name: "publisher_user", OfPublisher: true, Value: func(o *Outcome) selector.Value { return text(o.Publisher.OrEmpty().User) }},
	{Name: "publisher_connection", OfPublisher: true, Value: func(o *Outcome) selector.Value { return text(o.Publisher.OrEmpty().Connection) }},
	{Name: "publisher_address", OfPublisher: true, Value: func(o *Outcome) selector.Value { return text(o.Publisher.OrEmpty().Address) }},
	{Name: "result", OfEnding: true, Texts: resultNames[:], Value: func(o *Outcome) selector.Value { return text(o.Result.String()) }},
	{Name: "cause", OfEnding: true, Texts: causeNames(), Value: func(o *Outcome) selector.Value { return text(o.CauseName()) }},
	{Name: "consumer_user", OfEnding: true, Value: func(o *Outcome) selector.Value { return text(o.Consumer.OrEmpty().User) }},
	{Name: "consumer_connection", OfEnding: true, Value: func(o *Outcome) selector.Value { return text(o.Consumer.OrEmpty().Connection) }},
	{Name: "consumer_address", OfEnding: true, Value: func(o *Outcome) selector.Value { return text(o.Consumer.OrEmpty().Address) }},
	{Name: "consumer_tag", OfEnding: true, Value: func(o *Outcome) selector.Value { return text(o.Consumer.OrEmpty().Tag) }},
	{Name: "returns", OfEnding: true, Value: func(o *Outcome) selector.Value { return selector.Int(int64(o.Returns)) }},
	{Name: "restores", Value: func(o *Outcome) selector.Value { return selector.Int(int64(o.Restores)) }},
	{Name: "duration_ms", OfEnding: true, Value: func(o *Outcome) selector.Value {
		d, ok := o.Duration()
		return numberIf(ok, d.Milliseconds())
	}},
	{Name: "successor", OfEnding: true, Value: func(o *Outcome) selector.Value { return numberIf(o.Successor != 0, int64(o.Successor)) }},
}

func causeNames() (names []string) {
	for cause := range segment.RemovalCauses {
		if cause != segment.RemovedOther {
			names = append(names, cause.String())
		}
	}
	return names
}

// text returns NULL for an empty string.
func text(s string) selector.Value {
	if s == "" {
		return selector.Value{}
	}
	return selector.Text(s)
}

func numberIf(ok bool, n int64) selector.Value {
	if !ok {
		return selector.Value{}
	}
	return selector.Int(n)
}

var emptyParty Party

// OrEmpty returns p, or a party without names if p is nil.
func (p *Party) OrEmpty() *Party {
	if p == nil {
		return &emptyParty
	}
	return p
}

// QueueName returns the queue's display name, or its id after a # if the log has forgotten it.
func (o *Outcome) QueueName() string {
	if o.Queue == nil {
		return "#" + strconv.FormatUint(uint64(o.QueueID), 10)
	}
	return o.Queue.String()
}

// CauseName returns the name of the cause, or "" if there is none.
func (e *Ending) CauseName() string {
	if e.Cause == segment.RemovedOther {
		return ""
	}
	return e.Cause.String()
}
