package contract

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// defaultsCase is a situation under default settings. It has one of the two functions.
type defaultsCase struct {
	name   string
	inCell func(*cell)      // plays on a node and in a cluster
	alone  func(*testing.T) // starts its own brokers
}

var defaultsRules = []struct {
	name  string
	cases []defaultsCase
}{
	// A setting that restricts, protects or joins is enforced, or the broker does not start.
	{"enforce", slices.Concat(settingsCases, importCases)},
	// The broker drops, hides or skips no confirmed message unless somebody asked for that.
	{"keep", slices.Concat(queueCases, protocolCases)},
	// Nobody gets what they may not read, and what was revoked stays revoked.
	{"withhold", accessCases},
	// A command acts only on the broker and the objects that were named, and exit code 0 means that all of it was done.
	{"complete", slices.Concat(scopeCases, resultCases)},
}

func TestDefaults(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Run("alone", func(t *testing.T) {
		playDefaults(t, func(c defaultsCase) func(*testing.T) { return c.alone })
	})
	onEverySite(t, func(t *testing.T, start func() *site) {
		s := start()
		playDefaults(t, func(c defaultsCase) func(*testing.T) {
			if c.inCell == nil {
				return nil
			}
			return func(t *testing.T) { c.inCell(s.newCell(t)) }
		})
	})
}

// playDefaults runs the cases for which testOf returns a test.
func playDefaults(t *testing.T, testOf func(defaultsCase) func(*testing.T)) {
	for _, rule := range defaultsRules {
		for _, c := range rule.cases {
			if test := testOf(c); test != nil {
				t.Run(rule.name+"/"+c.name, func(t *testing.T) {
					t.Parallel()
					test(t)
				})
			}
		}
	}
}
