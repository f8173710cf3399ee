package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestStaleNodeMakesNoBackupThatLooksCurrent(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartCluster(t, "--backup-to", t.TempDir())
	leader := cluster.Leader(t)
	others := cluster.Others(leader)
	stale, follower := others[0], others[1]
	stale.Kill()
	c := leader.Connect(t)
	c.ConfirmMode()
	q := filledQueue(c, "q", nil, "missed")

	good := filepath.Join(t.TempDir(), "backup")
	if got := brokertest.Run(t, "backup", good, "--url", follower.API); got.Code != 0 || got.Stderr != "" {
		t.Fatalf("backup of a follower: %+v", got)
	}
	const warning = "may lack messages confirmed after"
	wantWarning := func(source ...string) {
		t.Helper()
		to := filepath.Join(t.TempDir(), "backup")
		for _, dest := range []string{to, "-"} {
			if got := brokertest.Run(t, append([]string{"backup", dest}, source...)...); got.Code != 1 || !strings.Contains(got.Stderr, warning) {
				t.Errorf("backup %s: exit code %d: %s", dest, got.Code, got.Stderr)
			}
		}
		for _, args := range [][]string{
			append([]string{"backup", to, "--partial"}, source...), {"restore", to, "--list"}, {"restore", to, "--verify", "--partial"},
		} {
			if got := brokertest.Run(t, args...); got.Code != 0 || !strings.Contains(got.Stderr, warning) {
				t.Errorf("%q: %+v", args, got)
			}
		}
	}

	t.Log("a stopped node")
	wantWarning("--data", stale.Dir)
	brokertest.Run(t, "backup", good, "--force", "--partial", "--data", stale.Dir).WantRefusal(t, 1, "was kept")

	t.Log("a leader without a majority")
	untilPrinted(t, leader, "status", 0, "up to date")
	follower.Kill()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the lease to end", func() bool {
		got := brokertest.Run(t, "backup", "-", "--url", leader.API)
		return got.Code == 1 && strings.Contains(got.Stderr, warning)
	})
	if got := brokertest.Run(t, "status", "--url", leader.API); strings.Contains(got.Stdout, "up to date") {
		t.Errorf("status: %+v", got)
	}

	t.Log("a running node without a leader")
	leader.Kill()
	stale.Launch(t)
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the refusal", func() bool {
		got := brokertest.Run(t, "backup", good, "--force", "--partial", "--url", stale.API)
		if got.Code == 0 {
			t.Fatalf("the backup was replaced: %+v", got)
		}
		return strings.Contains(got.Stderr, "was kept")
	})

	t.Log("a stopped node that has everything may replace the backup")
	if got := brokertest.Run(t, "backup", good, "--force", "--partial", "--data", leader.Dir); got.Code != 0 {
		t.Fatalf("backup of the stopped leader: %+v", got)
	}
	if entries, _ := os.ReadDir(filepath.Dir(good)); len(entries) != 1 {
		t.Errorf("the refused backups have left %v", entries)
	}
	restored := filepath.Join(t.TempDir(), "restored")
	brokertest.Run(t, "restore", good, "--data", restored).WantRefusal(t, 1, warning, "--partial")
	if got := brokertest.Run(t, "restore", good, "--partial", "--data", restored); got.Code != 0 {
		t.Fatalf("restore: %+v", got)
	}
	wantExactly(brokertest.Start(t, restored).Connect(t), q, "missed")
}

func TestGroupsThatBackUpToDifferentPlacesRaiseAnAlarm(t *testing.T) {
	t.Parallel()
	const count = 3
	cluster := brokertest.NewClusterOf(t, 3, "--cluster-groups", "3", "--cluster-rebalance-after", "1s")
	for _, n := range cluster.Nodes { // like a share that is not mounted
		n.Flags = append(n.Flags[:len(n.Flags):len(n.Flags)], "--backup-to", t.TempDir())
		n.Launch(t)
	}
	awaitEvenSpread(t, cluster, count)
	untilPrinted(t, cluster.Nodes[0], "attention", 1, "the target is absent")
	untilPrinted(t, cluster.Nodes[1], "status", 0, "STOPPED")
}
