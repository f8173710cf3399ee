package amqp1

import (
	"slices"
	"testing"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// A decision that loses a race with another connection is refused only at the flush, when its run already says accepted.
func TestLateRefusalRejectsOnlyItsOwnPublish(t *testing.T) {
	full := outcome{wire.CodeRejected, queueFull("q")}
	for _, c := range []struct{ before, after []run }{
		{[]run{{seq: 5, id: 9, n: 1, outcome: released}}, []run{{seq: 5, id: 9, n: 1, outcome: overtaken}}},
		{[]run{{seq: 5, id: 9, n: 3, outcome: accepted}}, []run{{seq: 5, id: 9, n: 1, outcome: overtaken}, {seq: 6, id: 10, n: 2, outcome: accepted}}},
		{[]run{{seq: 5, id: 9, n: 1, outcome: full}}, []run{{seq: 5, id: 9, n: 1, outcome: full}}},
	} {
		var f confirms
		f.mu.waiting = slices.Clone(c.before)
		f.reject(5)
		if !slices.Equal(f.mu.waiting, c.after) {
			t.Errorf("%v became %v, want %v", c.before, f.mu.waiting, c.after)
		}
	}
}
