package admin_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
)

// follow has the API of node a, which has no broker, answer the fixture's requests.
func (f *fixture) follow(c *fakeCluster, users func() *access.Control, secrets ...string) *admin.NodeAPI {
	c.status.Node, c.status.Role = "a", api.RoleFollower
	n := admin.NewNodeAPI(admin.NodeConfig{
		Cluster: c, Access: users, LoginWait: time.Millisecond, SessionKeys: keys(secrets),
		Metrics:   metrics.NewNode(metrics.NodeConfig{Cluster: c, Access: users}),
		Listeners: f.api.Listeners, Certificates: f.api.Certificates, Logger: f.api.Logger, Backup: twoPieces,
	})
	f.handler = n
	return n
}

// No endpoint may reach for the broker that the node lacks, or need fewer rights than on the leader.
func TestANodeWithoutABrokerAnswersOrDeclinesEveryEndpoint(t *testing.T) {
	f, c := newFixture(t), healthyCluster()
	f.addUser("tenant", []string{"management"}, "/")
	f.addUser("none", nil, "/")
	type description struct{ Paths map[string]map[string]any }
	paths := get[description](f, "/api/openapi.json").Paths
	n := f.follow(c, f.broker.Control)
	names := strings.NewReplacer("{node}", "millrace@a", "{port}", "5672", "{protocol}", "amqp", "{within}", "1", "{unit}", "days", "{", "", "}", "")
	for path, methods := range paths {
		for method := range methods {
			method, path := strings.ToUpper(method), names.Replace(path)
			leaderFirst := path == "/api/whoami" || path == "/api/version" || path == "/api/auth" || path == "/api/health/checks/alarms" || strings.HasSuffix(path, "connection-limit")
			own := path == "/api/cluster" || path == "/api/amqp" || path == "/api/backup" || strings.HasPrefix(path, "/api/health") && !strings.Contains(path, "/vhost/") || strings.HasPrefix(path, "/metrics")
			if got := n.Answers(httptest.NewRequest(method, path, nil)); got != (own && !leaderFirst) {
				t.Errorf("Answers(%s %s) is %t", method, path, got)
			}
			want := map[string]int{"": 401, "guest": 503, "tenant": 503}
			if own || leaderFirst {
				want = map[string]int{"": 401, "guest": 200, "tenant": 200, "none": 401}
			}
			if path == "/api/cluster" || path == "/api/backup" {
				want["tenant"] = 401
			}
			if needs(method, path) == "no login" {
				want[""], want["none"] = want["guest"], want["guest"]
			}
			for user, status := range want {
				f.user = user
				f.want(status, method, path, "")
			}
		}
	}
	if c.asked != nil {
		t.Errorf("asked for %q", c.asked)
	}
}

func TestANodeWithoutALeaderSaysWhy(t *testing.T) {
	f, c := newFixture(t), healthyCluster()
	f.addUser("tenant", []string{"management"}, "/")
	f.follow(c, f.broker.Control)
	c.status.Leader, c.status.MayFail, c.status.Ready, c.status.MayStop, c.status.Waiting = "", -1, false, false, "b and c do not answer"
	c.status.Members[0].DiskFull = true
	f.wantText(200, "/api/cluster", `"may_fail":-1`)
	f.wantText(503, "/api/queues", "not ready: b and c do not answer")
	f.wantText(503, "/api/live", `"this node has no leader"`)
	f.wantText(503, "/api/health/checks/local-alarms", `{"node":"millrace@a","resource":"disk"}`)
	for _, check := range []string{"is-in-service", "ready-to-serve-clients", "virtual-hosts", "node-is-quorum-critical"} {
		f.wantText(503, "/api/health/checks/"+check, `"status":"failed"`)
	}
	f.user = "tenant"
	for _, path := range []string{"/api/queues", "/api/health/checks/is-in-service", "/metrics"} {
		if text := f.ask("GET", path, "").Body.String(); strings.Contains(text, c.status.Waiting) || strings.Contains(text, "millrace_cluster") {
			t.Errorf("%s tells a tenant %s", path, text)
		}
	}
}

func TestANodeChecksLoginsLikeABroker(t *testing.T) {
	f := newFixture(t)
	var users *access.Control
	n := f.follow(healthyCluster(), func() *access.Control { return users })
	for range 10 {
		f.wantText(503, "/api/cluster", "cannot check logins")
	}
	if w := f.logIn("guest", "guest"); w.Code != http.StatusServiceUnavailable {
		t.Errorf("the console's login without users: %d", w.Code)
	}
	f.handler = n.Operator()
	f.wantText(200, "/api/cluster", `"node":"a"`)

	users, f.handler, f.user = f.broker.Control(), n, "guest"
	f.wantText(200, "/api/cluster")
	if strings.Contains(f.log.String(), "delaying HTTP login") {
		t.Error("logins that could not be checked count as failures")
	}
	f.peer = "192.0.2.1:1000" // guest may log in only from loopback
	for range 10 {
		f.wantText(401, "/api/cluster")
	}
	if !strings.Contains(f.log.String(), "delaying HTTP login") {
		t.Error("ten failed logins cause no delay")
	}
}
