package policy

import (
	"maps"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Deduplication holds the settings by which a queue or an exchange recognizes duplicates.
type Deduplication struct {
	// ByHeader, Header, CacheSize and CacheTTL are the settings of RabbitMQ's community plug-in and of LavinMQ.
	ByHeader  Optional[bool]
	Header    Optional[string]
	CacheSize Optional[int64]
	CacheTTL  Optional[time.Duration]

	// IDs is how long a queue remembers message ids, and ProducerTTL how long it remembers a silent producer.
	IDs, ProducerTTL Optional[time.Duration]
}

const (
	// DefaultKeyHeader holds a message's key unless the settings name another header.
	DefaultKeyHeader = "x-deduplication-header"
	// defaultCacheSize is LavinMQ's. Here it applies only to exchanges that have no other limit.
	defaultCacheSize = 128
)

// KeyHeader returns the name of the header that holds a message's key, or "" if messages are not deduplicated by a header.
func (d *Deduplication) KeyHeader() string {
	switch {
	case !d.ByHeader.Value:
		return ""
	case d.Header.OK:
		return d.Header.Value
	}
	return DefaultKeyHeader
}

// deduplicationSetting is an argument and, without its "x-", a policy key.
type deduplicationSetting struct {
	name      string
	exchanges bool // exchanges can have it too
	plugIn    bool // RabbitMQ's plug-in uses the argument's name as a policy key
	set       setter
}

// Descriptions of valid values, for error messages.
const (
	wantsBool     = "true or false"
	wantsCount    = "an integer of 0 or more"
	wantsDuration = "a duration from 1ms to 3650d, such as '90s' or '1h'"
)

var deduplicationSettings = []deduplicationSetting{
	{"x-message-deduplication", true, true, wants(wantsBool, boolean(func(s *Settings, v bool) { s.Deduplication.ByHeader = some(v) }))},
	{"x-deduplication-header", true, false, wants("the name of a header", text(setKeyHeader))},
	{"x-cache-size", true, true, wants(wantsCount, orDigits(integer(0, func(s *Settings, n int64) { s.Deduplication.CacheSize = some(n) })))},
	{"x-cache-ttl", true, true, wants("milliseconds, as "+wantsCount, orDigits(integer(0, setCacheTTL)))},
	{"x-cache-persistence", true, true, wants("'disk' or 'memory'", oneOf(constant("invalid"), "disk", "memory"))},
	{"x-deduplicate-ids", false, false, wants(wantsDuration, window(func(s *Settings) *Optional[time.Duration] { return &s.Deduplication.IDs }))},
	{"x-producer-ttl", false, false, wants(wantsDuration, window(func(s *Settings) *Optional[time.Duration] { return &s.Deduplication.ProducerTTL }))},
}

// deduplicationArguments returns the settings as arguments of queues.
func deduplicationArguments() (all []argument) {
	for _, d := range deduplicationSettings {
		noun := d.name[len("x-"):] + " value; " + d.set(&Settings{}, nil)
		all = append(all, argument{d.name, everywhere, d.set, userKey(noun)})
	}
	return all
}

// wants replaces a setter's reason with a description of the valid values.
func wants(what string, set setter) setter {
	return func(s *Settings, value any) string {
		if set(s, value) != "" {
			return "expected " + what
		}
		return ""
	}
}

// orDigits also accepts the text of an integer, as the plug-in does.
func orDigits(set setter) setter {
	return func(s *Settings, value any) string {
		if digits, ok := value.(string); ok {
			if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
				value = n
			}
		}
		return set(s, value)
	}
}

// window reads a duration with a unit.
func window(field func(*Settings) *Optional[time.Duration]) setter {
	return text(func(s *Settings, value string) string {
		d, ok := parseDelay(value)
		if !ok {
			return "invalid"
		}
		*field(s) = some(d)
		return ""
	})
}

func setKeyHeader(s *Settings, name string) string {
	if name == "" || len(name) > maxShortstr {
		return "invalid"
	}
	s.Deduplication.Header = some(name)
	return ""
}

func setCacheTTL(s *Settings, ms int64) {
	s.Deduplication.CacheTTL = some(milliseconds(min(ms, maxExpiry)))
}

// mergeDeduplication merges arguments with what a policy grants. For the plug-in's settings the policy wins, as it does there.
func mergeDeduplication(arguments, granted Deduplication) Deduplication {
	return Deduplication{
		ByHeader: either(granted.ByHeader, arguments.ByHeader), Header: either(granted.Header, arguments.Header),
		CacheSize: either(granted.CacheSize, arguments.CacheSize), CacheTTL: either(granted.CacheTTL, arguments.CacheTTL),
		IDs: either(arguments.IDs, granted.IDs), ProducerTTL: either(arguments.ProducerTTL, granted.ProducerTTL),
	}
}

// withoutDeduplication returns a queue's arguments without those for duplicates. Older versions stored any value for them.
func withoutDeduplication(args amqp.Table) amqp.Table {
	args = maps.Clone(args)
	for _, d := range deduplicationSettings {
		delete(args, d.name)
	}
	return args
}

// CheckExchange refuses arguments for duplicates that a new exchange cannot have. Errors are *refusal.Error.
func CheckExchange(vhost string, x *router.Exchange) error {
	for _, d := range deduplicationSettings {
		value, ok := x.Arguments[d.name]
		if !ok {
			continue
		}
		reason := "it is an argument of queues; exchanges have x-message-deduplication"
		if d.exchanges {
			reason = d.set(&Settings{}, value)
		}
		if reason != "" {
			return refusal.InvalidArgument.Errorf("invalid arg '%s' for exchange '%s' in vhost '%s': %s", d.name, x.Name, vhost, reason)
		}
	}
	return nil
}

// ExchangeDeduplication returns how an exchange recognizes duplicates, given the policies that apply to it.
func ExchangeDeduplication(x *router.Exchange, applied *Applied) router.Deduplication {
	var arguments, granted Settings
	for _, d := range deduplicationSettings {
		if value, ok := x.Arguments[d.name]; ok {
			d.set(&arguments, value)
		}
	}
	granted.grantDeduplication(applied.Definition)
	d := mergeDeduplication(arguments.Deduplication, granted.Deduplication)
	d.ByHeader.Value = d.ByHeader.Value || x.RoutesAs() == router.MessageDeduplication
	if !d.ByHeader.Value {
		return router.Deduplication{}
	}
	if d.CacheSize.Value == 0 && d.CacheTTL.Value == 0 {
		d.CacheSize.Value = defaultCacheSize
	}
	return router.Deduplication{Header: d.KeyHeader(), Size: d.CacheSize.Value, TTL: d.CacheTTL.Value.Milliseconds()}
}

// grantDeduplication reads a policy's keys in a fixed order, so that the same spelling always wins.
func (s *Settings) grantDeduplication(definition amqp.Table) {
	for _, d := range deduplicationSettings {
		for _, name := range [...]string{d.name, d.name[len("x-"):]} {
			if value, ok := definition[name]; ok {
				d.set(s, value)
			}
		}
	}
}
