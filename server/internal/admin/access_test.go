package admin_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// whoMay is which of the users below may use an endpoint, by what the API's own description says that it needs. What is meant is
// written here a second time on purpose: a line that is changed in one place only is found.
var whoMay = map[string]string{
	"management": "mgmt policymaker monitor admin",
	"management, and permission in the virtual host": "mgmt policymaker monitor admin",
	"policymaker":   "policymaker admin",
	"monitoring":    "monitor admin",
	"administrator": "admin",

	"monitoring or policymaker": "policymaker monitor admin",
}

var (
	needNoLogin = []string{
		"version", "auth", "health/checks/is-in-service", "health/checks/ready-to-serve-clients", "health/checks/below-node-connection-limit",
		"health/checks/reached-target-cluster-size",
	}
	// forAllManagers may be read with any tag, unlike other endpoints below the same paths.
	forAllManagers = []string{"policies", "operator-policies", "feature-flags", "user-limits", "user-limits/{user}"}
)

// needs is what each endpoint needs that is not for all users of the API.
func needs(method, path string) string {
	switch reads := method == "GET"; {
	case slices.Contains(needNoLogin, strings.TrimPrefix(path, "/api/")):
		return "no login"
	case reads && slices.Contains(forAllManagers, strings.TrimPrefix(path, "/api/")):
		return "management"
	case path == "/api/policies/{vhost}", path == "/api/operator-policies/{vhost}":
		return "management, and permission in the virtual host"
	case strings.HasPrefix(path, "/api/operator-policies"):
		if reads {
			return "policymaker"
		}
		return "administrator"
	case strings.HasPrefix(path, "/api/policies"), strings.HasPrefix(path, "/api/parameters"), strings.HasPrefix(path, "/api/global-parameters"):
		return "policymaker"
	case strings.HasPrefix(path, "/api/log/"), strings.HasPrefix(path, "/api/replay/"), strings.HasSuffix(path, "/republish"), strings.HasPrefix(path, "/api/rescue/"): // messages of all virtual hosts
		return "administrator"
	case path == "/api/digest", path == "/api/disk", path == "/api/backup", strings.HasSuffix(path, "/seek"), strings.HasPrefix(path, "/api/cluster/"), strings.HasPrefix(path, "/api/transactions/") && !reads:
		return "administrator"
	case path == "/api/bridges/resume", path == "/api/erase", path == "/api/erasures":
		return "administrator"
	case strings.HasPrefix(path, "/api/bridges"), strings.HasSuffix(path, "/restart"):
		return "monitoring or policymaker"
	case strings.HasPrefix(path, "/api/shovels") && !reads:
		return "policymaker"
	case path == "/api/cluster", strings.HasPrefix(path, "/api/nodes"), strings.HasPrefix(path, "/api/auth/attempts"), strings.HasPrefix(path, "/api/shovels"), strings.HasPrefix(path, "/api/federation-links"):
		return "monitoring"
	case path == "/api/users/{user}/queues": // it only filters the queues that the caller may list
		return "management"
	case strings.HasPrefix(path, "/api/users"), strings.HasPrefix(path, "/api/permissions"), strings.HasPrefix(path, "/api/topic-permissions"),
		strings.HasPrefix(path, "/api/user-limits"), strings.HasPrefix(path, "/api/definitions"), strings.HasPrefix(path, "/api/all-configuration"),
		strings.HasPrefix(path, "/api/feature-flags"), strings.HasPrefix(path, "/api/reset"), strings.HasPrefix(path, "/api/rebalance"),
		path == "/api/cluster-name" && !reads, strings.HasPrefix(path, "/api/auth/"), strings.HasPrefix(path, "/api/vhosts/{name}"),
		strings.HasPrefix(path, "/api/vhost-limits") && !reads, path == "/api/connections/username/{user}" && !reads:
		return "administrator"
	case strings.Contains(path, "{vhost}"):
		return "management, and permission in the virtual host"
	}
	return "management"
}

