package policy

import (
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
)

// OffsetKind selects where a stream consumer starts. The zero value is FromNext.
type OffsetKind uint8

// The kinds of offsets (STR-03).
const (
	FromNext   OffsetKind = iota // the next message to be published
	FromFirst                    // the oldest message
	FromLast                     // the last chunk of messages
	FromNumber                   // the offset in Number
	FromTime                     // the time in Time
	FromAge                      // Age ago
)

// StreamOffset is where a consumer of a stream begins.
type StreamOffset struct {
	Kind   OffsetKind
	Number uint64
	Time   time.Time
	Age    time.Duration
}

// Consumer holds the parsed arguments of basic.consume.
type Consumer struct {
	// Priority is x-priority. It may be negative.
	Priority int
	// Timeout is x-consumer-timeout; 0 means no limit.
	Timeout Optional[time.Duration]
	// Offset, Filter and MatchUnfiltered apply to streams. A nil Filter matches every message.
	Offset          StreamOffset
	Filter          []string
	MatchUnfiltered bool
	// ReplayFrom is where a replay of the queue begins; its Number is an LSN. ReplayEnds stops the replay before live messages. Browse
	// shows the messages in the queue. These are Millrace extensions, and remove no messages.
	ReplayFrom Optional[StreamOffset]
	ReplayEnds bool
	Browse     bool
	// Transfer is x-transfer, also an extension: the consumer moves or copies messages to another broker.
	Transfer bool
	// Federates is set if there is an [amqp.DemandArgument], which is then part of Selector.
	Federates bool
	// Selector joins x-selector and the filters of an AMQP 1.0 link. It is nil if they are absent or blank.
	Selector *selector.Selector
}

// consumerArgument is a recognized argument of basic.consume. set returns the reason to refuse a value, as a setter does.
type consumerArgument struct {
	name  string
	types types
	set   func(c *Consumer, value any) (reason string)
}

// OffsetTimeArgument is x-stream-offset for a time in milliseconds since 1970, which a timestamp of AMQP 0-9-1 cannot hold.
const OffsetTimeArgument = "x-amqp1-offset-time"

// consumerArguments lists the recognized arguments in the order in which they are checked (CONS-05). Read only.
var consumerArguments = []consumerArgument{
	{"x-priority", everywhere, integer(math.MinInt64, func(c *Consumer, n int64) { c.Priority = int(n) })},
	{"x-cancel-on-ha-failover", everywhere, boolean(func(*Consumer, bool) {})},
	{"x-consumer-timeout", notOnStream, duration(0, func(c *Consumer) *Optional[time.Duration] { return &c.Timeout })},
	{"x-replay-from", notOnStream, setReplayFrom}, // this and the next three are Millrace extensions
	{"x-replay-ends", notOnStream, boolean(func(c *Consumer, v bool) { c.ReplayEnds = v })},
	{"x-browse", notOnStream, boolean(func(c *Consumer, v bool) { c.Browse = v })},
	{amqp.TransferArgument, notOnStream, boolean(func(c *Consumer, v bool) { c.Transfer = v })},
	{"x-selector", everywhere, setSelector},
	{amqp.DemandArgument, notOnStream, setDemand},
	{"x-stream-offset", onStream, setOffset},
	{OffsetTimeArgument, onStream, integer(math.MinInt64, setOffsetTime)},
	{"x-stream-filter", onStream, setFilter},
	{"x-stream-match-unfiltered", onStream, boolean(func(c *Consumer, v bool) { c.MatchUnfiltered = v })},
}

// ParseConsumer reads the arguments of a subscription to a queue with the given settings (CONS-05). Unknown arguments are accepted. Errors
// are *refusal.Error. Only the queue's names are used.
func ParseConsumer(q Queue, s Settings, args amqp.Table) (Consumer, error) {
	var c Consumer
	if len(args) == 0 {
		return c, nil
	}
	for _, a := range consumerArguments {
		value, ok := args[a.name]
		if !ok || !a.types.has(s.Type) {
			continue
		}
		if reason := a.set(&c, value); reason != "" {
			return Consumer{}, q.invalid(a.name, reason)
		}
	}
	for _, a := range consumerArguments {
		if _, ok := args[a.name]; ok && !a.types.has(s.Type) {
			return Consumer{}, q.wrongType(a.name, s.Type)
		}
	}
	filters, name, err := selector.FromArguments(args)
	if err != nil {
		return Consumer{}, q.invalid(name, err.Error())
	}
	c.Selector = selector.And(c.Selector, filters)
	return c, nil
}

// ConsumerSelector returns the Selector that ParseConsumer would, for a caller that needs its size first. It ignores invalid arguments.
func ConsumerSelector(args amqp.Table) *selector.Selector {
	text, _ := args["x-selector"].(string)
	own, _ := selector.Parse(text)
	filters, _, _ := selector.FromArguments(args)
	wanted, _ := demandSelector(args[amqp.DemandArgument])
	return selector.And(selector.And(own, wanted), filters)
}

func setSelector(c *Consumer, value any) string {
	text, ok := value.(string)
	if !ok {
		return "expected a string such as \"color = 'red'\", got " + amqp.TypeName(value)
	}
	var err error
	if c.Selector, err = selector.Parse(text); err != nil {
		return err.Error()
	}
	return ""
}

func setReplayFrom(c *Consumer, value any) string {
	from, ok := ParseLogPlace(value)
	if !ok {
		return router.StringTerm("expected " + LogPlaces)
	}
	c.ReplayFrom = some(from)
	return ""
}

// LogPlaces describes the values that ParseLogPlace accepts, for error messages.
const LogPlaces = `"first", a record number, a timestamp, or an age such as "10m"`

// ParseLogPlace parses a position in the log. It accepts the forms of a stream offset, except those that have no meaning in a log.
func ParseLogPlace(value any) (StreamOffset, bool) {
	from, ok := parseOffset(value)
	n, _ := amqp.Int(value)
	return from, ok && n >= 0 && from.Kind != FromLast && from.Kind != FromNext
}

func setOffset(c *Consumer, value any) string {
	offset, ok := parseOffset(value)
	if !ok {
		return "{invalid_stream_offset_arg,{" + amqp.TypeName(value) + "," + term(value) + "}}"
	}
	c.Offset = offset
	return ""
}

func setOffsetTime(c *Consumer, ms int64) {
	c.Offset = StreamOffset{Kind: FromTime, Time: time.UnixMilli(ms)}
}

func parseOffset(value any) (StreamOffset, bool) {
	if n, ok := amqp.Int(value); ok {
		if n < 0 {
			return StreamOffset{Kind: FromFirst}, true
		}
		return StreamOffset{Kind: FromNumber, Number: uint64(n)}, true
	}
	switch v := value.(type) {
	case amqp.Timestamp:
		return StreamOffset{Kind: FromTime, Time: v.Time()}, true
	case string:
		switch v {
		case "first":
			return StreamOffset{Kind: FromFirst}, true
		case "last":
			return StreamOffset{Kind: FromLast}, true
		case "next":
			return StreamOffset{Kind: FromNext}, true
		}
		age, ok := units.StoredAge(v)
		return StreamOffset{Kind: FromAge, Age: age}, ok
	}
	return StreamOffset{}, false
}

func setFilter(c *Consumer, value any) string {
	switch v := value.(type) {
	case string:
		c.Filter = []string{v}
		return ""
	case []any:
		filter := make([]string, 0, len(v))
		for _, element := range v {
			word, ok := element.(string)
			if !ok {
				return unacceptable(element)
			}
			filter = append(filter, word)
		}
		c.Filter = filter
		return ""
	}
	return unacceptable(value)
}
