package policy

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
)

// Want is an element of [amqp.DemandArgument]: the selector of an idle consumer at a queue downstream.
type Want struct {
	// Filters are the consumer's arguments that select messages. Without any it wants all.
	Filters amqp.Table
	// KnownTo has the ids of the queues that know of this consumer, one after another. Package federation makes them.
	KnownTo string
}

const knownToField = "known-to"

// Filters returns those arguments of a consumer that select messages.
func Filters(args amqp.Table) amqp.Table {
	filters := amqp.Table{}
	for name, value := range args {
		if name == "x-selector" || selector.IsArgument(name) {
			filters[name] = value
		}
	}
	return filters
}

// Table returns w as it is sent.
func (w Want) Table() amqp.Table {
	t := Filters(w.Filters)
	t[knownToField] = w.KnownTo
	return t
}

// ParseWants reads the value of [amqp.DemandArgument]. It returns nil unless that is an array of one or more tables.
func ParseWants(value any) (wants []Want) {
	elements, _ := value.([]any)
	for _, element := range elements {
		t, ok := element.(amqp.Table)
		if !ok {
			return nil
		}
		knownTo, _ := t[knownToField].(string)
		wants = append(wants, Want{Filters(t), knownTo})
	}
	return wants
}

// demandSelector returns a selector for the messages that the value of [amqp.DemandArgument] asks for.
func demandSelector(value any) (*selector.Selector, error) {
	var all []*selector.Selector
	for _, w := range ParseWants(value) {
		var c Consumer
		if text, present := w.Filters["x-selector"]; present {
			if reason := setSelector(&c, text); reason != "" {
				return nil, errors.New(reason)
			}
		}
		filters, _, err := selector.FromArguments(w.Filters)
		if err != nil {
			return nil, err
		}
		all = append(all, selector.And(c.Selector, filters))
	}
	if all == nil {
		return nil, errors.New("expected an array of one or more tables")
	}
	return selector.Or(all...), nil
}

// setDemand must follow setSelector.
func setDemand(c *Consumer, value any) string {
	wanted, err := demandSelector(value)
	if err != nil {
		return err.Error()
	}
	c.Selector, c.Federates = selector.And(c.Selector, wanted), true
	return ""
}
