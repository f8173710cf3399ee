package entity

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Qpid's queue arguments.
const (
	qpidMaxCount          = "qpid.max_count"
	qpidMaxSize           = "qpid.max_size"
	qpidPolicyType        = "qpid.policy_type"
	qpidLastValueKey      = "qpid.last_value_queue_key"
	qpidGroupHeader       = "qpid.group_header_key"
	qpidAutoDeleteTimeout = "qpid.auto_delete_timeout"
	qpidPriorities        = "qpid.priorities"
	qpidPrioritiesAlias   = "x-qpid-priorities"
	qpidNoLocal           = "no-local"
)

// Our own arguments that are used in several places.
const (
	argQueueType          = "x-queue-type"
	argDeadLetterExchange = "x-dead-letter-exchange"
	argMaxPriority        = "x-max-priority"
	argOverflow           = "x-overflow"
)

// decodeArguments returns a table that the caller may add to.
func decodeArguments(m amqp010.Map) (amqp.Table, error) {
	args, ok := message.ArgumentsFrom010(m)
	if !ok {
		return nil, amqp010.Errorf(amqp010.InvalidArgument, "the arguments are nested too deeply")
	}
	if args == nil {
		args = amqp.Table{}
	}
	return args, nil
}

// translate adds the arguments that have the effect of Qpid's. If the client has given one of them itself, its value stays.
func translate(args amqp.Table) error {
	t := translation{args: args}
	t.priorities()
	t.limits()
	if header, ok := t.header(qpidLastValueKey); ok {
		t.set("x-last-value-key", header)
	}
	if header, ok := t.header(qpidGroupHeader); ok {
		t.set("x-message-groups", true)
		t.set(policy.ArgGroupHeader, header)
	}
	const maxSeconds = 10 * 365 * 24 * 3600 // the most that x-expires allows
	if seconds := t.number(qpidAutoDeleteTimeout); seconds > 0 {
		t.set("x-expires", min(seconds, maxSeconds)*1000)
	}
	return t.err
}

// translation is the state of translate. It keeps the first error.
type translation struct {
	args amqp.Table
	err  error
}

func (t *translation) set(name string, value any) {
	if _, given := t.args[name]; !given {
		t.args[name] = value
	}
}

func (t *translation) refuse(name, expected string) {
	t.err = cmp.Or[error](t.err, amqp010.Errorf(amqp010.InvalidArgument, "invalid queue argument '%s': expected %s", name, expected))
}

// number reads an argument that is a number. It is 0 if absent.
func (t *translation) number(name string) int64 {
	value, given := t.args[name]
	n, ok := wholeNumber(value)
	if given && !ok {
		t.refuse(name, "a whole number that is not negative")
	}
	return n
}

// header reads an argument that names a header.
func (t *translation) header(name string) (string, bool) {
	value, given := t.args[name]
	header, ok := value.(string)
	if given && (!ok || len(header) > 255) {
		t.refuse(name, "the name of a header")
	}
	return header, header != ""
}

// priorities translates a number of levels. Qpid centres them on the priorities 4 and 5, and merges the priorities beyond either end.
func (t *translation) priorities() {
	levels := min(cmp.Or(t.number(qpidPriorities), t.number(qpidPrioritiesAlias)), 255)
	if levels < 2 {
		return
	}
	lowest := 5 - (levels+1)/2
	t.set(argMaxPriority, lowest+levels-1)
	if lowest > 0 {
		t.set(policy.ArgMinPriority, lowest)
	}
}

// limits translates the length limits, of which 0 is none. The policy also applies to a limit that an operator sets later.
func (t *translation) limits() {
	count, size := t.number(qpidMaxCount), t.number(qpidMaxSize)
	if count > 0 {
		t.set("x-max-length", count)
	}
	if size > 0 {
		t.set("x-max-length-bytes", size)
	}
	kind, given := t.args[qpidPolicyType]
	name, _ := kind.(string)
	switch name = strings.ToLower(name); {
	case name == "ring" && t.args[argMaxPriority] != nil:
		t.set(argOverflow, policy.DropLowestPriority.String())
	case name == "ring":
		t.set(argOverflow, policy.DropHead.String())
	case name == "reject", !given && (count > 0 || size > 0):
		t.set(argOverflow, policy.RejectPublish.String())
	case given:
		t.refuse(qpidPolicyType, "'reject' or 'ring'")
	}
}

// wholeNumber reads an integer that is not negative, or its decimal text.
func wholeNumber(value any) (int64, bool) {
	n, ok := amqp.Int(value)
	if text, isText := value.(string); isText {
		var err error
		n, err = strconv.ParseInt(text, 10, 64)
		ok = err == nil
	}
	if !ok || n < 0 {
		return 0, false
	}
	return n, true
}

// deletesLater reports whether a queue is deleted some time after its last use, instead of at once.
func deletesLater(args amqp.Table) bool {
	seconds, _ := wholeNumber(args[qpidAutoDeleteTimeout])
	return seconds > 0
}

// isNoLocal reports whether a queue drops the messages of the connection that has it to itself. Clients say so with a bool, a number or text.
func isNoLocal(q *queue.Queue) bool {
	switch value := q.Arguments[qpidNoLocal].(type) {
	case nil:
		return false
	case bool:
		return value
	case string:
		return value == "1" || strings.EqualFold(value, "true")
	default:
		n, _ := amqp.Int(value)
		return n != 0
	}
}
