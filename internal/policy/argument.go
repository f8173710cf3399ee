package policy

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/router"
)

// The arguments that need special handling.
const (
	argType               = "x-queue-type"
	argDeadLetterExchange = "x-dead-letter-exchange"
	argDeadLetterKey      = "x-dead-letter-routing-key"
	argSegmentBytes       = "x-stream-max-segment-size-bytes"
	argFilterBytes        = "x-stream-filter-size-bytes"
	argNamePrefix         = "x-name-prefix"
)

// types is a set of queue types.
type types uint8

const (
	onClassic   types = 1 << Classic
	onQuorum    types = 1 << Quorum
	onStream    types = 1 << Stream
	notOnStream       = onClassic | onQuorum
	everywhere        = notOnStream | onStream
)

func (set types) has(t Type) bool { return set&(1<<t) != 0 }

// argument is an argument of queue.declare that Millrace or RabbitMQ recognizes.
type argument struct {
	name  string
	types types
	set   setter
	// policy, unless nil, makes the name without its "x-" a policy key with the same types and values. Other keys are listed in [keys].
	policy *keyUse
}

// arguments lists the arguments in the order in which they are checked, and compared at a redeclaration. It is read-only.
// x-queue-type is listed only for that comparison, because queueType parses it first.
var arguments = append([]argument{
	{"x-expires", notOnStream, atMost(maxExpiry, "value_too_large", duration(1, expires)), nil},
	{"x-message-ttl", notOnStream, atMost(maxExpiry, "value_too_large", duration(0, messageTTL)), nil},
	{argDeadLetterExchange, notOnStream, name(deadLetterExchange), userKey("dead letter exchange name")},
	{argDeadLetterKey, notOnStream, name(deadLetterRoutingKey), userKey("dead letter routing key")},
	{"x-dead-letter-strategy", onQuorum, choice("invalid_dlx_strategy", deadLetterStrategy, AtMostOnce, AtLeastOnce), userKey("dead letter strategy")},
	{"x-max-length", notOnStream, integer(0, func(s *Settings, n int64) { s.MaxLength = n }), operatorKey("maximum length")},
	{"x-max-length-bytes", everywhere, integer(0, func(s *Settings, n int64) { s.MaxLengthBytes = n }), operatorKey("maximum length in bytes")},
	{"x-max-in-memory-length", onQuorum, integer(0, forget), nil},
	{"x-max-in-memory-bytes", onQuorum, integer(0, forget), nil},
	{"x-max-priority", onClassic, atMost(255, "max_value_exceeded", integer(0, func(s *Settings, n int64) { s.MaxPriority = uint8(n) })), nil},
	{
		"x-overflow", notOnStream, choice("invalid_overflow", overflow, DropHead, RejectPublish, RejectPublishDLX, DropLowestPriority),
		operatorKey("overflow value"),
	},
	{"x-queue-mode", onClassic, oneOf(unsupportedMode, "default", "lazy"), nil},
	{"x-queue-version", onClassic, queueVersion, nil},
	{"x-queue-master-locator", onClassic, oneOf(constant("invalid_queue_locator_arg"), "client-local", "min-masters", "random"), userKey("queue master locator")},
	{"x-single-active-consumer", notOnStream, boolean(func(s *Settings, v bool) { s.SingleActiveConsumer = v }), nil},
	{"x-deliver-after-sync", notOnStream, boolean(func(s *Settings, v bool) { s.DeliverAfterSync = v }), operatorKey("deliver-after-sync value")}, // an extension
	{argType, everywhere, ignored, nil},
	{"x-quorum-initial-group-size", onQuorum, integer(1, forget), nil},
	{"x-quorum-target-group-size", onQuorum, integer(0, forget), nil},
	{"x-member-placement-tag", onQuorum, text(anyText), nil},
	{"x-delivery-limit", onQuorum, integer(math.MinInt64, setDeliveryLimit), nil},
	{
		"x-delayed-retry-type", notOnStream, choice("invalid_delayed_retry_type", delayedRetry, RetryDisabled, RetryAll, RetryFailed, RetryReturned),
		operatorKey("delayed retry type"),
	},
	{"x-delayed-retry-min", notOnStream, duration(0, delayedRetryMin), operatorKey("delayed retry minimum")},
	{"x-delayed-retry-max", notOnStream, duration(0, delayedRetryMax), operatorKey("delayed retry maximum")},
	{argRetryDelays, notOnStream, retryDelays, operatorKey("list of retry delays; " + delaysExpected)},
	{argGroups, notOnStream, messageGroups, userKey("message-groups value; expected true or false")},
	{argPlainGroups, notOnStream, messageGroups, nil},
	{argLastValueKey, notOnStream, lastValueKey, userKey("last-value key; expected the name of a header")},
	{"x-consumer-timeout", notOnStream, duration(0, consumerTimeout), operatorKey("consumer timeout")},
	{"x-consumer-disconnected-timeout", notOnStream, integer(0, forget), operatorKey("consumer disconnected timeout")},
	{"x-max-age", onStream, text(maxAge), userKey("max age")},
	{argSegmentBytes, onStream, integer(0, func(s *Settings, n int64) { s.MaxSegmentBytes = some(n) }), userKey("segment size")},
	{argFilterBytes, onStream, integer(0, setFilterBytes), nil},
	{"x-initial-cluster-size", onStream, integer(1, forget), nil},
	{"x-queue-leader-locator", everywhere, oneOf(constant("invalid_queue_locator_arg"), leaderLocators...), userKey("queue leader locator value")},
}, deduplicationArguments()...)

// Arguments returns the names of the recognized arguments of all queue types.
func Arguments() []string {
	var names []string
	for _, a := range slices.Concat(arguments, refinements) {
		names = append(names, a.name)
	}
	return names
}

// leaderLocators lists the values of RabbitMQ 4, followed by those of RabbitMQ 3.9.
var leaderLocators = []string{"client-local", "balanced", "random", "least-leaders"}

func unsupportedMode(mode string) string {
	return router.StringTerm(fmt.Sprintf("unsupported queue mode '%s'", mode))
}

func expires(s *Settings) *Optional[time.Duration]         { return &s.Expires }
func messageTTL(s *Settings) *Optional[time.Duration]      { return &s.MessageTTL }
func consumerTimeout(s *Settings) *Optional[time.Duration] { return &s.ConsumerTimeout }
func delayedRetryMin(s *Settings) *Optional[time.Duration] { return &s.DelayedRetryMin }
func delayedRetryMax(s *Settings) *Optional[time.Duration] { return &s.DelayedRetryMax }
func deadLetterExchange(s *Settings) *Optional[string]     { return &s.DeadLetterExchange }
func deadLetterRoutingKey(s *Settings) *Optional[string]   { return &s.DeadLetterRoutingKey }
func overflow(s *Settings) *Optional[Overflow]             { return &s.Overflow }
func delayedRetry(s *Settings) *Optional[DelayedRetry]     { return &s.DelayedRetry }

func deadLetterStrategy(s *Settings) *Optional[DeadLetterStrategy] { return &s.DeadLetterStrategy }

func setFilterBytes(s *Settings, n int64) { s.FilterBytes = some(n) }

// setDeliveryLimit takes every negative value for no limit.
func setDeliveryLimit(s *Settings, n int64) { s.DeliveryLimit = some(max(n, NoLimit)) }
