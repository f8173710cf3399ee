package selector_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/router/selector"
)

func TestProbableMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		`tenant-id IS NULL`:               `double quotes: "tenant-id"`,
		`x-exception-message = 'timeout'`: `"x-exception-message"`,
		`body.order-id = 7`:               `body."order-id"`,
		`region = eu-west-1`:              `single quotes: 'eu-west-1'`,
		`day > 2026-01-02`:                `'2026-01-02'`,
		`tenant = "north"`:                `'north'`,
		`tenant <> north`:                 `'north'`,
		`body LIKE '%x%'`:                 "JSON body",
		`header.tenant IS NULL`:           "prefixes",
		`zip = 01234`:                     "octal",
		`error NOT LIKE 'time*'`:          "wildcards",
		` `:                               "every message",

		``: "", `a-`: "", `"tenant-id" IS NULL`: "", `a - b > -1`: "", `a = 'x-y' AND b = TRUE AND c = 0`: "", `a = body.a AND b > c AND d = 1e-3`: "",
	} {
		if got := strings.Join(selector.Doubts(text), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzDoubts(f *testing.F) {
	f.Add(`body.a-b[0] = "c" OR 1-2-03 > x`)
	f.Fuzz(func(_ *testing.T, text string) {
		selector.Doubts(text)
		selector.Names(text)
	})
}
