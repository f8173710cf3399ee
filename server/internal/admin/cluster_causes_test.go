package admin_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// Causes have the addresses of nodes. The permission matrix cannot check them, because its clusters are healthy.
func TestOnlyMonitoringSeesWhyAClusterDoesNotServe(t *testing.T) {
	const cause = "secret-address"
	f, c := newFixture(t), healthyCluster()
	f.addUser("tenant", []string{"policymaker"}, "/")
	f.addUser("watcher", []string{"monitoring"})
	paths := get[struct{ Paths map[string]map[string]any }](f, "/api/openapi.json").Paths
	delete(paths, "/api/live") // it streams the answers of the others
	names := strings.NewReplacer("{node}", "millrace@a", "{vhost}", "%2F", "{", "", "}", "")
	s := &c.status
	s.Ready, s.MayStop, s.Waiting = false, false, cause
	s.Members[0].RelayFault, s.Members[1].Stalled, s.Members[2].Unreachable = cause, cause, cause
	check := func(node string) {
		for _, f.user = range []string{"", "tenant"} {
			for path := range paths {
				if text := f.ask("GET", names.Replace(path), "").Body.String(); strings.Contains(text, cause) {
					t.Errorf("%s on %s tells user %q %s", path, node, f.user, text)
				}
			}
		}
		f.user = "watcher"
		f.wantText(200, "/api/cluster", `"stalled":"`+cause, `"relay_fault":"`+cause)
		f.wantText(503, "/api/health/checks/metadata-store/initialized", cause)
	}
	f.lead(c)
	check("a leader")
	f.follow(c, f.broker.Control)
	check("a follower")
	s.Groups = []api.GroupStatus{{Leader: "b", Waiting: cause, Members: s.Members}, {Group: 1, Leader: "b"}}
	check("a follower with several groups")
	f.wantText(503, "/api/health/checks/virtual-hosts", "group 0 cannot commit")
}
