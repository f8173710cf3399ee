package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
)

func asItIs(l line, _ file) (string, error) { return l.value, nil }

func lowerCase(l line, _ file) (string, error) { return strings.ToLower(l.value), nil }

// unless uses the value of another key, if that is set.
func unless(preferred string, as func(line, file) (string, error)) func(line, file) (string, error) {
	return func(l line, f file) (string, error) {
		l.value = cmp.Or(f.last(preferred), l.value)
		return as(l, f)
	}
}

// oneOf translates words.
func oneOf(words map[string]string) func(line, file) (string, error) {
	return func(l line, _ file) (string, error) {
		if word, ok := words[strings.ToLower(l.value)]; ok {
			return word, nil
		}
		return "", errNotAllowed(l.value, strings.Join(slices.Sorted(maps.Keys(words)), ", "))
	}
}

var (
	level = oneOf(map[string]string{
		"debug": "debug", "info": "info", "notice": "info", "warning": "warn", "error": "error", "critical": "error", "alert": "error",
		"emergency": "error", "none": "error",
	})
	formatter = oneOf(map[string]string{"plaintext": "text", "json": "json"})
	none      = oneOf(map[string]string{"none": "none"})
)

// logLevel prefers the console's level. The comparisons that log.file.level allows, such as <=notice, are dropped.
func logLevel(l line, f file) (string, error) {
	l.value = strings.TrimLeft(cmp.Or(f.last("log.console.level"), f.last("log.file.level"), l.value), "!<=")
	return level(l, f)
}

// boolean reads true, false, on, off, yes, no, 1 and 0 in any letter case.
func boolean(text string) (on, ok bool) {
	switch text = strings.ToLower(text); text {
	case "on", "yes":
		return true, true
	case "off", "no":
		return false, true
	}
	on, err := strconv.ParseBool(text)
	return on, err == nil
}

