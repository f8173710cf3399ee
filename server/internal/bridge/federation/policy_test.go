package federation_test

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestPoliciesChooseUpstreams(t *testing.T) {
	t.Parallel()
	n := startNode(t, "here")
	for _, name := range []string{"eu-1", "eu-2", "us"} {
		n.put("parameters/federation-upstream/%2F/"+name, object{"value": object{"uri": "amqp://", "exchange": "from-" + name}})
	}
	n.put("parameters/federation-upstream-set/%2F/some", object{"value": []object{
		{"upstream": "us"}, {"upstream": "us"}, {"upstream": "us", "exchange": "other"}, {"upstream": "missing"},
	}})
	n.put("exchanges/%2F/x", object{"type": "topic"})
	n.put("exchanges/%2F/x-internal", object{"type": "topic", "internal": true})
	for _, c := range []struct{ key, value, want string }{
		{"federation-upstream", "us", "us from-us"},
		{"federation-upstream", "missing", ""},
		{"federation-upstream-set", "all", "eu-1 from-eu-1, eu-2 from-eu-2, us from-us"},
		{"federation-upstream-set", "some", "us from-us, us other"},
		{"federation-upstream-set", "missing", ""},
		{"federation-upstream-pattern", "^eu-", "eu-1 from-eu-1, eu-2 from-eu-2"},
	} {
		n.put("policies/%2F/p", object{"pattern": "^$|^x", "apply-to": "exchanges", "definition": object{c.key: c.value}})
		var links []struct {
			Upstream string
			Remote   string `json:"upstream_exchange"`
		}
		n.API().Call(t, "GET", "/api/federation-links", nil, &links)
		var got []string
		for _, l := range links {
			got = append(got, l.Upstream+" "+l.Remote)
		}
		slices.Sort(got)
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s %s: links %q, want %s", c.key, c.value, got, c.want)
		}
	}
	n.put("policies/%2F/stronger", object{"pattern": "^x$", "priority": 1, "definition": object{"alternate-exchange": "y"}})
	if links := n.links(); len(links) > 0 {
		t.Errorf("a policy that does not apply has links: %v", links)
	}
	if status := putAs(n, "guest", "policies/%2F/p", `{"pattern":"x","definition":{"federation-upstream-pattern":"("}}`); status != http.StatusBadRequest {
		t.Errorf("a bad pattern gets status %d", status)
	}
}

// putAs makes a request for a user whose password is the name, and returns the status.
func putAs(n *node, user, path, body string) int {
	n.T.Helper()
	return n.API().As(user, user).Do(n.T, http.MethodPut, "/api/"+path, body).StatusCode
}

