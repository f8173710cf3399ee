package e2e_test

import (
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// These tests follow the procedures of docs/cluster.md. An election may interrupt any request, so they repeat requests that fail.

func untilAnswered(t *testing.T, n *brokertest.Node, method, path string, body, reply any) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, method+" "+path+" on node "+n.Name, func() bool {
		return n.Request(method, path, body, reply) == nil
	})
}

// storeThrough publishes a persistent message to the queue q, at least once.
func storeThrough(t *testing.T, n *brokertest.Node, body string) {
	t.Helper()
	untilAnswered(t, n, http.MethodPut, "/api/queues/%2F/q", map[string]any{"durable": true}, nil)
	untilAnswered(t, n, http.MethodPost, "/api/exchanges/%2F/amq.default/publish", map[string]any{
		"routing_key": "q", "payload": body, "payload_encoding": "string", "properties": map[string]any{"delivery_mode": 2},
	}, nil)
}

// wantStored checks the messages of the queue q, apart from repetitions, and leaves them there.
func wantStored(t *testing.T, n *brokertest.Node, want ...string) {
	t.Helper()
	var messages []struct{ Payload string }
	untilAnswered(t, n, http.MethodPost, "/api/queues/%2F/q/get", map[string]any{"count": 100, "ackmode": "ack_requeue_true", "encoding": "auto"}, &messages)
	var got []string
	for _, m := range messages {
		got = append(got, m.Payload)
	}
	if !slices.Equal(slices.Compact(got), want) {
		t.Errorf("through node %s the queue has %q, want %q", n.Name, got, want)
	}
}

// untilPrinted repeats a command on a node's folder until it ends with the exit code and prints the text.
func untilPrinted(t *testing.T, n *brokertest.Node, line string, code int, text string) {
	t.Helper()
	var last brokertest.Result
	defer func() {
		if t.Failed() {
			t.Logf("millrace %s: %+v", line, last)
		}
	}()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, fmt.Sprintf("%q from millrace %s", text, line), func() bool {
		last = brokertest.Run(t, append(strings.Fields(line), "--data", n.Dir)...)
		return last.Code == code && strings.Contains(last.Stdout+last.Stderr, text)
	})
}

// wantUnchanged returns a function that checks that a stopped node's log and membership are as they are now.
func wantUnchanged(t *testing.T, dir string) (check func()) {
	read := func() map[string]string {
		files := make(map[string]string)
		err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() || !strings.HasPrefix(name, "log/") && name != "member" {
				return err
			}
			content, err := os.ReadFile(filepath.Join(dir, name))
			files[name] = string(content)
			return err
		})
		if err != nil || len(files) == 0 {
			t.Fatalf("%s has %d files: %v", dir, len(files), err)
		}
		return files
	}
	before := read()
	return func() {
		t.Helper()
		if !maps.Equal(read(), before) {
			t.Errorf("%s has changed", dir)
		}
	}
}

func wantNodeRefused(t *testing.T, n *brokertest.Node, words ...string) {
	t.Helper()
	got := n.AwaitExit(t)
	lines := strings.Split(strings.TrimSpace(got.Stderr), "\n")
	got.Stdout, got.Stderr = "", lines[len(lines)-1]
	got.WantRefusal(t, 1, words...)
}

// newSmallCluster has small log files, which are quick to create and to compare.
func newSmallCluster(t *testing.T) *brokertest.Cluster {
	t.Helper()
	return brokertest.NewCluster(t, "--segment-size", "256KiB")
}

func TestClusterFormsOnlyOnceItsNodesAgree(t *testing.T) {
	t.Parallel()
	cluster := newSmallCluster(t)
	a, b, c := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	wantUnformed := func() {
		t.Helper()
		for _, n := range cluster.Nodes {
			if _, err := os.Stat(filepath.Join(n.Dir, "member")); err == nil {
				t.Fatalf("node %s has become a member", n.Name)
			}
		}
	}

	t.Log("two nodes only")
	a.Launch(t)
	b.Launch(t)
	untilPrinted(t, a, "cluster status", 1, c.Name+" does not answer")
	wantUnformed()

	t.Log("a wrong secret")
	c.SecretFile = brokertest.NewSecretFile(t)
	c.Launch(t)
	a.AwaitLog(t, "wrong secret")
	c.AwaitLog(t, "wrong secret")
	untilPrinted(t, c, "cluster status", 1, "wrong secret")
	c.Kill()
	wantUnformed()

	t.Log("another list of peers")
	c.SecretFile, c.Peers = a.SecretFile, a.Peers+",fourth="+brokertest.FreeAddress(t, c.Name)
	c.Launch(t)
	untilPrinted(t, a, "cluster status", 1, "fourth")
	untilPrinted(t, c, "cluster status", 1, "the peer lists differ")
	c.Kill()
	wantUnformed()

	c.Peers = a.Peers
	cluster.Start(t)
	untilPrinted(t, c, "cluster status", 0, "1 node may fail")
	untilPrinted(t, cluster.Follower(t), "health", 0, "ok")
}

