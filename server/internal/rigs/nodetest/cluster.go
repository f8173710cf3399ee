package nodetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server"
)

// Node is a member of a cluster in this process.
type Node struct {
	*Running // nil before the start
	Config   server.Config
	Ask      *brokertest.Node // for the control socket and the probes
}

// Start runs the node until the test ends.
func (n *Node) Start(t *testing.T) {
	t.Helper()
	n.Running = Start(t, n.Config)
	n.Ask.HTTP = n.HTTPAddr().String()
	n.Ask.API = "http://" + n.Ask.HTTP
}

// Probe returns a check of a probe's status.
func (n *Node) Probe(name, status string) func() error {
	return func() error {
		if got := AnswerOf(n.Ask.API + "/health/" + name); !strings.HasPrefix(got, status) {
			return fmt.Errorf("probe %s: got %q, want %s", name, got, status)
		}
		return nil
	}
}

// Nodes is a cluster in this process.
type Nodes []*Node

// NewNodes configures a cluster of the nodes a, b and c, and starts none.
func NewNodes(t *testing.T, cfg server.Config) (all Nodes) {
	t.Helper()
	brokertest.SkipIfShort(t)
	var peers []string
	log := new(Logged)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log)
		}
	})
	cfg.HTTPListen, cfg.LoginWait = FreePort, -1
	cfg.Cluster = server.ClusterConfig{SecretFile: brokertest.NewSecretFile(t), ElectionTimeout: time.Second}
	for i, name := range []string{"a", "b", "c"} {
		cfg.Data, cfg.Cluster.NodeName, cfg.Logger = t.TempDir(), name, log.Logger().With("at", name)
		ask := &brokertest.Node{Node: &proc.Node{Name: fmt.Sprint("127.0.0.", i+1), Dir: cfg.Data}}
		all, peers = append(all, &Node{Config: cfg, Ask: ask}), append(peers, name+"="+brokertest.FreeAddress(t, ask.Name))
	}
	for _, n := range all {
		n.Config.Cluster.Peers = strings.Join(peers, ",")
	}
	return all
}

// Start starts all nodes.
func (all Nodes) Start(t *testing.T) Nodes {
	t.Helper()
	for _, n := range all {
		n.Start(t)
	}
	return all
}

// Await waits until all nodes are ready and agree on a leader that serves.
func (all Nodes) Await(t *testing.T) (leader, follower *Node, term uint64) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready cluster", func() bool {
		first, err := all[0].Ask.TryStatus()
		at := slices.IndexFunc(all, func(n *Node) bool { return n.Config.Cluster.NodeName == first.Leader })
		if err != nil || at < 0 {
			return false
		}
		leader, follower, term = all[at], all[(at+1)%len(all)], first.Term
		return leader.Ask.Probe("leader") == nil && !slices.ContainsFunc(all, func(n *Node) bool {
			status, err := n.Ask.TryStatus()
			return err != nil || status.Term != term || status.Leader != first.Leader || n.Ask.Probe("ready") != nil
		})
	})
	return leader, follower, term
}

// InOneTerm runs a check of a leader and one of its followers. A busy machine can make a node lose its leader at any moment, so the test
// fails only if the check fails twice in one term.
func (all Nodes) InOneTerm(t *testing.T, check func(leader, follower *Node) error) {
	t.Helper()
	failures := make(map[uint64]int)
	for range 20 {
		leader, follower, before := all.Await(t)
		err := check(leader, follower)
		if err == nil {
			return
		}
		if _, _, after := all.Await(t); after == before {
			failures[after]++
		}
		if failures[before] == 2 {
			t.Fatal(err)
		}
	}
	t.Fatal("the leader keeps changing")
}

// Eventually repeats a step until it succeeds. It is for steps that change the leader, and for requests that may be repeated.
func Eventually(t *testing.T, step func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Log(err)
		}
	}()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a step in a cluster", func() bool {
		err = step()
		return err == nil
	})
}

// Transfer makes another node the leader.
func (all Nodes) Transfer(t *testing.T) {
	t.Helper()
	Eventually(t, func() error {
		_, follower, _ := all.Await(t)
		return follower.Ask.Request("POST", "/api/cluster/transfer", map[string]string{"node": follower.Config.Cluster.NodeName}, nil)
	})
}

// WantNames checks the names in a list of the API.
func (all Nodes) WantNames(t *testing.T, path string, want ...string) {
	t.Helper()
	_, follower, _ := all.Await(t)
	var list []struct{ Name string }
	Eventually(t, func() error { return follower.Ask.Request("GET", path, nil, &list) })
	var got []string
	for _, item := range list {
		got = append(got, item.Name)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%s lists %q, want %q", path, got, want)
	}
}

// Want reports a difference between two values.
func Want[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}