func TestPolicyGivesItsAuthorNoMoreThanTheAuthorHas(t *testing.T) {
	t.Parallel()
	n := startNode(t, "here")
	grant := func(vhost, configure, write, read string) {
		n.put("permissions/"+vhost+"/maker", object{"configure": configure, "write": write, "read": read})
	}
	n.put("vhosts/private", nil)
	n.put("permissions/private/guest", object{"configure": ".*", "write": ".*", "read": ".*"})
	n.put("users/maker", object{"password": "maker", "tags": "policymaker"})
	grant("%2F", "", "", "")
	n.put("parameters/federation-upstream/%2F/u", object{"value": object{"uri": "amqp:///private", "reconnect-delay": 1}})
	n.put("exchanges/%2F/x", object{"type": "fanout", "durable": true})
	n.subscribe("q", "")
	if status := putAs(n, "maker", "policies/%2F/p", `{"pattern":"^x$","definition":{"federation-upstream":"u"}}`); status != http.StatusCreated {
		t.Fatalf("status %d", status)
	}

	n.wantLink("down", "policy 'p': write access to exchange 'x' in vhost '/' refused for user 'maker'")
	grant("%2F", "", "x", "")
	n.wantLink("down", `no access to virtual host "private"`)
	grant("private", "", "", "x")
	n.wantLink("down", "configure access to exchange 'x' in vhost 'private' refused for user 'maker'")
	n.put("exchanges/private/x", object{"type": "fanout", "durable": true})
	n.wantLink("running", "")
	private := (&brokertest.Broker{URL: uriOf(n.AMQP) + "/private"}).Connect(t)
	private.Send("x", "", "1")
	n.wantOnly("q", "1")

	grant("private", "", "", "")
	n.wantLink("down", "read access to exchange 'x' in vhost 'private' refused for user 'maker'")
	n = nodeOf(t, n.Restart(t))
	n.wantLink("down", "read access to exchange 'x' in vhost 'private' refused for user 'maker'")

	// Neither an export nor a file without owners lifts the limit.
	var export object
	n.API().Call(t, "GET", "/api/definitions", nil, &export)
	n.drop("policies/%2F/p")
	n.API().Call(t, "POST", "/api/definitions", export, nil)
	n.wantLink("down", "read access to exchange 'x' in vhost 'private' refused for user 'maker'")
	n.API().Call(t, "POST", "/api/definitions/%2F", object{"policies": []object{{"name": "p", "pattern": "^x$", "definition": object{"federation-upstream": "u"}}}}, nil)
	n.wantLink("down", "read access to exchange 'x' in vhost 'private' refused for user 'maker'")

	// An administrator's policy does not lend its rights to the owner of a set either.
	grant("private", "", "", "x")
	n.put("policies/%2F/p", object{"pattern": "^x$", "definition": object{"federation-upstream-set": "s"}})
	putAs(n, "maker", "parameters/federation-upstream-set/%2F/s", `{"value":[{"upstream":"u","exchange":"secret"}]}`)
	n.wantLink("down", "upstream set 's': read access to exchange 'secret' in vhost 'private' refused for user 'maker'")
}

func TestALinkEndsWithTheLoginOfItsPolicysAuthor(t *testing.T) {
	t.Parallel()
	_, down := pair(t, nil)
	down.put("users/maker", object{"password": "maker", "tags": "policymaker"})
	down.put("permissions/%2F/maker", object{"configure": ".*", "write": ".*", "read": ".*"})
	down.API().Call(t, "POST", "/api/definitions/%2F", object{"policies": []object{{
		"name": "federate", "pattern": "^x$", "definition": object{"federation-upstream": "u"},
		"owner": object{"name": "maker", "expires": time.Now().Add(time.Second).UnixMilli()},
	}}}, nil)
	down.wantLink("down", `policy 'federate': the token of its owner "maker" has expired`)
}

func TestLinksBeyondTheLimitAreDown(t *testing.T) {
	t.Parallel()
	n := startNode(t, "here")
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	n.Must(err)
	n.Must(closed.Close())
	n.upstream("u", closed.Addr().String(), object{"reconnect-delay": 0, "resource-cleanup-mode": "never"})
	var exchanges []object
	for i := range 1002 {
		exchanges = append(exchanges, object{"name": fmt.Sprintf("x%04d", i), "type": "fanout", "durable": true})
	}
	n.API().Call(t, "POST", "/api/definitions/%2F", object{"exchanges": exchanges}, nil)
	n.put("policies/%2F/p", object{"pattern": "^x", "definition": object{"federation-upstream": "u"}})
	refused := func() string {
		var links []struct{ Exchange, Error string }
		n.API().Call(t, "GET", "/api/federation-links", nil, &links)
		var names []string
		for _, l := range links {
			if strings.Contains(l.Error, "more than 1000 federation links") {
				names = append(names, l.Exchange)
			}
		}
		slices.Sort(names)
		return fmt.Sprint(len(links), names)
	}
	await(t, "links beyond the limit", "1002 [x1000 x1001]", refused)
	n.drop("exchanges/%2F/x0000")
	await(t, "links beyond the limit", "1001 [x1001]", refused)
}
