package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server"
)

// fourth configures a node d, whose list of peers extends that of the others.
func (all nodes) fourth(t *testing.T) *node {
	cfg := all[0].cfg
	cfg.Data, cfg.Cluster.NodeName, cfg.Logger = t.TempDir(), "d", cfg.Logger.With("at", "d")
	cfg.Cluster.Peers += ",d=" + brokertest.FreeAddress(t, "127.0.0.4")
	return &node{cfg: cfg, ask: &brokertest.Node{Node: &proc.Node{Name: "127.0.0.4", Dir: cfg.Data}}}
}

func TestNodeJoinsAndStaysAlthoughTheOthersDoNotListIt(t *testing.T) {
	t.Parallel()
	old := newNodes(t, server.Config{}).start(t)
	old.await(t)
	d := old.fourth(t)
	all := append(nodes{d}, old...)
	d.start(t)
	all.await(t)
	for _, n := range old {
		n.stop()
	}
	old.start(t)
	eventually(t, func() error {
		return d.ask.Request("POST", "/api/cluster/transfer", map[string]string{"node": "d"}, nil)
	})
	old[0].stop()
	old[0].cfg.Data = t.TempDir() // it must find a leader that it does not list
	old[0].ask.Dir = old[0].cfg.Data
	old[0].start(t)
	all.await(t)
	for _, n := range old {
		eventually(t, func() error { return n.ask.Request("GET", "/api/queues", nil, new([]any)) })
	}
}

func TestUnlistedNodeLeadsAGroupForAllNodes(t *testing.T) {
	t.Parallel()
	old := newNodes(t, server.Config{})
	for _, n := range old {
		n.cfg.Cluster.Groups = 3
	}
	old.start(t).await(t)
	d := old.fourth(t)
	d.start(t)
	var group int
	eventually(t, func() error {
		status, _ := d.ask.TryStatus()
		group = slices.IndexFunc(status.Groups, func(g api.GroupStatus) bool {
			return g.Group > 0 && slices.ContainsFunc(g.Members, func(m api.MemberStatus) bool { return m.Name == "d" && m.Votes() })
		})
		if group < 0 {
			return fmt.Errorf("d votes in no group above 0: %+v", status)
		}
		return d.ask.Request("POST", "/api/cluster/transfer", map[string]any{"node": "d", "group": group}, nil)
	})
	eventually(t, func() error { return old[0].ask.Request("PUT", "/api/vhosts/new", map[string]any{"group": group}, nil) })
	for _, n := range old {
		eventually(t, func() error { return n.ask.Request("GET", "/api/queues/new", nil, new([]any)) })
	}
}

func TestReloadedListLetsNodesJoinAClusterOfOne(t *testing.T) {
	t.Parallel()
	all := newNodes(t, server.Config{})
	a, list := all[0], all[0].cfg.Cluster.Peers
	own, others, _ := strings.Cut(list, ",")
	a.cfg.Cluster.Peers = own
	all.start(t)[:1].await(t)
	if a.SetClusterPeers(others) == nil {
		t.Error("a list without the node itself is accepted")
	}
	must(t, a.SetClusterPeers(list))
	all.await(t)
	must(t, a.SetClusterPeers(own)) // removes no member
	all.transfer(t)
	all.await(t)
}
