package rig

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Cluster is the nodes of a cluster in the test's process.
type Cluster []*Server

func newCluster(t testing.TB, o Options) Cluster {
	t.Helper()
	if o.Config.Logger == nil {
		log := new(Logged)
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(log)
			}
		})
		o.Config.Logger = log.Logger()
	}
	o.Config.LoginWait = -1
	o.Config.Cluster.SecretFile = brokertest.NewSecretFile(t)
	o.Config.Cluster.ElectionTimeout = cmp.Or(o.Config.Cluster.ElectionTimeout, time.Second)
	all, peers := make(Cluster, o.Nodes), make([]string, o.Nodes)
	for i := range all {
		n, name := &Server{Options: o, Cluster: all}, string(rune('a'+i))
		n.Config.Data, n.Config.Cluster.NodeName, n.Config.Logger = t.TempDir(), name, o.Config.Logger.With("at", name)
		all[i], peers[i] = n, name+"="+brokertest.FreeAddress(t, fmt.Sprint("127.0.0.", i+1))
	}
	for _, n := range all {
		n.Config.Cluster.Peers = strings.Join(peers, ",")
	}
	return all
}

// Status returns the node's view of its cluster.
func (s *Server) Status() (status api.ClusterStatus, err error) {
	err = s.Socket().Request("GET", "/api/cluster", nil, &status)
	return status, err
}

// Probe returns a check of a probe's status.
func (s *Server) Probe(name, status string) func() error {
	return func() error {
		if got := apitest.At("http://" + s.HTTP).Show("/health/" + name); !strings.HasPrefix(got, status) {
			return fmt.Errorf("probe %s: got %q, want %s", name, got, status)
		}
		return nil
	}
}

// Start starts all nodes.
func (all Cluster) Start(t testing.TB) Cluster {
	t.Helper()
	for _, n := range all {
		n.Start(t)
	}
	return all
}

// Await waits until all nodes are ready and agree on a leader that serves.
func (all Cluster) Await(t testing.TB) (leader, follower *Server, term uint64) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready cluster", func() bool {
		first, err := all[0].Status()
		at := slices.IndexFunc(all, func(n *Server) bool { return n.Config.Cluster.NodeName == first.Leader })
		if err != nil || at < 0 {
			return false
		}
		leader, follower, term = all[at], all[(at+1)%len(all)], first.Term
		return leader.Probe("leader", "200")() == nil && !slices.ContainsFunc(all, func(n *Server) bool {
			status, err := n.Status()
			return err != nil || status.Term != term || status.Leader != first.Leader || n.Probe("ready", "200")() != nil
		})
	})
	return leader, follower, term
}

// InOneTerm runs a check of a leader and one of its followers. A busy machine can make a node lose its leader at any moment, so the test
// fails only if the check fails twice in one term.
func (all Cluster) InOneTerm(t testing.TB, check func(leader, follower *Server) error) {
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

// Transfer makes another node the leader.
func (all Cluster) Transfer(t testing.TB) {
	t.Helper()
	Eventually(t, func() error {
		_, follower, _ := all.Await(t)
		return follower.Socket().Request("POST", "/api/cluster/transfer", map[string]string{"node": follower.Config.Cluster.NodeName}, nil)
	})
}

// WantNames checks the names in a list of the API.
func (all Cluster) WantNames(t testing.TB, path string, want ...string) {
	t.Helper()
	_, follower, _ := all.Await(t)
	var list []struct{ Name string }
	Eventually(t, func() error { return follower.Socket().Request("GET", path, nil, &list) })
	var got []string
	for _, item := range list {
		got = append(got, item.Name)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%s lists %q, want %q", path, got, want)
	}
}
