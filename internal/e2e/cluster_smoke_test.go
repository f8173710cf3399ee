package e2e_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestSmokeClusterFailover(t *testing.T) {
	t.Parallel()
	const count, size = 200, 16
	cluster := brokertest.StartCluster(t)
	leader := cluster.AwaitReady(t)
	before := leader.Connect(t)
	fillNumbered(before, "", before.Declare("orders", classicQueue), count, size)
	leader.Kill()

	after := cluster.Leader(t).Connect(t)
	wantEachOnce(after, "orders", count, size)
	fillNumbered(after, "", after.Declare("invoices", classicQueue), count, size)

	leader.Start(t)
	cluster.AwaitReady(t)
	wantEachOnce(leader.Connect(t), "invoices", count, size)
}
