package timeflag

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
)

// Forms lists the forms that Parse reads, for errors and help.
const Forms = "a time of today (15:04), an age (10m, 2d), a date (2026-01-02), a date with a time (2026-01-02 15:04), " +
	"any of them with a zone (15:04Z, 15:04+01:00)"

// Moment is what was meant. A date is a whole day, anything else a moment: First and Last are equal then.
type Moment struct {
	First, Last time.Time
	// OfToday says that a time without a date was typed. Near midnight that may be another day than was thought of.
	OfToday bool
}

// Parse reads what was typed. What names no zone is in that of now.
func Parse(text string, now time.Time) (Moment, error) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, "now") {
		return at(now), nil
	}
	if seconds, ok := strings.CutPrefix(text, "@"); ok { // as date(1) reads it
		if n, err := strconv.ParseFloat(seconds, 64); err == nil && n >= 0 && n < 1<<33 {
			return at(time.UnixMilli(int64(n * 1000)).In(now.Location())), nil
		}
	}
	if age, err := Duration(text); err == nil {
		return at(now.Add(-age)), nil
	} else if errors.Is(err, units.ErrMonths) {
		return Moment{}, err
	}
	found := written.FindStringSubmatch(strings.ToLower(text))
	if found == nil || found[partDate] == "" && found[partHour] == "" {
		return Moment{}, fmt.Errorf("%q is not a time; use %s", text, Forms)
	}
	m, err := parse(found, now)
	if err != nil {
		return Moment{}, fmt.Errorf("%q is not a time: %w", text, err)
	}
	return m, nil
}

func at(t time.Time) Moment { return Moment{First: t, Last: t} }

// written is a date, a time or both, and a zone.
var written = regexp.MustCompile(`^(?:(today|yesterday|(\d{4})[-/](\d{1,2})[-/](\d{1,2}))(?:[t ] *|$))?` +
	`(?:(\d{1,2}):(\d{2})(?::(\d{2})(?:[.,](\d{1,9})\d*)?)?(?: ?([ap])m)?)? ?(z|utc|gmt|[-+]\d{2}(?::?\d{2})?)?$`)

// What the parts of written are.
const (
	partDate = 1 + iota
	partYear
	partMonth
	partDay
	partHour
	partMinute
	partSecond
	partFraction
	partHalf // of the day: a or p
	partZone
)

func parse(found []string, now time.Time) (Moment, error) {
	number := func(part int) int {
		n, _ := strconv.Atoi(found[part]) // digits, or nothing
		return n
	}
	zone := zoneOf(found[partZone], now.Location())
	year, month, day := now.In(zone).Date()
	switch found[partDate] {
	case "", "today":
	case "yesterday":
		day--
	default:
		year, month, day = number(partYear), time.Month(number(partMonth)), number(partDay)
		if noon := time.Date(year, month, day, 12, 0, 0, 0, time.UTC); noon.Month() != month || noon.Day() != day {
			return Moment{}, fmt.Errorf("invalid date")
		}
	}
	if found[partHour] == "" {
		next := time.Date(year, month, day+1, 0, 0, 0, 0, zone)
		return Moment{First: time.Date(year, month, day, 0, 0, 0, 0, zone), Last: next.Add(-1)}, nil
	}
	hour, minute, second := number(partHour), number(partMinute), number(partSecond)
	if found[partHalf] != "" {
		if hour < 1 || hour > 12 {
			return Moment{}, fmt.Errorf("invalid hour")
		}
		if hour %= 12; found[partHalf] == "p" {
			hour += 12
		}
	}
	if hour > 24 || minute > 59 || second > 59 || hour == 24 && minute+second > 0 {
		return Moment{}, fmt.Errorf("invalid time of day")
	}
	fraction, _ := strconv.Atoi((found[partFraction] + "000000000")[:9])
	m := at(time.Date(year, month, day, hour, minute, second, fraction, zone))
	m.OfToday = found[partDate] == ""
	return m, nil
}

// zoneOf is the zone that was written, or another one if none was.
func zoneOf(text string, other *time.Location) *time.Location {
	switch text {
	case "":
		return other
	case "z", "utc", "gmt":
		return time.UTC
	}
	digits := (strings.ReplaceAll(text[1:], ":", "") + "00")[:4]
	n, _ := strconv.Atoi(digits)
	seconds := (n/100*60 + n%100) * 60
	if text[0] == '-' {
		seconds = -seconds
	}
	return time.FixedZone("", seconds)
}

// ago matches the end of a time such as "10 minutes ago".
var ago = regexp.MustCompile(`(?i) *ago$`)

// Duration reads how long ago something was: 90s, 1h30m, 2d, 1 week, 10 minutes ago. It ignores a minus sign.
func Duration(text string) (time.Duration, error) {
	d, err := units.ParseDuration(ago.ReplaceAllString(strings.TrimSpace(text), ""))
	return d.Abs(), err
}
