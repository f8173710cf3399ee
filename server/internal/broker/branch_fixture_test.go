package broker_test

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// branchRecords counts the records that the hidden queue keeps.
func branchRecords(c *coretest.Client) int {
	vh := c.VHost()
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return vh.Topology.Holding[state.HoldingKey{Purpose: queue.ForBranches}].Ready()
}

// awaitAnswers waits until publish number seq has been confirmed or refused, and returns all refusals.
func awaitAnswers(c *coretest.Client, seq uint64) (refusals string) {
	c.F.Helper()
	c.Sink.Await(c.F, "answer", func() bool {
		refusals = strings.Join(c.Sink.Mu.Refusals, " ")
		return c.Sink.ConfirmedLocked(1) >= seq || strings.HasSuffix(refusals, fmt.Sprint(":", seq))
	})
	return refusals
}
