package policy

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The policy keys that need special handling.
const (
	keyAlternateExchange = "alternate-exchange"
	keyConsumerTimeout   = "consumer-timeout"
	keyDelayedMessage    = "delayed-message"
	keyDeliveryLimit     = "delivery-limit"
)

// KeyHistoryTime is the policy key that keeps a queue's messages in the log after they have left it.
const KeyHistoryTime = "history-time"

// KeyLocalBytes is the policy key that keeps only a stream's newest bytes on the disks, and the rest in the continuous backup's target.
const KeyLocalBytes = "local-bytes"

// key describes a key of a policy's definition.
type key struct {
	types types // none if only exchanges can have it
	set   setter
	*keyUse
}

// keyUse holds what a policy key has beyond an argument.
type keyUse struct {
	operator bool   // an operator policy may define it too
	noun     string // completes "... is not a valid" in a refusal
}

func userKey(noun string) *keyUse     { return &keyUse{false, noun} }
func operatorKey(noun string) *keyUse { return &keyUse{true, noun} }

// keys holds all policy keys by name (chapter POL). It is read-only. Most keys of queues come from [arguments].
var keys = withArguments(map[string]key{
	// These accept other values than their arguments.
	"message-ttl":              {notOnStream, duration(0, messageTTL), operatorKey("message TTL")},
	"expires":                  {notOnStream, duration(1, expires), operatorKey("queue expiry")},
	keyDeliveryLimit:           {onQuorum, integer(NoLimit, setDeliveryLimit), operatorKey("delivery limit")},
	"stream-filter-size-bytes": {onStream, atMost(255, "value_too_large", integer(16, setFilterBytes)), userKey("filter size. Valid range is 16-255")},

	KeyHistoryTime:    {notOnStream, historyTime, operatorKey(`history time; expected milliseconds, or a time such as "36h" or "7d"`)},
	KeyLocalBytes:     {onStream, integer(0, func(s *Settings, n int64) { s.LocalBytes = some(n) }), operatorKey("local-bytes value; expected a number of bytes without a unit")},
	keyJMSDestination: {notOnStream, boolean(func(*Settings, bool) {}), operatorKey("jms-destination value; expected true or false")},

	// Keys for exchanges.
	keyAlternateExchange: {0, name(func(*Settings) *Optional[string] { return new(Optional[string]) }), userKey("alternate exchange name")},
	keyDelayedMessage:    {0, boolean(func(*Settings, bool) {}), userKey("delayed message value")},

	// Package federation reads these in Applied.Definition.
	KeyUpstream:        {everywhere, text(anyText), userKey("federation upstream name")},
	KeyUpstreamSet:     {everywhere, text(anyText), userKey("federation upstream set name")},
	KeyUpstreamPattern: {everywhere, text(upstreamPattern), userKey("federation upstream pattern; expected a regular expression")},

	KeyAdditive: {everywhere, boolean(func(*Settings, bool) {}), userKey("additive value; expected true or false")},

	// Accepted but ignored.
	"member-placement-tag":   {onQuorum, text(notEmpty), operatorKey("member-placement-tag value. Must be a non-empty string")},
	"shards-per-node":        {0, number, userKey("number of shards")},
	"routing-key":            {0, text(anyText), userKey("routing key of shards")},
	"initial-cluster-size":   {everywhere, integer(0, forget), userKey("cluster size")},
	"target-group-size":      {everywhere, integer(0, forget), operatorKey("target group size")},
	"queue-mode":             {notOnStream, oneOf(constant("mode"), "default", "lazy"), userKey("queue-mode value")},
	"queue-version":          {notOnStream, queueVersion, operatorKey("queue-version value")},
	"max-in-memory-length":   {notOnStream, integer(0, forget), operatorKey("maximum memory in bytes")},
	"max-in-memory-bytes":    {notOnStream, integer(0, forget), operatorKey("maximum memory in bytes")},
	"ha-mode":                {everywhere, ignored, operatorKey("")},
	"ha-params":              {everywhere, ignored, operatorKey("")},
	"ha-sync-mode":           {everywhere, ignored, operatorKey("")},
	"ha-sync-batch-size":     {everywhere, ignored, operatorKey("")},
	"ha-promote-on-failure":  {everywhere, ignored, operatorKey("")},
	"ha-promote-on-shutdown": {everywhere, ignored, operatorKey("")},
})

// HistoryTimeIn returns the history-time of a policy's definition, or 0 if it has no valid one.
func HistoryTimeIn(definition amqp.Table) time.Duration {
	var s Settings
	historyTime(&s, definition[KeyHistoryTime])
	return s.HistoryTime.Value
}

// historyTime accepts milliseconds, or an age as max-age has it. Days may also be written as in the commands' flags.
func historyTime(s *Settings, value any) string {
	if written, ok := value.(string); ok {
		if age, ok := units.StoredHistoryTime(written); ok {
			value = age.Milliseconds()
		}
	}
	return duration(0, func(s *Settings) *Optional[time.Duration] { return &s.HistoryTime })(s, value)
}

// withArguments adds the keys that correspond to arguments.
func withArguments(keys map[string]key) map[string]key {
	for _, a := range arguments {
		if a.policy != nil {
			keys[a.name[len("x-"):]] = key{a.types, a.set, a.policy}
		}
	}
	for _, d := range deduplicationSettings {
		if d.plugIn {
			keys[d.name] = keys[d.name[len("x-"):]]
		}
	}
	return keys
}

// Known reports whether policies, or operator policies, can have a key.
func Known(name string, operator bool) bool {
	k, ok := keys[name]
	return ok && (k.operator || !operator)
}

// Keys returns the names of all policy keys, sorted.
func Keys() []string { return slices.Sorted(maps.Keys(keys)) }

// invalidDefinition describes a definition's error, if it has one. As RabbitMQ does, it checks the values of known keys first, in the order
// of their names, and reports the first fault.
func invalidDefinition(definition amqp.Table, operator bool) string {
	if len(definition) == 0 {
		return "no policy provided"
	}
	var scratch Settings
	federated := 0
	unknown := amqp.Table{}
	for _, name := range slices.Sorted(maps.Keys(definition)) {
		value := definition[name]
		if !Known(name, operator) {
			unknown[name] = value
			continue
		}
		k := keys[name]
		if reason := k.set(&scratch, value); reason != "" {
			return fmt.Sprintf("%s is not a valid %s", term(value), k.noun)
		}
		if slices.Contains(federationKeys[:], name) {
			if federated++; federated > 1 {
				return "cannot specify federation-upstream, federation-upstream-set and federation-upstream-pattern together"
			}
		}
	}
	if len(unknown) > 0 {
		return listTerm(unknown) + " are not recognised policy settings"
	}
	if IsAdditive(definition) && (federated != 1 || len(definition) != 2) {
		return "an additive policy has one federation key and no other settings; put those in another policy"
	}
	return ""
}

// fits reports whether the queue type supports every key of the definition, ignoring keys that only exchanges have.
func fits(definition amqp.Table, t Type) bool {
	for name := range definition {
		if k, ok := keys[name]; ok && k.types != 0 && !k.types.has(t) {
			return false
		}
	}
	return true
}
