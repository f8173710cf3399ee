package broker_test

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// The soak size exceeds Linux's default limit of 65,530 mappings, and takes 1.6 GB of disk.
func TestBrokerWithManyFilesRestartsAndServes(t *testing.T) {
	files, body := testsize.Pick(100, 12_000, 100_000), strings.Repeat("x", 7000)
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10})
	check := func(when string) {
		maps, _ := os.ReadFile(platform.ProcPath("self/maps")) // other systems have no such limit
		mappings := bytes.Count(maps, []byte("\n"))
		t.Logf("%s: %d files, %d mappings", when, f.Broker.Log().TotalsFrom(0).Files, mappings)
		if mappings > 9000 {
			t.Fatal("too many mappings")
		}
	}
	c, sent := f.Client(), 0
	c.Durable("q")
	for ; f.Broker.Log().TotalsFrom(0).Files < files; sent++ {
		if sent > 2*files {
			t.Fatal("the log does not grow")
		}
		c.Send("q", body)
	}
	check("written")
	f.Restart()
	check("restarted")
	c = f.Client()
	c.SendConfirmed("q", body)
	coretest.Want(t, "messages", c.Ready("q"), sent+1)
	for range sent + 1 {
		found, err := c.Take("q", c.Ch, false)
		if err != nil || !found || !strings.Contains(c.Received(1), body) {
			t.Fatalf("a message is missing; error %v", err)
		}
		c.View.Release()
	}
	check("drained")
}
