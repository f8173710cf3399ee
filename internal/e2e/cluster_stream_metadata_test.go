package e2e_test

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/streamwire"
)

func TestShardsAndPlainHostsNameReplicasThatServeConsumers(t *testing.T) {
	c := startShardedCluster(t)
	streamtest.Dial(t, c.Nodes[0].StreamAddress(t), "/").Must(wire.CreateSuperStream, ordersFields()...)
	for vhost, distinct := range map[string]int{"events": 3, "/": 1} { // a plain host guesses no addresses
		conn := streamtest.Dial(t, c.Nodes[0].StreamAddress(t), vhost)
		publishToAll(conn, 0, 1)
		nodes, err := streamtest.NodesOf(conn.Conn, orders(1))
		if err != nil || len(nodes) != 3 || len(slices.Compact(slices.Sorted(slices.Values(nodes)))) != distinct {
			t.Fatalf("Metadata of %s names %q: %v", vhost, nodes, err)
		}
		for _, address := range nodes {
			wantPartitionFrom(t, streamtest.Dial(t, address, vhost), 1, 0, streamtest.Bodies(0, 1))
		}
	}
}
