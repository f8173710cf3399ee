package units

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// storedForms has the unit of each key of policies and bridges that takes a size or a time. An argument has the key's name after "x-".
var storedForms = map[string]storedForm{
	"local-bytes":                   inBytes,
	"max-in-memory-bytes":           inBytes,
	"max-length-bytes":              inBytes,
	"mqtt-max-packet-size":          inBytes,
	"stream-filter-size-bytes":      inBytes,
	"stream-max-segment-size-bytes": inBytes,

	"cache-ttl":                     inMilliseconds,
	"consumer-disconnected-timeout": inMilliseconds,
	"consumer-timeout":              inMilliseconds,
	"delayed-retry-max":             inMilliseconds,
	"delayed-retry-min":             inMilliseconds,
	"expires":                       inMilliseconds,
	"message-ttl":                   inMilliseconds,
	"reconnect-delay":               inSeconds,

	"max-age":         asAge,
	"history-time":    asHistoryTime,
	"backfill-from":   asPosition,
	"replay-from":     asPosition,
	"stream-offset":   asPosition,
	"deduplicate-ids": asDelay,
	"producer-ttl":    asDelay,
	"retry-delays":    asDelays,
}

// IsText reports whether brokers read a key or an argument as text, even if it looks like a number.
func IsText(key string) bool {
	switch strings.TrimPrefix(key, "x-") {
	case "dead-letter-exchange", "dead-letter-routing-key", "alternate-exchange", "last-value-key", "stream-filter", "stream-filter-value":
		return true
	}
	return false
}

// storedForm converts a typed value to the form that brokers store. It returns a value that has this form unchanged, because a queue
// that is declared again must have exactly the same arguments.
type storedForm func(value any) (any, error)

// Setting converts the value that a user has typed for a key of a policy or a bridge, such as message-ttl=30s, to the form that RabbitMQ
// and every release of Millrace read. The value of a key without a unit is returned unchanged.
func Setting(key string, value any) (any, error) {
	convert := storedForms[strings.TrimPrefix(key, "x-")]
	if convert == nil {
		return value, nil
	}
	stored, err := convert(value)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return stored, nil
}

// Argument is [Setting] for an argument of a queue, an exchange or a consumer. A name without "x-" belongs to the application.
func Argument(name string, value any) (any, error) {
	if !strings.HasPrefix(name, "x-") {
		return value, nil
	}
	return Setting(name, value)
}

// withUnit returns the text of a value that is not a bare number.
func withUnit(value any) (text string, ok bool) {
	text, ok = value.(string)
	_, err := strconv.ParseInt(text, 10, 64)
	return text, ok && err != nil
}

func inBytes(value any) (any, error) {
	if text, ok := withUnit(value); ok {
		return ParseSize(text)
	}
	return value, nil
}

func inMilliseconds(value any) (any, error) { return inUnit(value, time.Millisecond, "milliseconds") }
func inSeconds(value any) (any, error)      { return inUnit(value, time.Second, "seconds") }

func inUnit(value any, unit time.Duration, name string) (any, error) {
	text, ok := withUnit(value)
	if !ok {
		return value, nil
	}
	d, err := wholeDuration(text, unit, name)
	return int64(d / unit), err
}

// wholeDuration reads a duration, and refuses one that would have to be rounded.
func wholeDuration(text string, unit time.Duration, name string) (time.Duration, error) {
	d, err := ParseDuration(text)
	switch {
	case err != nil:
		return 0, err
	case d < 0:
		return 0, fmt.Errorf("%q is negative", text)
	case d%unit != 0:
		return 0, fmt.Errorf("%q is not a whole number of %s", text, name)
	}
	return d, nil
}

func asAge(value any) (any, error) {
	text := fmt.Sprint(value)
	if _, ok := StoredAge(text); ok {
		return text, nil
	}
	d, err := wholeDuration(text, time.Second, "seconds")
	for _, name := range [...]string{"D", "h", "m"} {
		if unit := ageUnits[name]; d%unit == 0 {
			return fmt.Sprintf("%d%s", d/unit, name), err
		}
	}
	return fmt.Sprintf("%ds", d/time.Second), err
}

// asHistoryTime keeps an age, and converts any other duration to milliseconds.
func asHistoryTime(value any) (any, error) {
	if _, ok := StoredHistoryTime(fmt.Sprint(value)); ok {
		return value, nil
	}
	return inMilliseconds(value)
}

// asPosition converts an age, and keeps offsets and words such as "first".
func asPosition(value any) (any, error) {
	if text, ok := withUnit(value); ok && quantity.MatchString(text) {
		return asAge(text)
	}
	return value, nil
}

func asDelay(value any) (any, error) { return delayText(fmt.Sprint(value)) }

func asDelays(value any) (_ any, err error) {
	steps := strings.Split(fmt.Sprint(value), ",")
	for i := range steps {
		if steps[i], err = delayText(steps[i]); err != nil {
			return nil, err
		}
	}
	return strings.Join(steps, ","), nil
}

func delayText(text string) (string, error) {
	if _, ok := StoredDelay(strings.TrimSpace(text)); ok {
		return text, nil
	}
	d, err := wholeDuration(text, time.Millisecond, "milliseconds")
	if d > day && d%day != 0 {
		return d.String(), err // a stored delay cannot mix days with other units
	}
	return Duration(d), err
}

var (
	ageSyntax   = regexp.MustCompile(`^(\d+)([YMDhms])$`)
	ageUnits    = map[string]time.Duration{"Y": 365 * day, "M": 30 * day, "D": day, "h": time.Hour, "m": time.Minute, "s": time.Second}
	delaySyntax = regexp.MustCompile(`^(\d+d|\+?([\d.]+([nuµμm]?s|m|h))+)$`)
)

// StoredAge reads RabbitMQ's form of max-age: a whole number and Y, M, D, h, m or s. Years and months have 365 and 30 days. The result is
// capped at the most whole milliseconds that a Duration holds.
func StoredAge(text string) (time.Duration, bool) {
	part := ageSyntax.FindStringSubmatch(text)
	if part == nil {
		return 0, false
	}
	n, _ := strconv.ParseInt(part[1], 10, 64) // the largest int64 if it overflows
	if unit := ageUnits[part[2]]; n <= int64(math.MaxInt64/unit) {
		return time.Duration(n) * unit, true
	}
	return time.Duration(math.MaxInt64).Truncate(time.Millisecond), true
}

// StoredHistoryTime is [StoredAge] with d as a second spelling of days.
func StoredHistoryTime(text string) (time.Duration, bool) {
	return StoredAge(strings.Replace(text, "d", "D", 1))
}

// StoredDelay reads the durations that every release accepts in retry-delays: those that Go writes, and whole days.
func StoredDelay(text string) (time.Duration, bool) {
	if !delaySyntax.MatchString(text) {
		return 0, false
	}
	d, err := ParseDuration(text)
	return d, err == nil
}
