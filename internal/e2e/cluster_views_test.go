package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// clusterViewer looks at a cluster through one node, with the console's session if it has a cookie jar.
type clusterViewer struct {
	*testing.T
	node *brokertest.Node
	jar  http.CookieJar
}

// client logs in as guest, unless the viewer has a session.
func (v *clusterViewer) client() apitest.Client {
	client := apitest.Client{URL: v.node.API, HTTP: http.Client{Jar: v.jar, Timeout: brokertest.Timeout}}
	if v.jar == nil {
		return client.As("guest", "guest")
	}
	return client
}

// get returns the status and the body of an answer, or the error, as text.
func (v *clusterViewer) get(path string) string {
	got, err := v.client().Try(context.Background(), http.MethodGet, path, nil)
	if got.StatusCode == 0 {
		return err.Error()
	}
	return fmt.Sprintf("status %d\n%s", got.StatusCode, got.Text) // a change of leader may cut it off, and the caller then asks again
}

// run returns the exit code and the output of a command as text.
func (v *clusterViewer) run(line string) string {
	got := brokertest.Run(v.T, append(strings.Fields(line), "--data", v.node.Dir)...)
	return fmt.Sprintf("exit code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
}

// await waits until a path's answer, or a command's output, has all parts. An election may disturb any single attempt.
func (v *clusterViewer) await(what string, parts ...string) {
	v.Helper()
	look, last, found := v.run, "", false
	if strings.HasPrefix(what, "/") {
		look = v.get
	}
	defer func() {
		if !found {
			v.Logf("the last answer was:\n%.3000s", last)
		}
	}()
	brokertest.EventuallyWithin(v.T, brokertest.ClusterTimeout, fmt.Sprintf("%s with %q", what, parts), func() bool {
		last, found = look(what), true
		for _, part := range parts {
			found = found && strings.Contains(last, part)
		}
		return found
	})
}

func TestViewsOfAClusterThatLosesItsNodes(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t)
	first := c.AwaitReady(t)
	second, third := c.Others(first)[0], c.Others(first)[1]
	jar, _ := cookiejar.New(nil) // it never fails
	v := &clusterViewer{T: t, node: third, jar: jar}
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a session and a queue", func() bool {
		response, err := v.client().Try(t.Context(), http.MethodPost, "/api/session", url.Values{"username": {"guest"}, "password": {"guest"}})
		if err != nil {
			return false
		}
		queue := map[string]any{"durable": true, "arguments": map[string]string{"x-queue-type": "quorum"}}
		return response.StatusCode == http.StatusNoContent && third.Request(http.MethodPut, "/api/queues/%2F/orders", queue, nil) == nil
	})
	name := func(n *brokertest.Node) string { return "millrace@" + n.Name }
	const all = `["millrace@127.0.0.1","millrace@127.0.0.2","millrace@127.0.0.3"]`

	v.await("/api/cluster", `"node":"`+third.Name+`"`, `"may_fail":1`)
	v.await("/api/queues/%2F/orders", `"members":`+all, `"online":`+all)
	v.await("/api/health/checks/node-is-quorum-critical", "status 200")
	v.await("status", "3 of 3 nodes are up, 1 may fail", "Nothing needs attention")
	v.await("health", "exit code 0")
	v.await("/api/nodes/rabbit@localhost", `"name":"`+name(third)+`"`) // a follower, which relays the request
	v.await("/api/nodes/rabbit@"+second.Name, `"name":"`+name(second)+`"`)
	v.await("rabbitmqctl -n rabbit@"+third.Name+" status", "exit code 0", "RabbitMQ version: ")
	v.await("rabbitmqctl -n rabbit@"+second.Name+" stop", "exit code 69", "run the command on its machine")
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the dashboard's metrics, and one queue in the sum over all nodes", func() bool {
		pages := ""
		for _, n := range c.Nodes {
			pages += (&clusterViewer{node: n}).get("/metrics")
		}
		for _, query := range panelQueries(t, "cluster.json") {
			if !strings.Contains(pages, "# TYPE "+regexp.MustCompile(`(millrace|rabbitmq)_\w+`).FindString(query)+" ") {
				return false
			}
		}
		return strings.Count(pages, "\nmillrace_cluster_may_fail 1\n") == 3 && strings.Count(pages, "\nrabbitmq_queues 1\n") == 1
	})

	first.Kill() // the session outlives the leader that made it
	v.await("/api/nodes/"+name(first), `"running":false`)
	v.await("/api/queues/%2F/orders", `"members":`+all, fmt.Sprintf(`"online":[%q,%q]`, name(second), name(third)))
	v.await("/api/health/checks/node-is-quorum-critical", "status 503", "lose their quorum")
	v.await("attention", "exit code 1", "no redundancy", "node "+first.Name+" is not responding")
	v.await("rabbitmqctl cluster_status", "of node "+name(third), "Running Nodes\n\n"+name(second)+"\n"+name(third)+"\n\n")

	second.Kill()
	v.await("/api/cluster", `"leader":""`, `"may_fail":-1`)
	v.await("/metrics", "\nmillrace_cluster_has_leader 0\n")
	v.await("rabbitmqctl cluster_status", "Leader: (none)", "Running Nodes\n\n"+name(third)+"\n\n")
	v.await("/api/overview", "status 503", "no leader")
	v.await("health", "exit code 1", "not ready")

	v.await("rabbitmqctl stop", "exit code 0")
	if got := third.AwaitExit(t); got.Code != 0 {
		t.Errorf("exit code %d after 'rabbitmqctl stop'", got.Code)
	}
}
