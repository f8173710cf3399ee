package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
)

// plausible bounds the values that an operator is likely to mean for a setting. A value outside is valid, but most likely has the wrong unit or none.
// The bounds are wide, because a warning that is often wrong gets ignored.
type plausible struct {
	least, most   string // written like the setting; empty is no bound. Zero and negative values have meanings of their own
	zeroIsDefault bool   // 0 neither disables the setting nor lifts the limit
}

// plausibleValues has a row for every duration, size and count.
var plausibleValues = map[string]plausible{
	"segment-size":     {zeroIsDefault: true},
	"sync-gather":      {most: "500ms"},
	"retain-bytes":     {least: "16KiB"},
	"undo-time":        {least: "1s"},
	"retain-time":      {least: "1s"},
	"max-history-time": {least: "1s"},
	"checkpoint-every": {least: "10ms", zeroIsDefault: true},
	"max-message-size": {least: "1KiB", zeroIsDefault: true},
	"backup-keep":      {least: "15m"},
	"memory-limit":     {least: "16MiB"},
	"disk-free-limit":  {least: "100KB"},
	"heavy-rate":       {least: "16KiB"},

	"heartbeat":           {most: "2h"},
	"consumer-timeout":    {least: "10s"},
	"stall-timeout":       {least: "1s"},
	"login-wait":          {most: "10m"},
	"auth-http-timeout":   {least: "100ms", most: "10m", zeroIsDefault: true},
	"auth-ldap-timeout":   {least: "100ms", most: "10m", zeroIsDefault: true},
	"auth-http-cache-ttl": {zeroIsDefault: true},
	"tls-cert-san-index":  {},
	"tls-depth":           {},

	"max-connections":             {},
	"http-max-connections":        {},
	"https-max-connections":       {},
	"mqtt-max-connections":        {},
	"mqtt-ws-max-connections":     {},
	"max-channels":                {},
	"max-channels-per-connection": {},
	"max-consumers-per-channel":   {},
	"max-queues":                  {},
	"max-exchanges":               {least: "7"}, // the built-in ones count

	"transaction-check-after":  {least: "100ms"},
	"transaction-checks":       {},
	"transaction-outcome-time": {least: "1s"},
	"max-transactions":         {},
	"max-transaction-messages": {},
	"max-transaction-size":     {least: "1KiB"},

	"cluster-election-timeout": {most: "1m", zeroIsDefault: true},
	"cluster-handover-wait":    {most: "1h"},
	"cluster-groups":           {zeroIsDefault: true},
	"cluster-rebalance-after":  {least: "1s"},

	"mqtt-session-expiry":    {least: "1s"},
	"mqtt-prefetch":          {zeroIsDefault: true},
	"mqtt-receive-maximum":   {zeroIsDefault: true},
	"mqtt-topic-aliases":     {},
	"mqtt-max-retained":      {},
	"mqtt-max-subscriptions": {zeroIsDefault: true},
	"mqtt-max-keep-alive":    {},
	"mqtt-login-timeout":     {least: "500ms", most: "10m", zeroIsDefault: true},
	"mqtt-sys-interval":      {least: "100ms", most: "1h"},
	"mqtt-will-grace":        {most: "1h"},

	"amqp1-max-sessions":        {},
	"amqp1-max-links":           {},
	"amqp1-link-credit":         {},
	"amqp1-incoming-window":     {},
	"stream-max-frame-size":     {},
	"amqp1-max-frame-size":      {},
	"amqp1-transaction-timeout": {least: "1s"},
}

// leastMemoryShare is the lower bound of a memory limit that is a fraction.
const leastMemoryShare = 0.01

