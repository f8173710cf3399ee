package units

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "ms": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": 7 * day, "week": 7 * day, "weeks": 7 * day,
}

// quantity matches a number and its unit at the start of a text.
var quantity = regexp.MustCompile(`^(\d{1,20}(?:\.\d{1,20})?) *([a-zµ]*) *`)

// scale multiplies the number of a quantity without the error of floats, and rounds down. ok is false if factor is 0 or n overflows.
func scale(number string, factor int64) (n int64, ok bool) {
	r, _ := new(big.Rat).SetString(number)
	r.Mul(r, big.NewRat(factor, 1))
	whole := new(big.Int).Quo(r.Num(), r.Denom())
	return whole.Int64(), factor != 0 && whole.IsInt64()
}

// ParseDuration reads what [time.ParseDuration] does, and also days, weeks, words and spaces in any case: 90s, 1h30m, 7d, 2 weeks.
// It refuses an ambiguous M with [ErrMonths].
func ParseDuration(text string) (time.Duration, error) {
	if capitalM.MatchString(text) {
		return 0, fmt.Errorf("%q is ambiguous: %w", text, ErrMonths)
	}
	rest := strings.ToLower(strings.TrimSpace(text))
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(rest, "-")
	var sum time.Duration
	for part := quantity.FindStringSubmatch(rest); part != nil; part = quantity.FindStringSubmatch(rest) {
		n, ok := scale(part[1], int64(durationUnits[part[2]]))
		if sum += time.Duration(n); !ok || sum < 0 {
			break
		}
		if rest = rest[len(part[0]):]; rest == "" {
			if negative {
				sum = -sum
			}
			return sum, nil
		}
	}
	return 0, fmt.Errorf("%q is not a duration such as 90s, 10m, 6h or 2d", text)
}

// Duration writes a setting exactly, without its zero parts: 250ms, 1h30m, 7d.
func Duration(d time.Duration) string {
	text := ""
	if d < 0 {
		text, d = "-", d.Abs()
	}
	for _, name := range [...]string{"d", "h", "m"} {
		if unit := durationUnits[name]; d >= unit {
			text += fmt.Sprintf("%d%s", d/unit, name)
			if d %= unit; d == 0 {
				return text
			}
		}
	}
	return text + d.String()
}

// Words writes a duration with its unit spelled out, if it is a whole number of one: 3 minutes, 90 seconds.
func Words(d time.Duration) string {
	for _, name := range [...]string{"day", "hour", "minute", "second"} {
		if unit := durationUnits[name]; d != 0 && d%unit == 0 {
			return Count(int64(d/unit), name)
		}
	}
	return Duration(d)
}

// RoundDuration writes a measured duration in at most two units.
func RoundDuration(d time.Duration) string {
	step := time.Hour
	switch length := d.Abs(); {
	case length < time.Second:
		step = time.Millisecond
	case length < 10*time.Second:
		step = 100 * time.Millisecond
	case length < time.Hour:
		step = time.Second
	case length < day:
		step = time.Minute
	}
	return Duration(d.Round(step))
}

// capitalM matches a number with the unit M, unless hours precede it or seconds follow it, as in 1H30M and 1M30S.
var capitalM = regexp.MustCompile(`^[^Hh]*\d *M *(?i:[\d.]+ *[dw][a-z]*)? *$`)

// ErrMonths matches the error for a duration with the unit M. Many people mean minutes by it, but it means months in systemd, in ISO 8601
// and in the arguments of streams.
var ErrMonths = errors.New("the unit M could mean minutes or months; write m for minutes, or 30d for a month")
