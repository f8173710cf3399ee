package e2e_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestTimelineMergesTheGroupsThroughAnyNode(t *testing.T) {
	t.Parallel()
	const groups = 2
	cluster := brokertest.StartGroups(t, 3, groups, "--cluster-election-timeout", "2s")
	addGroupHosts(t, cluster.Nodes[0], groups)
	node := cluster.Others(cluster.Node(cluster.AwaitGroups(t, groups)[1].Leader))[0]
	for i := range 3 {
		m := brokertest.Persistent("")
		m.MessageId, m.CorrelationId = fmt.Sprint(i), "order"
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a confirm", func() bool {
			confirmation, err := enterHost(t, node, "guest", hostOfGroup(i%groups)).PublishWithDeferredConfirm("", "q", false, false, m)
			return err == nil && confirmation.Wait()
		})
		confirmed := time.Now() // only their times in milliseconds order the records of different groups
		brokertest.Eventually(t, "a later time", func() bool { return time.Since(confirmed) > 20*time.Millisecond })
	}
	var fromAPI, fromCommand api.Timeline
	apitest.Guest.Call(t, "GET", node.API+"/api/timeline?correlation_id=order", nil, &fromAPI)
	for text := range strings.Lines(brokertest.Run(t, "log", "explain", "--correlation-id", "order", "--json", "--url", node.API).Stdout) {
		var line struct {
			api.TimelineEntry
			api.TimelineSummary
		}
		check(t, json.Unmarshal([]byte(text), &line))
		if fromCommand.TimelineSummary = line.TimelineSummary; line.Kind == "entry" {
			fromCommand.Entries = append(fromCommand.Entries, line.TimelineEntry)
		}
	}
	for _, timeline := range []api.Timeline{fromAPI, fromCommand} {
		got := timeline.Incomplete
		for _, e := range timeline.Entries {
			if next := fmt.Sprintf("%s in %d;", e.MessageID, *e.Group); !strings.HasSuffix(got, next) { // a publish may have been repeated
				got += next
			}
		}
		if got != "0 in 0;1 in 1;2 in 0;" {
			t.Errorf("timeline: %s", got)
		}
	}
}
