package e2e_test

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// wantReplicas checks that Metadata names a leader and two replicas, and that each of them serves a consumer.
func wantReplicas(t *testing.T, conn *streamtest.Client, vhost string, distinct int) {
	t.Helper()
	publishToAll(conn, 0, 1)
	nodes, err := conn.NodesOf(orders(1))
	if err != nil || len(nodes) != 3 || len(slices.Compact(slices.Sorted(slices.Values(nodes)))) != distinct {
		t.Fatalf("Metadata names %q: %v", nodes, err)
	}
	for _, address := range nodes {
		wantPartitionFrom(t, streamtest.Dial(t, address, vhost), 1, 0, streamtest.Bodies(0, 1))
	}
}

func TestShardsNameReplicasThatServeConsumers(t *testing.T) {
	wantReplicas(t, startShardedCluster(t).dial(t, 0), "events", 3)
}

func TestClusterNamesReplicasAtAnAddressThatTheClientReaches(t *testing.T) {
	t.Parallel()
	conn := streamtest.Dial(t, brokertest.StartCluster(t, shardFlags...).Nodes[0].StreamAddress(t), "/")
	conn.Must(wire.CreateSuperStream, ordersFields()...)
	wantReplicas(t, conn, "/", 1)
}
