package main_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A released folder founds a cluster. Another node's copy must then have all that the release found in the folder.
func TestReleasedFolderFoundsACluster(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	name := filepath.Join(releasedFolders, "f782ebe", "killed-after-checkpoint")
	want, err := os.ReadFile(name + ".txt")
	check(t, err)
	cluster := brokertest.NewCluster(t, "--segment-size", "256KiB", "--mqtt-session-expiry", century, "--retain-time", century)
	for _, n := range cluster.Nodes {
		n.Binary = binary
	}
	heir := cluster.Nodes[0]
	check(t, unpack(name+".tar.gz", cluster.Nodes[2].Dir))
	cluster.Start(t)
	cluster.Transfer(t, heir)
	cluster.Kill()

	if out := brokertest.RunBinary(t, binary, "cluster", "recover", "--accept-data-loss", "--data", heir.Dir); out.Code != 0 {
		t.Fatalf("cluster recover: %+v", out)
	}
	got := describeFolder(t, binary, heir.Dir, sectionsOf(want))
	wantSameAfterRewind(t, name+".txt", string(want), got)
}

// hostSections are created in each virtual host of a released cluster.
var hostSections = append(slices.Clone(workSections), setAsideSection, linksSection, transientSection)

// releasedCluster has two raft groups, or three if it has a sharded host. Group N has the virtual host group-N.
type releasedCluster struct {
	*brokertest.Cluster
	groups int
}

// newReleasedCluster configures three nodes, with the folders in dir unless it is empty.
func newReleasedCluster(t *testing.T, binary, dir string, wanted wantedSections, flags ...string) releasedCluster {
	groups := 2
	if wanted(shardsHeading) {
		groups, flags = 3, append(flags, "--stream", "127.0.0.1:0")
	}
	c := brokertest.NewCluster(t, append([]string{
		"--cluster-groups", fmt.Sprint(groups), "--segment-size", "256KiB", "--retain-time", century, "--undo-time", century,
		"--cluster-election-timeout", "3s", // an election would close the test's connections
		"--cluster-handover-wait", "1s", // the stalled shovel never acks its message
	}, flags...)...)
	for _, n := range c.Nodes {
		n.Binary = binary
		if dir != "" {
			check(t, unpack(filepath.Join(dir, n.Name+".tar.gz"), n.Dir))
		}
	}
	return releasedCluster{c, groups}
}

// pack writes an archive of each node's folder into dir.
func (c releasedCluster) pack(t *testing.T, dir string) {
	for _, n := range c.Nodes {
		check(t, pack(n.Dir, filepath.Join(dir, n.Name+".tar.gz")))
	}
}

// startHosts starts the nodes that are not running, waits until no leader will move, and returns a client for each virtual host.
func startHosts(t *testing.T, c releasedCluster) (hosts []*releasedBroker) {
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Launch(t)
		}
	}
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the preferred leaders", func() bool {
		hosts = nil
		for _, g := range c.AwaitGroups(t, c.groups) {
			if g.Preferred != "" && g.Leader != g.Preferred {
				_ = c.Nodes[0].Request("POST", "/api/cluster/transfer", map[string]any{"group": g.Group, "node": g.Preferred}, nil) // the next round checks
				return false
			}
			n := c.Node(g.Leader)
			hosts = append(hosts, &releasedBroker{Broker: n.Broker, t: t, httpAddr: n.HTTP, vhost: fmt.Sprint("group-", g.Group)})
		}
		return true
	})
	return hosts
}

func describeHosts(hosts []*releasedBroker, wanted wantedSections) string {
	var text strings.Builder
	printf := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	for _, b := range hosts {
		for _, section := range hostSections {
			if heading := fmt.Sprintf("# %s: %s\n", b.vhost, section.name); wanted(heading) {
				text.WriteString(heading)
				section.describe(b, printf)
			}
		}
	}
	if wanted(shardsHeading) {
		text.WriteString(shardsHeading)
		describeShards(hosts[0], printf)
	}
	if wanted(groupedHeading) {
		text.WriteString(groupedHeading)
		describeGrouped(hosts[groupedGroup], printf)
	}
	if wanted(erasedHeading) {
		text.WriteString(erasedHeading)
		describeErased(hosts[groupedGroup], printf)
	}
	if wanted(freshHeading) {
		text.WriteString(freshHeading)
		describeFresh(hosts[groupedGroup], printf)
	}
	return text.String()
}

// addHosts starts a new cluster, and adds a virtual host to each group.
func addHosts(t *testing.T, c releasedCluster) []*releasedBroker {
	hosts := startHosts(t, c)
	check(t, c.Nodes[0].Request("PUT", "/api/users/ann", map[string]string{"password": "secret", "tags": "administrator"}, nil))
	for group, b := range hosts {
		b.inHost(fmt.Sprintf(`PUT /api/vhosts/HOST {"group":%d}`, group), `PUT /api/permissions/HOST/ann {"configure":".*","write":".*","read":".*"}`)
	}
	return hosts
}

