package operate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/command"
)

// askCluster runs 'millrace cluster' against a node that always gives the same answer.
func askCluster(t *testing.T, answer string, args ...string) (request, printed string, code int) {
	requests := make(chan string, 1)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- strings.TrimSpace(r.Method + " " + r.URL.Path + " " + string(body))
		io.WriteString(w, answer)
	}))
	defer node.Close()
	var out strings.Builder
	args = append(append([]string{"cluster"}, args...), "--url", node.URL)
	code = command.Run(t.Context(), command.Root("", ClusterCommand()), command.Streams{Out: &out, Err: &out}, args)
	close(requests)
	return <-requests, out.String(), code
}

func TestClusterStatusNamesTheStateOfEachNode(t *testing.T) {
	_, printed, code := askCluster(t, `{"cluster": "c1", "node": "b", "role": "learner", "term": 7, "may_fail": 0, "waiting": "it is catching up", "members": [
		{"name": "a", "id": "1", "role": "leader", "up": true, "caught_up": true, "version": "1.0", "disk_free": 5e9},
		{"name": "b", "id": "2", "role": "follower", "lag": 12000000, "version": "1.0"},
		{"name": "b", "id": "3", "role": "learner", "up": true, "receiving": true, "lag": 900, "version": "1.1", "disk_free": 7e9},
		{"name": "c", "id": "4", "role": "follower", "up": true, "disk_full": true, "lag": 40, "version": "1.0", "differs": ["heartbeat", "auth"]},
		{"name": "d", "id": "5", "role": "follower", "up": true, "lag": 12000000, "version": "1.0", "disk_free": 1e9},
		{"name": "e", "role": "joining"},
		{"name": "f", "id": "6", "role": "follower", "unreachable": "a cannot connect to it: refused"}]}`, "status")
	want := `Cluster c1, term 7, as seen by node b
NODE  ROLE      STATE                LAG  DISK FREE  VERSION  ID
a     leader    up                     0     5.0 GB  1.0      1
b     follower  down                                 1.0      2
b     learner   receiving copy       900     7.0 GB  1.1      3
c     follower  disk full             40        0 B  1.0      4
d     follower  behind          12000000     1.0 GB  1.0      5
e     joining   not a member
f     follower  unreachable                                   6
Node c differs from the leader in these settings: heartbeat, auth.
Node f is running, but a cannot connect to it: refused.
Node b is not ready: it is catching up.
No redundancy: one more node failure will stop the cluster.
`
	if printed != want || code != 1 {
		t.Errorf("exit code %d, printed\n%s\nwant\n%s", code, printed, want)
	}
}

func TestClusterCommands(t *testing.T) {
	for _, c := range []struct {
		line, answer, request, printed string
		code                           int
	}{
		{"status", `{"cluster":"c1","may_fail":1}`, "GET /api/cluster", "1 node may fail.", 0},
		{"status", `{"cluster":"c1","may_fail":2}`, "GET /api/cluster", "2 nodes may fail.", 0},
		{"status", `{"role":"joining","may_fail":-1}`, "GET /api/cluster", "has no leader", 1},
		{"status", `{"role":"leader","may_fail":0}`, "GET /api/cluster", "single node", 1},
		{"status", `{"cluster":"c1","members":[{"stalled":"c is down"}]}`, "GET /api/cluster", "The cluster confirms no messages.", 1},
		{"status", `{"cluster":"c1","groups":[{"leader":"a","members":[{"stalled":"c is down"}]}]}`, "GET /api/cluster", "cannot commit\nA group that", 1},
		{"status", `{"cluster":"c1","members":[{"name":"c","relay_fault":"cannot relay"}]}`, "GET /api/cluster", "Node c cannot relay.", 1},
		{"status --json", `{"may_fail":0}`, "GET /api/cluster", `{"may_fail":0}`, 1},
		{"status --json", `{"newer":null,"may_fail":1}`, "GET /api/cluster", `{"may_fail":1,"newer":null}`, 0},
		{"status", `{"cluster":"c1","term":[],"may_fail":1}`, "GET /api/cluster", "1 node may fail.", 0},
		{"transfer", `{"leader":"b"}`, "POST /api/cluster/transfer {}", "Node b is the leader.", 0},
		{"transfer c --json", `{"leader":"c"}`, `POST /api/cluster/transfer {"node":"c"}`, `{"leader":"c"}`, 0},
		{"remove c", `{"result":{}}`, "DELETE /api/plans/apply/cluster/members/c", "Node c was removed.", 0},
		{"remove c --json", `{"result":{}}`, "DELETE /api/plans/apply/cluster/members/c", `{"removed":"c"}`, 0},
		{"remove", "", "", "NODE", 2},
	} {
		request, printed, code := askCluster(t, c.answer, strings.Fields(c.line)...)
		if request != c.request || !strings.Contains(printed, c.printed) || code != c.code {
			t.Errorf("%s: sent %q, exit code %d, printed\n%s", c.line, request, code, printed)
		}
	}
}
