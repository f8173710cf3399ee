package admin_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// fakeGroups has a broker for each group.
type fakeGroups struct {
	of     []*fixture
	down   [3]atomic.Bool
	asking sync.RWMutex // held for reading by the requests in progress
	closed bool
}

func (g *fakeGroups) Count() int { return len(g.of) }

func (g *fakeGroups) Ask(w http.ResponseWriter, r *http.Request, group int, _ bool) {
	g.asking.RLock()
	defer g.asking.RUnlock()
	if !g.closed && !g.down[group].Load() {
		g.of[group].api.ServeHTTP(w, admin.AsPart(r))
	}
}

// linkedGroup copies the directory to the other brokers.
type linkedGroup struct {
	*fakeGroups
	own int
}

func (g linkedGroup) Own() int      { return g.own }
func (linkedGroup) Cluster() string { return "id" }

func (g linkedGroup) Forward(by access.Author, changes []access.Change) error {
	return g.of[0].broker.ChangeAccessBy(by, changes...)
}

func (linkedGroup) CountQueue(int, string, string) (topology.QueueInfo, error) {
	return topology.QueueInfo{}, nil
}

func (g linkedGroup) Spread(s *access.State, lsn segment.LSN) error {
	s, err := s.With(access.NoteDirectory{Revision: access.Revision{Cluster: "id", Record: uint64(lsn)}})
	for i := 1; i < len(g.of) && err == nil; i++ {
		err = g.of[i].broker.CopyDirectory(s)
	}
	return err
}

func (linkedGroup) Define(int, *definitions.Part) (definitions.Outcome, error) {
	return definitions.Outcome{}, errors.ErrUnsupported
}

// newGroups spreads six virtual hosts over three groups. whole is one broker with all of them.
func newGroups(t *testing.T) (g *fakeGroups, whole *fixture) {
	g, whole = &fakeGroups{}, newFixture(t)
	for group := range 3 {
		g.of = append(g.of, newFixtureWith(t, broker.Config{Groups: linkedGroup{g, group}, NoFirstStart: group > 0}))
	}
	g.link(t)
	for _, f := range []*fixture{g.of[0], whole} {
		f.want(http.StatusNoContent, "DELETE", "/api/vhosts/%2F", "")
		f.addUser("tenant", []string{"management"})
	}
	for i, vhost := range []string{"a", "b", "c", "d", "e", "f"} {
		g.of[0].want(http.StatusCreated, "PUT", "/api/vhosts/"+vhost, fmt.Sprintf(`{"group":%d}`, i%3))
		whole.want(http.StatusCreated, "PUT", "/api/vhosts/"+vhost, "")
		for _, f := range []*fixture{g.of[i%3], whole} {
			f.want(http.StatusCreated, "PUT", "/api/policies/"+vhost+"/p", `{"pattern":"x","definition":{"max-length":1}}`)
			for n := range 3 {
				f.want(http.StatusCreated, "PUT", fmt.Sprintf("/api/queues/%s/q%d", vhost, n), fmt.Sprintf(`{"arguments":{"x-max-length":%d}}`, 5+i*n%7))
			}
			f.want(http.StatusOK, "POST", "/api/exchanges/"+vhost+"/amq.default/publish", `{"properties":{},"routing_key":"q1","payload":"m","payload_encoding":"string"}`)
		}
	}
	for _, f := range []*fixture{g.of[0], whole} {
		f.addUser("tenant", []string{"management"}, "b", "f")
	}
	return g, whole
}

// link gives each broker an API that knows the others.
func (g *fakeGroups) link(t *testing.T) {
	for group, f := range g.of {
		cfg := f.api.Config
		cfg.Groups, cfg.Group = g, group
		cfg.LogTool = func(_ context.Context, q *logquery.Query, emit logquery.Emit) error {
			return emit(logquery.Frame{Out: fmt.Appendf(nil, "{\"kind\":\"publish\",\"lsn\":9,\"args\":\"--group=%d\"}\n{\"kind\":\"end\"}\n", q.Group.Value)})
		}
		f.api = admin.New(cfg)
		f.handler = f.api
	}
	t.Cleanup(func() {
		g.asking.Lock()
		defer g.asking.Unlock()
		g.closed = true
	})
}