// createHosts fills the virtual host of each group.
func createHosts(hosts []*releasedBroker) {
	for _, b := range hosts {
		for _, section := range hostSections {
			section.create(b)
		}
	}
	createShards(hosts[0])
}

func changeHosts(hosts []*releasedBroker) {
	changeShards(hosts)
	for _, b := range hosts {
		for _, section := range hostSections {
			section.change(b)
		}
		b.dialAdmin().store("", "checks", "last") // its confirm commits all earlier records
	}
}

// writeReleasedCluster records a cluster that was killed some time after a checkpoint.
func writeReleasedCluster(t *testing.T, dir, binary string) {
	bucket := t.TempDir()
	c, hosts := startGroupedCluster(t, binary, newReleasedTarget(t, binary, bucket))
	createHosts(hosts)
	for _, n := range c.Nodes {
		awaitFilters(t, groupFolder(n.Dir))
	}
	c.Stop(t)
	changeHosts(startHosts(t, c))
	c.Kill()
	c.pack(t, dir)
	check(t, pack(bucket, bucketArchive(dir)))
	check(t, os.WriteFile(filepath.Join(dir, "contents.txt"), []byte(describeHosts(startHosts(t, c), allSections)), 0o644))
	c.Kill()
}

// TestReleasedClusterOpensWhole starts the current code on the folders of each released cluster, one of them without its indexes.
// It also checks the commands, responses and metrics that only a cluster has.
func TestReleasedClusterOpensWhole(t *testing.T) {
	binary := currentBinary(t)
	if name, released, ok := strings.Cut(*writeReleased, "="); ok {
		writeReleasedCluster(t, filepath.Join(releasedFolders, name, "cluster"), released)
	}
	t.Parallel()
	dirs, err := filepath.Glob(filepath.Join(releasedFolders, "*", "cluster"))
	if err != nil || len(dirs) == 0 {
		t.Fatalf("%d clusters, %v", len(dirs), err)
	}
	for _, dir := range dirs {
		t.Run(strings.TrimPrefix(dir, releasedFolders+"/"), func(t *testing.T) { checkReleasedCluster(t, binary, dir) })
	}
}

func checkReleasedCluster(t *testing.T, binary, dir string) {
	want, err := os.ReadFile(filepath.Join(dir, "contents.txt"))
	check(t, err)
	wanted := sectionsOf(want)
	c := newReleasedCluster(t, binary, dir, wanted, continueBackup(t, dir, wanted)...)
	indexes, _ := filepath.Glob(filepath.Join(c.Nodes[0].Dir, "groups", "*", "index"))
	for _, index := range append(indexes, filepath.Join(c.Nodes[0].Dir, "index")) {
		check(t, os.RemoveAll(index))
	}
	if dir == filepath.Join(releasedFolders, lastRelease, "cluster") {
		upgradeNodeByNode(t, c, binary)
	}
	hosts := startHosts(t, c)
	awaitLevel(t, c)
	if got := describeHosts(hosts, wanted); got != string(want) {
		t.Errorf("the contents differ:\n%s", diff.Diff(dir, want, "today", []byte(got)))
	}

	today, b := promises{}, hosts[0]
	list, requests := "cluster.txt", []string{"GET /api/cluster", "GET /api/queues/quorum/group-0/parking/status"}
	if wanted(shardsHeading) {
		list, requests = "shards.txt", append(requests, "GET /api/vhosts/sharded?columns=name,shards", "GET /api/queues/sharded?columns=name,shard")
	}
	listFields(t, "json millrace cluster status", b.run("cluster status --json"), today.add)
	for _, request := range requests {
		listFields(t, "json "+request, b.api().must(request), today.add)
	}
	listMetrics(b, "/metrics", func(name string) bool { return strings.Contains(name, "cluster") || strings.Contains(name, "raft") }, today)
	today.check(t, list)
	c.Kill()
}

// The last release and its feature level. Only its nodes can run beside those of the current code.
const (
	lastRelease      = brokertest.LastRelease
	lastReleaseLevel = 12
)

// awaitLevel waits until the cluster's stored feature level has risen to at least that of the last release.
func awaitLevel(t *testing.T, c releasedCluster) {
	for _, n := range c.Nodes {
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, fmt.Sprintf("feature level %d on %s", lastReleaseLevel, n.Name), func() bool {
			status, err := n.TryStatus()
			return err == nil && status.FeatureLevel >= lastReleaseLevel
		})
	}
}

func upgradeNodeByNode(t *testing.T, c releasedCluster, binary string) {
	released := brokertest.ReleasedBinary(t, lastRelease)
	for _, n := range c.Nodes {
		n.Binary = released
	}
	for _, n := range c.Nodes {
		for _, b := range startHosts(t, c) {
			b.dialAdmin().store("", "checks", "during the upgrade")
		}
		n.Binary = binary
		n.Restart(t)
	}
}
