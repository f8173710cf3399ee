//go:build linux

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
)

// startSeaweedFS returns a store, and the settings of a backup in it. The test's processes inherit its address.
func startSeaweedFS(t *testing.T) (*seaweed.Store, *backedUp) {
	lane.Nightly(t, "needs SeaweedFS")
	store, err := seaweed.Start(t.Context(), t.TempDir(), "127.0.0.1")
	check(t, err)
	t.Cleanup(store.Close)
	for _, setting := range store.Env() {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, value)
	}
	b := newBackedUp(t)
	b.bucket = "s3://" + seaweed.Bucket + "/shop"
	return store, b
}

func TestAnOrderThatHasLeftTheHistoryIsReplayedFromSeaweedFS(t *testing.T) {
	_, b := startSeaweedFS(t)
	cluster := brokertest.StartCluster(t, append(b.flags(), withoutHistory...)...)
	former := cluster.Leader(t)
	b.Broker = former.Broker
	b.awaitUploads()
	since := " --since " + time.Now().Add(-time.Second).Format(time.RFC3339Nano)
	sendOrders(t, b.Broker, "billing", 4700, 4705)
	b.awaitUploads()
	sendOrders(t, b.Broker, "billing", 4705, 4720) // the next leader has to upload these
	leader := cluster.Transfer(t, cluster.Others(former)[0])
	b.Broker = leader.Broker

	end := 4720
	brokertest.EventuallyWithin(t, 2*time.Minute, "the order to leave the history", func() bool {
		sendOrders(t, b.Broker, "billing", end, end+20)
		end += 20
		return strings.Contains(brokertest.Run(t, "log", "search", "o-4711", "--json", "--url", leader.API).Stdout, `"found":0`)
	})
	b.awaitUploads()
	b.wantOrders("log cat --queue billing", 4700, end)
	for _, step := range [][2]string{
		{"log search o-4711 --json" + since, `"found":1,`},
		{"log explain --message-id o-4711", "acked"},
		{"replay --body 4711 --json --url " + leader.API + since, `"messages":1,`},
	} {
		if got := b.run(step[0]); got.Code != 0 || !strings.Contains(got.Stdout, step[1]) {
			t.Errorf("%s lacks %s: %+v", step[0], step[1], got)
		}
	}
	wantExactly(leader.Connect(t), "billing", fmt.Sprintf("order %-2000d", 4711))
}
