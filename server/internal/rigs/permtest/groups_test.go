package permtest

import (
	"flag"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

var onGroups = flag.Bool("matrix.groups", false, "play the matrix on a cluster with several groups, with the tenants outside group 0")

// groupLeaders names the leader of each group. Users connect to b, so it relays the clients of every other tenant.
var groupLeaders = []string{"a", "a", "b"}

// A list that names no virtual host is merged from all groups, each of which must filter its part for the user.
func TestMergedListsKeepTenantsApart(t *testing.T) {
	if *onGroups || *throughRelay {
		t.Skip("TestMatrix is playing on a cluster")
	}
	rows := slices.DeleteFunc(allRows(), func(r row) bool {
		return !r.request || !r.readOnly || r.slow || r.effect.shows == "" || staysOnItsNode(r) || strings.Contains(r.name, "/{vhost}")
	})
	b := startBrokerOn(t, severalGroups)
	for i, k := range kinds {
		if slices.Contains([]string{"administrator", "another virtual host", "narrow patterns", "only monitoring"}, k.name) {
			t.Run(k.name, func(t *testing.T) { playColumn(t, b, &kinds[i], rows) })
		}
	}
}

// startGroups starts a cluster of two nodes that have the leaders in groupLeaders, and returns b.
func startGroups(t *testing.T, cfg server.Config) *rig.Server {
	t.Helper()
	cfg.Cluster.Groups, cfg.Cluster.RebalanceAfter = len(groupLeaders), -1
	nodes := startNodes(t, cfg)
	admin := nodes[1].API().As(root, password)
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the planned leaders", func() bool {
		if nodes[0].Probe("ready", "200")() != nil || nodes[1].Probe("ready", "200")() != nil {
			return false
		}
		var status api.ClusterStatus
		admin.Call(t, "GET", "/api/cluster", nil, &status)
		for _, g := range status.Groups {
			if to := groupLeaders[g.Group]; g.Leader != to {
				admin.Do(t, "POST", "/api/cluster/transfer", object{"group": g.Group, "node": to}) // it is repeated if it fails
				return false
			}
		}
		return len(status.Groups) == len(groupLeaders)
	})
	return nodes[1]
}

// place creates a tenant's virtual host in the next group above 0, unless it exists.
func (v *tenant) place() {
	if v.rootAPI().Do(v.t, "GET", v.expand("/api/vhosts/{vhost}"), nil).StatusCode == http.StatusNotFound {
		v.admin("PUT /api/vhosts/{vhost}", object{"group": 1 + int(v.placed.Add(1))%(len(groupLeaders)-1)})
	}
}
