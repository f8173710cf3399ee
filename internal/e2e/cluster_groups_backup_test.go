package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestBackupAndLogToolsCoverAllGroups(t *testing.T) {
	t.Parallel()
	const count = 3
	cluster := brokertest.StartGroups(t, 4, count, "--cluster-election-timeout", "2s")
	addGroupHosts(t, cluster.Nodes[0], count)
	for group := range count {
		storeInHost(t, cluster.Nodes[group], hostOfGroup(group))
	}
	backup := filepath.Join(t.TempDir(), "backup")
	last := cluster.Nodes[3]
	if got := brokertest.Run(t, "backup", backup, "--data", last.Dir); got.Code != 0 {
		t.Fatalf("backup: %+v", got)
	}
	if got := brokertest.Run(t, "backup", backup, "--force", "--url", last.API); got.Code != 0 {
		t.Fatalf("backup --url: %+v", got)
	}
	cluster.Kill()

	restored := brokertest.NewClusterOf(t, 3, "--segment-size", "1MiB")
	dir := restored.Nodes[1].Dir
	if got := brokertest.Run(t, "restore", backup, "--data", dir); got.Code != 0 {
		t.Fatalf("restore: %+v", got)
	}
	if got := brokertest.Run(t, "log", "cat", "--vhost", hostOfGroup(2), "--data", dir); got.Code != 0 || !strings.Contains(got.Stdout, hostOfGroup(2)) {
		t.Errorf("log cat: %+v", got)
	}
	if got := brokertest.Run(t, "audit", "--data", dir); got.Code != 0 || !strings.Contains(got.Stdout, hostOfGroup(2)) {
		t.Errorf("audit: %+v", got)
	}
	for _, n := range restored.Nodes {
		n.Launch(t)
	}
	restored.AwaitGroups(t, count)
	for group := range count {
		wantOwnMessage(t, restored.Nodes[group], hostOfGroup(group))
	}
}

func TestRecoveredDirectoryKeepsTheVirtualHostsThatItMissed(t *testing.T) {
	t.Parallel()
	const count = 2
	cluster := brokertest.StartGroups(t, 3, count, "--cluster-election-timeout", "2s")
	stale := cluster.Nodes[2]
	stale.Kill()
	addGroupHosts(t, cluster.Nodes[0], count)
	storeInHost(t, cluster.Nodes[0], hostOfGroup(1))
	cluster.Kill()

	if got := brokertest.Run(t, "cluster", "recover", "--group", "0", "--accept-data-loss", "--data", stale.Dir); got.Code != 0 {
		t.Fatalf("cluster recover: %+v", got)
	}
	for _, n := range cluster.Nodes[:2] {
		for _, name := range []string{"member", "log", "index"} {
			check(t, os.RemoveAll(filepath.Join(n.Dir, name)))
		}
	}
	for _, n := range cluster.Nodes {
		n.Launch(t)
	}
	cluster.AwaitGroups(t, count)
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the reclaimed virtual host", func() bool {
		return stale.Request(http.MethodPut, "/api/permissions/"+hostOfGroup(1)+"/guest", fullAccess, nil) == nil
	})
	wantOwnMessage(t, stale, hostOfGroup(1))
}

func TestBridgesBackupAndRecoverNameAFailedGroup(t *testing.T) {
	t.Parallel()
	const count = 2
	cluster := brokertest.StartGroups(t, 4, count, "--cluster-election-timeout", "1s", "--cluster-rebalance-after", "1s")
	groups := awaitEvenSpread(t, cluster, count)
	addGroupHosts(t, cluster.Nodes[0], count)
	var outsider, keeper *brokertest.Node // they keep group 0's majority, and only keeper has group 1
	for _, name := range votersOf(groups[0]) {
		if slices.Contains(votersOf(groups[1]), name) {
			keeper = cluster.Node(name)
		} else {
			outsider = cluster.Node(name)
		}
	}
	untilAnswered(t, keeper, http.MethodPut, "/api/parameters/shovel/"+hostOfGroup(0)+"/push", map[string]any{"value": map[string]string{
		"src-uri": "amqp:///" + hostOfGroup(0), "src-queue": "q", "dest-uri": "amqp:///" + hostOfGroup(1), "dest-queue": "q",
	}}, nil)
	for _, n := range cluster.Others(keeper) {
		if n != outsider {
			n.Kill()
		}
	}
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the shovel's error", func() bool {
		var shovels any
		err := keeper.Request(http.MethodGet, "/api/shovels/"+hostOfGroup(0), nil, &shovels)
		return err == nil && strings.Contains(fmt.Sprint(shovels), "no leader is available for group 1")
	})

	const stale = "may lack recent confirmed messages of group 1"
	brokertest.Run(t, "backup", filepath.Join(t.TempDir(), "backup"), "--data", outsider.Dir).WantRefusal(t, 1, stale)
	got := brokertest.Run(t, "backup", filepath.Join(t.TempDir(), "backup"), "--partial", "--data", outsider.Dir)
	if got.Code != 0 || !strings.Contains(got.Stderr, stale) {
		t.Errorf("backup: %+v", got)
	}

	cluster.Kill()
	t.Log("a node that was stopped during its first copy of a group has a log without files")
	check(t, os.MkdirAll(filepath.Join(outsider.Dir, "groups", "1", "log"), 0o750))
	backup, restored := filepath.Join(t.TempDir(), "backup"), brokertest.NewClusterOf(t, 1, "--segment-size", "1MiB")
	brokertest.Run(t, "backup", backup, "--data", outsider.Dir).WantRefusal(t, 1, "would lack group 1")
	for _, args := range [][]string{{"backup", backup, "--partial", "--data", outsider.Dir}, {"restore", backup, "--partial", "--data", restored.Nodes[0].Dir}} {
		if got := brokertest.Run(t, args...); got.Code != 0 {
			t.Fatalf("%s: %+v", args[0], got)
		}
	}
	restored.Nodes[0].Launch(t)
	storeInHost(t, restored.Nodes[0], hostOfGroup(1))

	brokertest.Run(t, "cluster", "recover", "--accept-data-loss", "--data", outsider.Dir).WantRefusal(t, 1, "no copy of the raft groups [1]")
	check(t, os.WriteFile(filepath.Join(keeper.Dir, "member"), []byte("damaged"), 0o600))
	brokertest.Run(t, "cluster", "recover", "--accept-data-loss", "--data", keeper.Dir).WantRefusal(t, 1, "may lack raft groups")
	if got := brokertest.Run(t, "cluster", "recover", "--empty", "--accept-data-loss", "--data", keeper.Dir); got.Code != 0 {
		t.Errorf("cluster recover --empty: %+v", got)
	}
}
