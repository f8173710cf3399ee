package server_test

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

// node is a member of a cluster in this process.
type node struct {
	*running // nil before the start
	cfg      server.Config
	ask      *brokertest.Node // for the control socket and the probes
}

func (n *node) start(t *testing.T) {
	t.Helper()
	n.running = start(t, n.cfg)
	n.ask.HTTP = n.HTTPAddr().String()
	n.ask.API = "http://" + n.ask.HTTP
}

// probe returns a check of a probe's status.
func (n *node) probe(name, status string) func() error {
	return func() error {
		if got := answerOf(n.ask.API + "/health/" + name); !strings.HasPrefix(got, status) {
			return fmt.Errorf("probe %s: got %q, want %s", name, got, status)
		}
		return nil
	}
}

// nodes is a cluster in this process.
type nodes []*node

// newNodes configures a cluster of the nodes a, b and c, and starts none.
func newNodes(t *testing.T, cfg server.Config) (all nodes) {
	t.Helper()
	brokertest.SkipIfShort(t)
	var peers []string
	log := new(logged)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log)
		}
	})
	cfg.HTTPListen, cfg.LoginWait = freePort, -1
	cfg.Cluster = server.ClusterConfig{SecretFile: brokertest.NewSecretFile(t), ElectionTimeout: time.Second}
	for i, name := range []string{"a", "b", "c"} {
		cfg.Data, cfg.Cluster.NodeName, cfg.Logger = t.TempDir(), name, log.logger().With("at", name)
		ask := &brokertest.Node{Node: &proc.Node{Name: fmt.Sprint("127.0.0.", i+1), Dir: cfg.Data}}
		all, peers = append(all, &node{cfg: cfg, ask: ask}), append(peers, name+"="+brokertest.FreeAddress(t, ask.Name))
	}
	for _, n := range all {
		n.cfg.Cluster.Peers = strings.Join(peers, ",")
	}
	return all
}

func (all nodes) start(t *testing.T) nodes {
	t.Helper()
	for _, n := range all {
		n.start(t)
	}
	return all
}

// await waits until all nodes are ready and agree on a leader that serves.
func (all nodes) await(t *testing.T) (leader, follower *node, term uint64) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready cluster", func() bool {
		first, err := all[0].ask.TryStatus()
		at := slices.IndexFunc(all, func(n *node) bool { return n.cfg.Cluster.NodeName == first.Leader })
		if err != nil || at < 0 {
			return false
		}
		leader, follower, term = all[at], all[(at+1)%len(all)], first.Term
		return leader.ask.Probe("leader") == nil && !slices.ContainsFunc(all, func(n *node) bool {
			status, err := n.ask.TryStatus()
			return err != nil || status.Term != term || status.Leader != first.Leader || n.ask.Probe("ready") != nil
		})
	})
	return leader, follower, term
}

// inOneTerm runs a check of a leader and one of its followers. A busy machine can make a node lose its leader at any moment, so the test
// fails only if the check fails twice in one term.
func (all nodes) inOneTerm(t *testing.T, check func(leader, follower *node) error) {
	t.Helper()
	failures := make(map[uint64]int)
	for range 20 {
		leader, follower, before := all.await(t)
		err := check(leader, follower)
		if err == nil {
			return
		}
		if _, _, after := all.await(t); after == before {
			failures[after]++
		}
		if failures[before] == 2 {
			t.Fatal(err)
		}
	}
	t.Fatal("the leader keeps changing")
}

// eventually repeats a step until it succeeds. It is for steps that change the leader, and for requests that may be repeated.
func eventually(t *testing.T, step func() error) {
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

// transfer makes another node the leader.
func (all nodes) transfer(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		_, follower, _ := all.await(t)
		return follower.ask.Request("POST", "/api/cluster/transfer", map[string]string{"node": follower.cfg.Cluster.NodeName}, nil)
	})
}

// wantNames checks the names in a list of the API.
func (all nodes) wantNames(t *testing.T, path string, want ...string) {
	t.Helper()
	_, follower, _ := all.await(t)
	var list []struct{ Name string }
	eventually(t, func() error { return follower.ask.Request("GET", path, nil, &list) })
	var got []string
	for _, item := range list {
		got = append(got, item.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("%s lists %q, want %q", path, got, want)
	}
}
