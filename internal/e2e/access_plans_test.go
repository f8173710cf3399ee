package e2e_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestPlanOfARevocationCountsTheClientsThatItEnds(t *testing.T) {
	t.Parallel()
	b := brokertest.StartSite(t, nil).Millrace
	b.Operate(t, "queue", "declare", "jobs")
	consumer := b.Connect(t).NewConsumer("jobs", brokertest.ConsumerSpec{})
	for line, want := range map[string]string{
		"permission set guest .* .* ^other$": `1 consumer of user "guest" would be cancelled`,
		"permission clear guest":             `1 consumer of user "guest" would be cancelled`,
		"user delete guest":                  `1 connection of user "guest" would be closed`,
	} {
		if out := b.Operate(t, strings.Fields(line+" --dry-run")...); !strings.Contains(out, want) {
			t.Errorf("%s: want %q in\n%s", line, want, out)
		}
	}
	b.Operate(t, "queue", "publish", "jobs", "still served")
	consumer.WantBodies("still served")
}