// integer reads a number of any size, as Erlang does. One that does not fit becomes the nearest that does.
func integer(text string) (n int64, ok bool) {
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// atMost caps a number.
func atMost(most int64) func(line, file) (string, error) {
	return func(l line, _ file) (string, error) {
		if n, ok := integer(l.value); ok {
			return strconv.FormatInt(min(n, most), 10), nil
		}
		return l.value, nil
	}
}

// century caps times, in seconds. It leaves room to add them to a clock.
const century = 100 * 365 * 24 * 3600

// in gives a number without a unit this one: "s" or "ms".
func in(unit string) func(line, file) (string, error) {
	most := int64(century)
	if unit == "ms" {
		most *= 1000
	}
	return func(l line, _ file) (string, error) {
		if n, ok := integer(l.value); ok {
			return strconv.FormatInt(min(n, most), 10) + unit, nil
		}
		return l.value, nil
	}
}

// heartbeat reads seconds, of which AMQP can offer at most 65535.
func heartbeat(l line, f file) (string, error) {
	l.value, _ = atMost(math.MaxUint16)(l, f)
	return in("s")(l, f)
}

// consumerTimeout reads milliseconds, or one of the words that disable the timeout in advanced.config.
func consumerTimeout(l line, f file) (string, error) {
	if slices.Contains([]string{"infinity", "undefined", "false"}, strings.ToLower(l.value)) {
		return "0", nil
	}
	return in("ms")(l, f)
}

// orInfinity reads a limit.
func orInfinity(l line, f file) (string, error) {
	if strings.EqualFold(l.value, "infinity") {
		return "0", nil
	}
	return atMost(math.MaxInt32)(l, f)
}

// sessionExpiry reads seconds or infinity. To the flag 0 means no limit, so it becomes the shortest time.
func sessionExpiry(l line, f file) (string, error) {
	switch n, ok := integer(l.value); {
	case strings.EqualFold(l.value, "infinity") || n >= math.MaxUint32:
		return "-1s", nil
	case ok && n == 0:
		return "1s", nil
	}
	return in("s")(l, f)
}

// prefetch reads a number in which 0 means as many as MQTT allows.
func prefetch(l line, f file) (string, error) {
	if n, ok := integer(l.value); ok && n == 0 {
		return "65535", nil
	}
	return atMost(math.MaxUint16)(l, f)
}

var sizeSyntax = regexp.MustCompile(`(?i)^\+?(\d+) *(?:([kmgtp])(i?))?b?$`)

// bytesOf reads a size as RabbitMQ 4 does: k, M and G are decimal like kB, MB and GB, and Ki, Mi and Gi are binary.
func bytesOf(text string) (int64, error) {
	parts := sizeSyntax.FindStringSubmatch(strings.ToLower(text))
	if parts == nil {
		return 0, errNotAllowed(text, "a size such as 512MiB or 2GB")
	}
	n, err := units.ParseSize(parts[1] + parts[2] + parts[3] + "b")
	if err != nil { // the syntax is valid, so the size has overflowed
		return largestSize, nil
	}
	return min(n, largestSize), nil
}

// largestSize is beyond any machine, and leaves room for arithmetic.
const largestSize = 1 << 52

func inBytes(n int64) string { return strconv.FormatInt(n, 10) + "B" }

func byteSize(l line, _ file) (string, error) {
	n, err := bytesOf(l.value)
	return inBytes(n), err
}

// totalMemory returns the memory that relative limits refer to.
func (f file) totalMemory() (bytes int64, overridden bool) {
	if n, err := bytesOf(f.last("total_memory_available_override_value")); err == nil && n > 0 {
		return n, true
	}
	return int64(min(f.memory(), largestSize)), false
}

// memoryLimit prefers the absolute watermark to the relative one, as RabbitMQ 4.2 does.
func memoryLimit(_ line, f file) (string, error) {
	if absolute := f.last("vm_memory_high_watermark.absolute"); absolute != "" {
		if share, err := strconv.ParseFloat(absolute, 64); err == nil && share > 0 && share < 1 {
			return absolute, nil
		}
		return byteSize(line{value: absolute}, f)
	}
	relative := cmp.Or(f.last("vm_memory_high_watermark.relative"), "0.6")
	share, err := strconv.ParseFloat(relative, 64)
	if err == nil && share == 0 { // to the flag, 0 would mean no limit
		return "", errors.New("a watermark of 0, which blocks all publishers in RabbitMQ, is not supported; use a fraction such as 0.6")
	}
	if err != nil || !(share > 0) {
		return "", errNotAllowed(relative, "a fraction such as 0.6")
	}
	if share > 1 {
		share, err = 1, warning(fmt.Sprintf("sets the limit to all memory, because %s is read as a fraction; write 0.6 for 60%%", relative))
	}
	if total, overridden := f.totalMemory(); overridden {
		return inBytes(int64(share * float64(total))), err
	}
	return strconv.FormatFloat(share, 'f', -1, 64), err
}

// manyMemories is the multiple of the memory from which on a disk limit was more likely meant as a percentage.
const manyMemories = 10

// diskLimit prefers the absolute limit to the multiple of the memory, as RabbitMQ 4.2 does.
func diskLimit(l line, f file) (string, error) {
	if absolute := f.last("disk_free_limit.absolute"); absolute != "" {
		return byteSize(line{value: absolute}, f)
	}
	times, err := strconv.ParseFloat(l.value, 64)
	if err != nil || !(times >= 0) {
		return "", errNotAllowed(l.value, "a multiple of the memory, such as 1.5")
	}
	if times >= manyMemories {
		err = warning(fmt.Sprintf("is read as %s times the memory, not as a share of the disk; publishers are blocked unless that much is free", l.value))
	}
	total, _ := f.totalMemory()
	return inBytes(int64(min(times*float64(total>>20), largestSize>>20)) << 20), err
}
