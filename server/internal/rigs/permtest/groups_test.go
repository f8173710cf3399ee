package permtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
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
func startGroups(t *testing.T, cfg server.Config) *server.Server {
	t.Helper()
	cfg.Cluster.Groups, cfg.Cluster.RebalanceAfter = len(groupLeaders), -1
	nodes, probes := startNodes(t, cfg)
	admin := &broker{addresses: map[string]string{"http": nodes[1].HTTPAddr().String()}, client: &http.Client{Timeout: 2 * brokertest.Timeout}}
	defer admin.client.CloseIdleConnections()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the planned leaders", func() bool {
		if probes[0].Probe("ready") != nil || probes[1].Probe("ready") != nil {
			return false
		}
		var status api.ClusterStatus
		check(t, json.Unmarshal(admin.asRoot(t, "GET /api/cluster", ""), &status))
		for _, g := range status.Groups {
			if to := groupLeaders[g.Group]; g.Leader != to {
				r := admin.request(t, "http", "POST /api/cluster/transfer", fmt.Sprintf(`{"group": %d, "node": %q}`, g.Group, to))
				r.SetBasicAuth(root, password)
				admin.do(t, r) // it is repeated if it fails
				return false
			}
		}
		return len(status.Groups) == len(groupLeaders)
	})
	return nodes[1]
}

// place creates a tenant's virtual host in the next group above 0, unless it exists.
func (v *tenant) place() {
	r := v.request(v.t, "http", v.expand("GET /api/vhosts/{vhost}"), "")
	r.SetBasicAuth(root, password)
	if response, _ := v.do(v.t, r); response.StatusCode == http.StatusNotFound {
		v.admin("PUT /api/vhosts/{vhost}", object{"group": 1 + int(v.placed.Add(1))%(len(groupLeaders)-1)})
	}
}
