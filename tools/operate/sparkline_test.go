package operate

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestSparklinesShowGrowthAndAPurge(t *testing.T) {
	c := chart{Chart: api.Chart{From: 0, To: 80}, over: historyRanges[0]}
	for at := int64(40); at <= c.To; at++ {
		ready, in := (at-40)*10, 10.0
		if at > 68 {
			ready, in = 0, 0
		}
		c.Times, c.Ready, c.Unacked = append(c.Times, at), append(c.Ready, ready), append(c.Unacked, 0)
		c.In, c.Out = append(c.In, in), append(c.Out, 0.5)
	}
	if err := json.Unmarshal([]byte(`{"marks":[{"at":40,"kind":"start"},{"at":69,"kind":"purge","text":"Purged 280 messages"}],"reconstructed":true}`), &c); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	c.describe(func(name, format string, args ...any) {
		fmt.Fprintf(&got, "%-10s|%s\n", name, fmt.Sprintf(format, args...))
	})
	const want = `depth, 10m|                   ▁▂▂▃▃▄▄▅▅▆▆▇▇██▁▁▁▁▁▁  peak 280
in, 10m   |                   ███████████████▁▁▁▁▁▁  peak 10/s
out, 10m  |                   ▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂▂  peak 0.5/s
          |partly rebuilt from the log, without consumers and transient messages
events    |0s ago: Purged 280 messages
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
