package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/rig"
)

// fourth configures a node d, whose list of peers extends that of the others.
func fourth(t *testing.T, all rig.Cluster) *rig.Server {
	cfg := all[0].Config
	cfg.Data, cfg.Cluster.NodeName, cfg.Logger = t.TempDir(), "d", cfg.Logger.With("at", "d")
	cfg.Cluster.Peers += ",d=" + brokertest.FreeAddress(t, "127.0.0.4")
	return rig.New(t, rig.Options{Config: cfg})
}

func TestNodeJoinsAndStaysAlthoughTheOthersDoNotListIt(t *testing.T) {
	t.Parallel()
	old := rig.Start(t, rig.Options{Nodes: 3}).Cluster
	old.Await(t)
	d := fourth(t, old)
	all := append(rig.Cluster{d}, old...)
	d.Start(t)
	all.Await(t)
	for _, n := range old {
		n.Stop()
	}
	old.Start(t)
	rig.Eventually(t, func() error {
		return d.Socket().Request("POST", "/api/cluster/transfer", map[string]string{"node": "d"}, nil)
	})
	old[0].Stop()
	old[0].Config.Data = t.TempDir() // it must find a leader that it does not list
	old[0].Start(t)
	all.Await(t)
	for _, n := range old {
		rig.Eventually(t, func() error { return n.Socket().Request("GET", "/api/queues", nil, new([]any)) })
	}
}

func TestUnlistedNodeLeadsAGroupForAllNodes(t *testing.T) {
	t.Parallel()
	old := rig.New(t, rig.Options{Nodes: 3}).Cluster
	for _, n := range old {
		n.Config.Cluster.Groups = 3
	}
	old.Start(t).Await(t)
	d := fourth(t, old)
	d.Start(t)
	var group int
	rig.Eventually(t, func() error {
		status, _ := d.Status()
		group = slices.IndexFunc(status.Groups, func(g api.GroupStatus) bool {
			return g.Group > 0 && slices.ContainsFunc(g.Members, func(m api.MemberStatus) bool { return m.Name == "d" && m.Votes() })
		})
		if group < 0 {
			return fmt.Errorf("d votes in no group above 0: %+v", status)
		}
		return d.Socket().Request("POST", "/api/cluster/transfer", map[string]any{"node": "d", "group": group}, nil)
	})
	rig.Eventually(t, func() error {
		return old[0].Socket().Request("PUT", "/api/vhosts/new", map[string]any{"group": group}, nil)
	})
	for _, n := range old {
		rig.Eventually(t, func() error { return n.Socket().Request("GET", "/api/queues/new", nil, new([]any)) })
	}
}

func TestReloadedListLetsNodesJoinAClusterOfOne(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3}).Cluster
	a, list := all[0], all[0].Config.Cluster.Peers
	own, others, _ := strings.Cut(list, ",")
	a.Config.Cluster.Peers = own
	all.Start(t)[:1].Await(t)
	if a.SetClusterPeers(others) == nil {
		t.Error("a list without the node itself is accepted")
	}
	rig.Must(t, a.SetClusterPeers(list))
	all.Await(t)
	rig.Must(t, a.SetClusterPeers(own)) // removes no member
	all.Transfer(t)
	all.Await(t)
}
