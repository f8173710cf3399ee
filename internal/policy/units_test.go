package policy

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/units"
)

func TestTypedValuesAreStoredInAFormThatTheirKeyAccepts(t *testing.T) {
	for _, row := range []struct {
		key           string
		typed, stored any
	}{
		{"local-bytes", "10GB", int64(10e9)},
		{"stream-max-segment-size-bytes", "1MiB", int64(1 << 20)},
		{"message-ttl", int64(1500), int64(1500)},
		{"cache-ttl", "1500", "1500"},
		{"max-age", "30d", "30D"},
		{"max-age", "1h30m", "90m"},
		{"max-age", "1.5 min", "90s"},
		{"max-age", "1M", "1M"},
		{"max-age", "24h", "24h"},
		{"history-time", "7d", "7d"},
		{"history-time", "1 week", int64(7 * 24 * 3600e3)},
		{"deduplicate-ids", "2w", "14d"},
		{"producer-ttl", "1d12h", "36h0m0s"},
		{"retry-delays", "60s, 1m", "60s, 1m"},
		{"retry-delays", "0.5 sec,1 day", "500ms,1d"},
		{"dead-letter-exchange", "30s", "30s"},
	} {
		got, err := units.Setting(row.key, row.typed)
		if reason := keys[row.key].set(new(Settings), got); err != nil || got != row.stored || reason != "" {
			t.Errorf("%s=%v: %#v, %v, %s; want %#v", row.key, row.typed, got, err, reason, row.stored)
		}
	}
	for _, pair := range []string{"max-age=30", "max-age=1500ms", "max-age=1M15d", "message-ttl=500us", "expires=-1s", "retry-delays=1s,5", "local-bytes=1.5"} {
		key, typed, _ := strings.Cut(pair, "=")
		if got, err := units.Setting(key, typed); err == nil {
			t.Errorf("%s became %v", pair, got)
		}
	}
}

// Nodes of earlier releases must be able to read whatever a broker accepts.
func TestBrokerAcceptsOnlyStoredForms(t *testing.T) {
	for _, pair := range []string{"max-age=30d", "message-ttl=30s", "local-bytes=1GB", "retry-delays=1w", "retry-delays=1d1h", "producer-ttl=1.5d", "producer-ttl=1H"} {
		if key, typed, _ := strings.Cut(pair, "="); keys[key].set(new(Settings), typed) == "" {
			t.Errorf("%s is accepted", pair)
		}
	}
}

func TestEveryKeyForASizeOrATimeHasAUnit(t *testing.T) {
	for _, key := range append(Keys(), Arguments()...) {
		for _, suffix := range strings.Fields("-bytes -ttl -timeout -time -age -delays expires -retry-min -retry-max") {
			if _, err := units.Setting(key, "neither"); strings.HasSuffix(key, suffix) && err == nil {
				t.Errorf("%s has no row in package units", key)
			}
		}
	}
}
