package republish

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

func TestForwardedCopiesAreNotSentToTheExchangeOfTheirOriginal(t *testing.T) {
	m := &archive.Message{Flags: segment.FlagForwarded}
	if asPublished, toQueues := (&Config{}), (&Config{Route: Route{Queues: true}}); !asPublished.LeavesOut(m) || toQueues.LeavesOut(m) {
		t.Error("a forwarded copy must be left out only if messages go to their exchanges")
	}
}