func TestSeveralGroups(t *testing.T) {
	g, whole := newGroups(t)
	f := g.of[0]

	t.Run("answers equal those of one broker", func(t *testing.T) {
		const queues = "/api/queues?columns=vhost,name,messages&"
		for _, user := range []string{"tenant", "guest"} {
			f.user, whole.user = user, user
			for _, path := range []string{
				queues, queues + "sort_reverse=true", queues + "sort=name", queues + "sort=arguments.x-max-length&sort_reverse=true",
				queues + "page=2&page_size=4&sort=messages", queues + "page=1&name=q2", queues + "page=3&page_size=7", queues + "page=9",
				queues + "page=x", queues + "name=(&use_regex=true", queues + "page=1&name=none", "/api/bindings", "/api/policies",
				"/api/exchanges?columns=vhost,name", "/api/connections", "/api/connections/none", "/api/transactions", "/api/charts?age=0",
				"/api/overview?columns=object_totals,queue_totals.messages,message_stats.publish", "/api/health/checks/alarms",
				"/api/health/checks/below-node-connection-limit", "/api/nodes?columns=name", "/api/vhosts?columns=name,messages",
				"/api/vhosts?columns=name&sort_reverse=true&page=2&page_size=1",
			} {
				got, want := f.ask("GET", path, ""), whole.ask("GET", path, "")
				if got.Code != want.Code || got.Body.String() != want.Body.String() || got.Header().Get(api.MissingHeader) != "" {
					t.Errorf("%s, GET %s:\n got %d %.600s\nwant %d %.600s", user, path, got.Code, got.Body, want.Code, want.Body)
				}
			}
		}
		f.wantText(200, "/api/charts", `"ready":[`)
		f.wantText(200, "/api/definitions", `"group":2`, `"vhost":"e"`)
		f.wantText(503, "/api/queues/b", "other_group")
		for path, want := range map[string]int{"/api/queues/c/q1": 2, "/api/log/tail?vhost=b": 1, "/api/search?vhost=e": 1} {
			if got := admin.NewRouter().Group(httptest.NewRequest("GET", path, nil), f.broker.Access()); got != want {
				t.Errorf("%s goes to group %d, want %d", path, got, want)
			}
		}
		f.want(http.StatusCreated, "PUT", "/api/vhosts/placed", "")
		f.want(http.StatusNoContent, "PUT", "/api/vhosts/b", `{"description":"changed"}`)
		g.of[1].wantText(200, "/api/vhosts/b", `"group":1`, "changed", `"messages":1`)
		g.of[1].want(http.StatusCreated, "PUT", "/api/parameters/federation-upstream/b/up", `{"value":{"uri":"amqp://"}}`)
		if all := get[[]object](f, "/api/bridges"); len(all) != 1 {
			t.Errorf("bridges %v", all)
		}
		f.wantText(200, "/api/search?text=m", "--group=1", `"group":2`, `"found":3`)
		f.want(http.StatusNoContent, "DELETE", "/api/connections/username/tenant", "")
		f.want(http.StatusBadRequest, "PUT", "/api/vhosts/a", `{"group":1}`)
		f.want(http.StatusBadRequest, "PUT", "/api/vhosts/new", `{"group":3}`)
	})

	t.Run("a login counts once", func(t *testing.T) {
		attempts := func() (n uint64) {
			for _, f := range g.of {
				for _, c := range f.broker.LoginCounts() {
					n += c.Attempted()
				}
			}
			return n
		}
		before := attempts()
		f.user = "nobody"
		f.wantText(401, "/api/queues")
		f.user = "guest"
		f.wantText(200, "/api/queues")
		if attempts() != before+2 {
			t.Errorf("two requests count as %d logins", attempts()-before)
		}
	})

	t.Run("a missing group is named", func(t *testing.T) {
		g.down[1].Store(true)
		for _, path := range []string{"/api/queues", "/api/overview", "/api/attention", "/api/transactions", "/api/charts", "/api/vhosts"} {
			if w := f.ask("GET", path, ""); w.Code != 200 || w.Header().Get(api.MissingHeader) != "1" || strings.Contains(w.Body.String(), `"vhost":"b"`) {
				t.Errorf("GET %s: %d %v %.300s", path, w.Code, w.Header(), w.Body)
			}
		}
		f.wantText(200, "/api/vhosts?columns=name,messages", `{"messages":1,"name":"a"},{"name":"b"},{"messages":1,"name":"c"}`)
		f.wantText(200, "/api/attention", `"kind":"group-missing"`)
		f.wantText(503, "/api/definitions", "group 1 has no leader")
		f.wantText(200, "/api/search?text=m", `"missing_groups":[1]`, `"resume":"1:0"`)

		server := httptest.NewServer(f.api)
		defer server.Close()
		answer, err := apitest.Guest.Open(t.Context(), "GET", server.URL+"/api/live?get=/api/queues&get=/api/queues/c/q1", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		events := bufio.NewReader(answer.Body)
		for _, want := range []string{`"missing_groups":[1]`, "", `"vhost":"c"`} { // an empty line ends an event
			if line, _ := events.ReadString('\n'); !strings.Contains(line, want) {
				t.Errorf("no %s in %.300s", want, line)
			}
		}
	})

	t.Run("a page of metrics has each series once", func(t *testing.T) {
		var pages []*metrics.Handler
		for group, f := range g.of {
			pages = append(pages, metrics.New(metrics.Config{
				Broker: f.broker, Monitor: f.api.Monitor, MQTT: func() metrics.MQTT { return metrics.MQTT{} }, Groups: g.Count, Group: group,
				WithOthers: func(_ http.ResponseWriter, _ *http.Request, write func([]*metrics.Handler)) { write(pages[1:]) },
			}))
		}
		for path, want := range map[string]string{
			"/metrics": `rabbitmq_queues{raft_group="2"} 6`, "/metrics/per-object": `rabbitmq_queue_messages{vhost="e",queue="q1"} 1`,
			"/metrics/detailed?family=node_metrics&family=queue_coarse_metrics": `rabbitmq_detailed_process_max_fds `,
		} {
			w := httptest.NewRecorder()
			pages[0].ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			var names []string
			for line := range strings.Lines(w.Body.String()) {
				names = append(names, line[:strings.LastIndex(line, " ")])
			}
			slices.Sort(names)
			if n := len(names); len(slices.Compact(names)) != n || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s has duplicates, or lacks %s", path, want)
			}
		}
	})
}