// doubts returns a warning for each setting that is valid but surely not meant. It says how the value was read. A size that lacks its
// unit is an error instead, because the broker would give up its history or block all publishers. RabbitMQ's keys count bytes, so there
// it is only a warning.
func (c configuration) doubts() (notes []string, err error) {
	c.flags.VisitAll(func(f *pflag.Flag) {
		place := c.places[f.Name]
		if !f.Changed || place.Flag == temporaryFlag {
			return
		}
		subject := fmt.Sprintf("%v: %s", place, cmp.Or(place.Key, f.Name))
		if place.Flag != "" {
			subject = place.String()
		}
		bounds := plausibleValues[f.Name]
		if n, lacks := bounds.lacksUnit(f); lacks && !place.IsRabbitMQKey() {
			err = errors.Join(err, fmt.Errorf("%s %d needs a unit, such as %[2]dMiB or %[2]dGiB; write %[2]dB if you mean bytes", subject, n))
		} else if how := command.Misreading(f); how != "" {
			notes = append(notes, fmt.Sprintf("%s %s %s", subject, command.Typed(f), how))
		} else if how := bounds.doubt(f); how != "" {
			notes = append(notes, subject+" "+how)
		}
	})
	return append(notes, overruled(c.flags)...), err
}

// lacksUnit reports whether a size was written as a bare number that is too small to mean bytes.
func (p plausible) lacksUnit(f *pflag.Flag) (n int64, lacks bool) {
	n, err := strconv.ParseInt(strings.TrimSpace(command.Typed(f)), 10, 64)
	if err != nil || !command.IsSize(f) || n == 1 && f.Value.Type() == "limit" { // that 1 is a fraction
		return 0, false
	}
	least, _, _ := measure(f, p.least)
	return n, 0 < n && n < least
}

// overruled returns a warning for each setting that asks for more history than --max-history-time allows.
func overruled(flags *pflag.FlagSet) (notes []string) {
	duration := func(name string) time.Duration {
		d, _ := units.ParseDuration(flags.Lookup(name).Value.String()) // it has been parsed before
		return d
	}
	bound := duration("max-history-time")
	if bound == 0 {
		return nil
	}
	for _, name := range []string{"retain-time", "undo-time", "transaction-outcome-time"} {
		if d := duration(name); d > bound && (name != "transaction-outcome-time" || flags.Changed(name)) {
			notes = append(notes, fmt.Sprintf("--max-history-time %s overrules --%s %s", units.RoundDuration(bound), name, units.RoundDuration(d)))
		}
	}
	if keep := duration("backup-keep"); keep > bound && flags.Lookup("backup-to").Value.String() != "" {
		notes = append(notes, fmt.Sprintf("--max-history-time does not apply to the continuous backup, which keeps messages for --backup-keep %s", units.RoundDuration(keep)))
	}
	return notes
}

// doubt says how a flag's value was read, unless that is plausible.
func (p plausible) doubt(f *pflag.Flag) string {
	value := f.Value.String()
	if share, err := strconv.ParseFloat(value, 64); err == nil && f.Value.Type() == "limit" {
		if share > 0 && share < leastMemoryShare {
			return fmt.Sprintf("is read as %.2g%% of the memory, which is unusually little; write 0.6 for 60%%", 100*share)
		}
		return ""
	}
	n, words, advice := measure(f, value)
	least, _, _ := measure(f, p.least)
	most, _, _ := measure(f, p.most)
	switch {
	case n == 0 && p.zeroIsDefault:
		return "is read as the default, " + f.DefValue + ", because 0 does not disable it"
	case n > 0 && n < least:
		return fmt.Sprintf("is read as %s, which is unusually little; %s", words, advice)
	case n > most && most > 0:
		return fmt.Sprintf("is read as %s, which is unusually much; %s", words, advice)
	}
	return ""
}

// measure reads a value of a flag as a number, which is 0 for any other text. It also spells the value out, and says how to write another.
func measure(f *pflag.Flag, text string) (n int64, words, advice string) {
	advice = "the default is " + f.DefValue
	switch f.Value.Type() {
	case "duration", "period":
		d, _ := units.ParseDuration(text)
		n, words = int64(d), units.Words(d)
	case "size", "limit":
		n, _ = units.ParseSize(text)
		if words = text; n < 1<<20 {
			words, advice = units.Count(n, "byte"), "use a larger unit such as MiB; "+advice
		}
	default:
		n, _ = strconv.ParseInt(text, 10, 64)
		words = text
	}
	return n, words, advice
}
