package e2e_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/brokertest"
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