// cannedGroups is three groups that all give the same answer.
type cannedGroups struct{ answer atomic.Pointer[string] }

func (*cannedGroups) Count() int { return 3 }

func (g *cannedGroups) Ask(w http.ResponseWriter, _ *http.Request, _ int, _ bool) {
	_, _ = io.WriteString(w, *g.answer.Load()) // the API may stop reading
}

func FuzzAnswersOfGroups(f *testing.F) {
	paths := []string{
		"/api/queues?sort=name", "/api/queues?page=2&page_size=1", "/api/overview", "/api/nodes", "/api/attention", "/api/transactions",
		"/api/charts", "/api/charts?at=1", "/api/definitions", "/api/health/checks/alarms", "/api/connections/c", "/api/auth/attempts/n",
	}
	for _, answer := range []string{
		"{\"total\":1,\"filtered\":1,\"rows\":1}\n{\"sort\":\"q\",\"vhost\":\"v\"}\n{\"name\":\"q\"}\n", `{"filtered":-1,"rows":9}`, "null", "[null]",
		`{"object_totals":{"queues":1,"samples":[{"timestamp":1}]}}`, `{"step":1,"times":[1,2],"ready":[1]}`, `{"items":[{}],"next":1}`,
	} {
		for i := range paths {
			f.Add(uint8(i), answer)
		}
	}
	broker, groups := newFixture(f), new(cannedGroups)
	cfg := broker.api.Config
	cfg.Groups = groups
	api := admin.New(cfg)
	f.Fuzz(func(t *testing.T, path uint8, answer string) {
		groups.answer.Store(&answer)
		defer func() {
			if fault := recover(); fault != nil && fault != http.ErrAbortHandler { // that cuts off a list which has begun
				panic(fault)
			}
		}()
		client, target := &fixture{TB: t, handler: api, user: broker.user, peer: broker.peer}, paths[int(path)%len(paths)]
		w := client.ask("GET", target, "")
		if w.Code == http.StatusUnauthorized || w.Code == http.StatusInternalServerError || !json.Valid(w.Body.Bytes()) {
			t.Errorf("GET %s: %d %.300s", target, w.Code, w.Body)
		}
	})
}
