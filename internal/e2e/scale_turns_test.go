package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// cpuPerMessage returns the broker's CPU time per W3 message, measured over 5
// s.
func cpuPerMessage(t testing.TB, b *brokertest.Broker) float64 {
	t.Helper()
	out := brokertest.Run(t, "bench", "--workload", "W3", "--duration", "5s", "--url", b.URL, "--server-pid", fmt.Sprint(b.PID()), "--json")
	var report struct {
		Results []struct {
			Published float64
			Broker    struct{ CPU float64 }
		}
	}
	if err := json.Unmarshal([]byte(out.Stdout), &report); err != nil || len(report.Results) != 1 || report.Results[0].Published == 0 {
		t.Fatalf("no result in %+v", out)
	}
	return report.Results[0].Broker.CPU / report.Results[0].Published
}

// inTurns measures in pairs, with and without some extra work, and returns the
// sorted ratios. The second run of a pair may be slightly slower, so the order
// alternates.
func inTurns(pairs int, measure func(with bool) float64) (ratios []float64) {
	measure(false)
	for i := range pairs {
		with := measure(i%2 == 0)
		without := measure(i%2 != 0)
		if i%2 != 0 {
			with, without = without, with
		}
		ratios = append(ratios, with/without)
	}
	slices.Sort(ratios)
	return ratios
}

// declareIdle declares n unused queues.
func declareIdle(t testing.TB, api string, n int) {
	t.Helper()
	var queues strings.Builder
	for i := range n {
		fmt.Fprintf(&queues, `,{"name":"idle%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}`, i)
	}
	apitest.Guest.Must(t, http.MethodPost, api+"/api/definitions", `{"queues":[`+queues.String()[1:]+`]}`)
}