func TestClusterRefusesTwoFoldersWithData(t *testing.T) {
	t.Parallel()
	cluster := newSmallCluster(t)
	a, b, c := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	b.Dir, c.Dir = brokertest.StoreOneMessage(t), brokertest.StoreOneMessage(t)
	defer wantUnchanged(t, b.Dir)()
	defer wantUnchanged(t, c.Dir)()

	c.Flags = append(c.Flags, "--sync", "os")
	c.Launch(t)
	if got := c.AwaitExit(t); got.Code != 2 || !strings.Contains(got.Stderr, "--sync os cannot be used in a cluster") {
		t.Errorf("--sync os: %+v", got)
	}
	c.Flags = a.Flags

	for _, n := range cluster.Nodes {
		n.Launch(t)
	}
	// The first node that refuses may end before the others have asked it.
	var refused *brokertest.Node
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a refusal", func() bool {
		if i := slices.IndexFunc(cluster.Nodes, func(n *brokertest.Node) bool { return !n.Running() }); i >= 0 {
			refused = cluster.Nodes[i]
		}
		return refused != nil
	})
	wantNodeRefused(t, refused, "data", b.Name, c.Name)
	cluster.Kill()
}

func TestClusterGrowsFromOneNodeAndIsRestoredFromABackup(t *testing.T) {
	t.Parallel()
	cluster := newSmallCluster(t)
	a, b, c := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	b.Dir = brokertest.StoreOneMessage(t)
	cluster.Start(t)
	storeThrough(t, a, "added")
	b.Kill()
	wantStored(t, c, "kept", "added")

	t.Log("a member's folder is not changed offline")
	unchanged := wantUnchanged(t, b.Dir)
	for _, line := range []string{"log compact", "log rebuild-index", "log verify --repair"} {
		brokertest.Run(t, append(strings.Fields(line), "--data", b.Dir)...).WantRefusal(t, 1, "cluster", "empty the folder")
	}
	brokertest.Run(t, brokertest.ServeArgs(b.Dir, "--http", "none", "--mqtt", "none")...).WantRefusal(t, 1, "--cluster-peers")
	unchanged()

	t.Log("a backup founds another cluster")
	backup := filepath.Join(t.TempDir(), "backup")
	untilPrinted(t, cluster.AwaitReady(t), "backup "+backup, 0, "records")
	if _, err := os.Stat(filepath.Join(backup, "member")); err == nil {
		t.Error("the backup has the file member")
	}
	oldMember := b.Dir
	b.Dir = t.TempDir()
	a.Empty(t)
	c.Empty(t)
	c.Operate(t, "restore", backup)
	cluster.Start(t)
	c.Kill()
	wantStored(t, a, "kept", "added")

	t.Log("a node of the old cluster is refused")
	cluster.Start(t)
	b.Kill()
	b.Dir = oldMember
	b.Launch(t)
	b.AwaitLog(t, "another cluster")
	b.Kill()
	wantStored(t, a, "kept", "added")
	alone := brokertest.Run(t, "log", "cat", "--data", oldMember)
	if !strings.Contains(alone.Stdout, "kept") {
		t.Errorf("the refused node has lost its log: %+v", alone)
	}
}

func TestClusterIsRecoveredFromItsLastNode(t *testing.T) {
	t.Parallel()
	cluster := newSmallCluster(t)
	cluster.Start(t)
	survivor := cluster.Follower(t)
	storeThrough(t, survivor, "before")
	committed := cluster.Leader(t).Status(t).Committed
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the survivor's copy", func() bool { return survivor.Status(t).Committed >= committed })
	others := cluster.Others(survivor)
	for _, n := range others {
		n.Empty(t)
	}
	untilPrinted(t, survivor, "cluster status", 1, "has no leader")
	brokertest.Run(t, "cluster", "recover", "--accept-data-loss", "--data", survivor.Dir).WantRefusal(t, 1, "in use")
	if code := survivor.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}

	unchanged := wantUnchanged(t, survivor.Dir)
	untilPrinted(t, survivor, "cluster recover", 1, "even confirmed ones")
	unchanged()
	survivor.Operate(t, "cluster", "recover", "--accept-data-loss")
	cluster.Start(t)
	storeThrough(t, others[0], "after")
	survivor.Kill()
	wantStored(t, others[1], "before", "after")
}

func TestClusterRotatesItsSecretAndRemovesANode(t *testing.T) {
	t.Parallel()
	cluster := newSmallCluster(t)
	a, b, c := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	newSecret := func() string { return brokertest.Run(t, "cluster", "secret").Stdout }
	old, next := newSecret(), newSecret()
	give := func(n *brokertest.Node, secrets string) {
		check(t, os.WriteFile(n.SecretFile, []byte(secrets), 0o600))
	}
	for _, n := range cluster.Nodes {
		n.SecretFile = filepath.Join(t.TempDir(), "secret")
		give(n, old)
	}
	cluster.Start(t)
	for _, secrets := range []string{old + next, next + old, next} {
		for _, n := range cluster.Nodes {
			give(n, secrets)
			n.Hangup(t, "cluster secret reloaded")
		}
	}
	c.Restart(t) // the new process has only the new secret, so the others must be using it
	cluster.AwaitReady(t)
	for _, n := range cluster.Nodes {
		if strings.Contains(n.Log(), "wrong secret") {
			t.Errorf("node %s met a wrong secret", n.Name)
		}
	}

	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the removal", func() bool {
		brokertest.Run(t, "cluster", "transfer", b.Name, "--data", c.Dir)
		brokertest.Run(t, "cluster", "remove", c.Name, "--data", a.Dir)
		status := a.Status(t)
		return status.Leader != "" && !slices.ContainsFunc(status.Members, func(m api.MemberStatus) bool { return m.Name == c.Name && m.ID != "" })
	})
	wantNodeRefused(t, c, "removed")
	c.Launch(t)
	wantNodeRefused(t, c, "removed")
	untilPrinted(t, a, "cluster status", 1, "No redundancy")
	storeThrough(t, a, "two nodes")

	c.Empty(t)
	cluster.Start(t)
	wantStored(t, c, "two nodes")
}