// Each endpoint is asked by everybody: without a login, with a wrong password, with each tag, for another virtual host, and by guest
// from another machine (API-02, API-03, API-12).
func TestWhoMayUseWhat(t *testing.T) {
	f := newFixture(t)
	f.api.ResumeBridges = func() (int, error) { return 0, nil }
	if err := f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "other"}}); err != nil {
		t.Fatal(err)
	}
	for name, tag := range map[string]string{"mgmt": "management", "policymaker": "policymaker", "monitor": "monitoring", "admin": "administrator", "none": "", "custom": "mine"} {
		tags := []string{tag}
		if tag == "" {
			tags = nil
		}
		f.addUser(name, tags, "/")
	}
	type description struct {
		Paths map[string]map[string]struct {
			Needs string `json:"x-needs"`
		}
	}
	names := strings.NewReplacer("{vhost}", "%2F", "{name}", "x", "{link}/{node}", "link/"+broker.NodeName, "{node}", "nothing", "{", "", "}", "")
	asked := 0
	for path, methods := range get[description](f, "/api/openapi.json").Paths {
		for method, e := range methods {
			method = strings.ToUpper(method)
			if want := needs(method, path); e.Needs != want {
				t.Errorf("%s %s needs %s, want %s", method, path, e.Needs, want)
			}
			if e.Needs == "no login" {
				continue // see TestProbesNeedNoLogin
			}
			at := names.Replace(path)
			refused := func(who, path string) bool {
				f.user = who
				w := f.ask(method, path, "!")
				asked++
				if w.Code == http.StatusNotFound && strings.Contains(w.Body.String(), "404 page") || w.Code == http.StatusMethodNotAllowed || w.Code >= 500 && w.Code != 503 {
					t.Errorf("%s %s as %s: %d %.200s", method, path, who, w.Code, w.Body)
				}
				return w.Code == http.StatusUnauthorized
			}
			for _, who := range []string{"", "!mgmt", "unknown", "none", "custom"} {
				if !refused(who, at) {
					t.Errorf("%s %s is not refused to %q", method, path, who)
				}
			}
			for _, who := range []string{"mgmt", "policymaker", "monitor", "admin"} {
				at := strings.Replace(at, "/api/user-limits/user", "/api/user-limits/"+who, 1) // its own
				if may := strings.Contains(whoMay[e.Needs], who); refused(who, at) == may {
					t.Errorf("%s %s as %s: refused %t", method, path, who, may)
				}
				elsewhere := strings.Replace(path, "{vhost}", "other", 1)
				if elsewhere == path || e.Needs == "administrator" || !strings.Contains(whoMay[e.Needs], who) {
					continue
				}
				if sees := method == "GET" && !strings.Contains(path, "aliveness") && (who == "monitor" || who == "admin"); refused(who, names.Replace(elsewhere)) == sees {
					t.Errorf("%s %s as %s, who may not enter the virtual host: refused %t", method, elsewhere, who, !sees)
				}
			}
			f.peer = fmt.Sprintf("10.0.%d.%d:1000", asked>>8, asked&255) // another each time, or it would have to wait
			if !refused("guest", at) {
				t.Errorf("%s %s is not refused to guest from elsewhere", method, path)
			}
			f.peer = "127.0.0.1:1000"
		}
	}
	if asked < 1000 {
		t.Errorf("only %d requests were made: the description lacks endpoints", asked)
	}
}

// A browser sends a user's password along with whatever a page of another site asks for.
func TestPagesOfOtherSitesChangeNothing(t *testing.T) {
	f := newFixture(t)
	for _, row := range []struct {
		headers map[string]string
		status  int
	}{
		{nil, 201},
		{map[string]string{"Origin": "http://broker"}, 204},
		{map[string]string{"Sec-Fetch-Site": "same-origin"}, 204},
		{map[string]string{"Origin": "http://elsewhere"}, 403},
		{map[string]string{"Sec-Fetch-Site": "cross-site"}, 403},
		{map[string]string{"Sec-Fetch-Site": "same-site"}, 403},
	} {
		f.headers = row.headers
		f.want(row.status, "PUT", "/api/queues/%2F/q", "{}")
	}
}

func TestListsShowWhatTheUserMaySee(t *testing.T) {
	f := newFixture(t)
	for _, vhost := range []string{"mine", "other"} {
		f.want(201, "PUT", "/api/vhosts/"+vhost, "")
		f.want(201, "PUT", "/api/queues/"+vhost+"/q", "")
	}
	f.addUser("mgmt", []string{"management"}, "mine")
	f.addUser("monitor", []string{"monitoring"})
	for who, want := range map[string]string{"mgmt": "[mine]", "monitor": "[mine other]", "guest": "[mine other]"} {
		f.user = who
		var seen []string
		for _, q := range get[[]map[string]any](f, "/api/queues") {
			seen = append(seen, q["vhost"].(string))
		}
		if fmt.Sprint(seen) != want {
			t.Errorf("%s sees queues in %v, want %s", who, seen, want)
		}
	}
}
