package e2e_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Compaction also compresses files in which every message is still queued.
func TestCompactionCompressesWhatIsNeeded(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB")
	c := b.Connect(t)
	c.Declare("kept", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	const n = 400
	for range n {
		c.SendConfirmed("", "kept", brokertest.Persistent(strings.Repeat("the same ", 100)))
	}
	c.Disconnect()
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	var done [2]struct {
		Bytes  int `json:"bytes"`
		Before int `json:"bytes_before"`
	}
	for i := range done {
		got := brokertest.Run(t, "log", "compact", "--json", "--data", b.Dir)
		if err := json.Unmarshal([]byte(got.Stdout), &done[i]); got.Code != 0 || err != nil {
			t.Fatalf("%+v: %v", got, err)
		}
	}
	if done[0].Bytes > done[0].Before/2 || done[1].Bytes > done[0].Before/2 {
		t.Errorf("%+v", done)
	}
	brokertest.Start(t, b.Dir).Connect(t).WantReady("kept", n)
}
