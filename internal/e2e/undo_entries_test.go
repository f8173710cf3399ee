package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// planner is a user of the API who plans and applies actions.
type planner struct {
	*testing.T
	url string // with the login, and without a path
}

func plannerAt(t *testing.T, n *brokertest.Node) planner {
	return planner{t, "http://guest:guest@" + n.API[strings.LastIndexAny(n.API, "@/")+1:]}
}

// undoSite is a broker with the users guest and clerk.
type undoSite struct {
	*brokertest.Broker
	*brokertest.Client
	admin, clerk planner
}

func startUndoSite(t *testing.T) *undoSite {
	t.Parallel()
	s := new(undoSite)
	s.use(t, brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0"))
	s.admin.do("PUT", "/api/users/clerk", `{"password":"secret","tags":"management"}`)
	s.admin.do("PUT", "/api/permissions/%2F/clerk", `{"configure":"^own","write":"^own","read":"^own"}`)
	return s
}

func (s *undoSite) use(t *testing.T, b *brokertest.Broker) {
	address := b.Announced(t, "^management API")
	*s = undoSite{b, b.Connect(t), planner{t, "http://guest:guest@" + address}, planner{t, "http://clerk:secret@" + address}}
	s.ConfirmMode()
}

func (s *undoSite) fill(queue string, n int) {
	s.admin.do("PUT", "/api/queues/%2F/"+queue, `{"durable":true}`)
	for i := range n {
		s.SendConfirmed("", queue, brokertest.Persistent(fmt.Sprint("content-", i)))
	}
}

func (p planner) do(method, path, body string) string {
	p.Helper()
	return apitest.Must(p.T, method, p.url+path, body)
}

// stage returns the last line of the answer, whatever its status.
func (p planner) stage(prefix, token string, a *api.Action) (line api.PlanLine) {
	p.Helper()
	line, _ = apitest.At(p.url).Stage(p.T, a.Method, a.PathAt(prefix), string(a.Body), token)
	return line
}

func (p planner) plan(a *api.Action) *api.Plan {
	p.Helper()
	if a == nil {
		p.Fatal("there is no action")
	}
	line := p.stage(api.PlanPrefix, "", a)
	if line.Plan == nil {
		p.Fatalf("plan of %s %s: %s", a.Path, a.Body, line.Reason)
	}
	return line.Plan
}

// apply applies an action's plan, and expects the result to have the same totals.
func (p planner) apply(a *api.Action) *api.Plan {
	p.Helper()
	planned := p.plan(a)
	line := p.stage(api.ApplyPrefix, planned.Token, a)
	if line.Result == nil || line.Error != "" || fmt.Sprint(line.Result.Totals) != fmt.Sprint(planned.Totals) {
		p.Fatalf("%s %s: planned %+v, and got %+v: %s", a.Path, a.Body, planned.Steps, line.Result, line.Reason)
	}
	return line.Result
}

func (p planner) wantRefusal(a *api.Action, text string) string {
	p.Helper()
	line := p.stage(api.ApplyPrefix, api.AnyPlan, a)
	if line.Result != nil || !strings.Contains(line.Reason, text) {
		p.Fatalf("%s %s: got %+v and %q, want a refusal with %q", a.Path, a.Body, line.Result, line.Reason, text)
	}
	return line.Reason
}

func (p planner) trail() []api.AuditChange { return auditPage(p.T, p.url+"/api/audit").Changes }

func actionOf(method, path, body string) *api.Action {
	return &api.Action{Method: method, Path: path, Body: []byte(body)}
}

func TestEachOfTwoMovesHasItsOwnUndo(t *testing.T) {
	s := startUndoSite(t)
	s.fill("own", 30)
	s.fill("a", 0)
	s.fill("b", 0)
	s.admin.do("POST", "/api/queues/%2F/own/move", `{"to_queue":"a","count":10}`)
	s.admin.do("POST", "/api/queues/%2F/own/move", `{"to_queue":"b","count":20}`)
	moves := s.admin.trail()[:2]
	if older := s.admin.plan(moves[1].Undo); older.Totals.Sent != 10 {
		t.Errorf("the undo of the older move has the steps %+v", older.Steps)
	}
	s.admin.apply(moves[0].Undo)
	s.WantReady("own", 20)
	s.WantReady("a", 10)
	if trail := s.admin.trail(); len(trail[0].Parts) != 1 || !trail[1].Undone || trail[2].Undone {
		t.Errorf("after the undo of the newer move, the trail is %+v", trail)
	}
	s.admin.apply(moves[1].Undo)
	s.WantReady("own", 30)
	s.WantReady("a", 0)
}

func TestAppliedPlanIsOneEntryThatOutlastsACrashAndCompaction(t *testing.T) {
	brokertest.NeedsProcess(t)
	s := startUndoSite(t)
	for _, name := range []string{"job.1", "job.2", "job.3", "purged"} {
		s.fill(name, 4)
	}
	s.fill("empty", 0)
	before := len(s.admin.trail())
	s.admin.apply(actionOf("DELETE", "/api/queues/%2F/empty/contents", ""))
	s.admin.wantRefusal(actionOf("DELETE", "/api/queues/%2F/purged?if-empty=true", ""), "not empty")
	purge := s.admin.apply(actionOf("DELETE", "/api/queues/%2F/purged/contents", ""))
	deletion := s.admin.apply(actionOf("DELETE", "/api/queues/%2F?match=job", ""))
	s.Process.Kill()
	s.Operate(t, "log", "compact")
	s.use(t, brokertest.Start(t, s.Dir, "--http", "127.0.0.1:0"))

	trail := s.admin.trail()
	if len(trail) != before+2 || len(trail[0].Parts) != 3 || trail[1].Operation != "queue.purge" || trail[1].Result != "4 messages purged" {
		t.Fatalf("the trail is %+v", trail)
	}
	for i, result := range []*api.Plan{deletion, purge} {
		if record := result.Undo.Action.Record(); record != trail[i].LSN || record != trail[i].Undo.Record() {
			t.Fatalf("the result's undo is %+v, and the entry is %+v", result.Undo, trail[i])
		}
		s.admin.apply(trail[i].Undo)
	}
	for _, name := range []string{"job.1", "job.2", "job.3", "purged"} {
		s.WantReady(name, 4)
	}
	if trail := s.admin.trail(); !trail[2].Undone || !trail[3].Undone {
		t.Errorf("after the undos, the trail is %+v", trail)
	}
	lines := s.Operate(t, "audit", "--json")
	if strings.Count(lines, `"did":"queue.delete"`) != 3 || strings.Contains(lines, "content-") {
		t.Errorf("the lines for programs are:\n%s", lines)
	}
}

func TestCompactionKeepsAHistoryTimeUnlessAllIsGivenUp(t *testing.T) {
	brokertest.NeedsProcess(t)
	s := startUndoSite(t)
	s.admin.do("PUT", "/api/policies/%2F/week", `{"pattern":"^kept","definition":{"history-time":"7d"}}`)
	for _, name := range []string{"kept", "other"} {
		s.fill(name, 1)
		s.Must(s.Fetch(name).Ack(false))
		s.WantReady(name, 0)
	}
	s.fill("purged", 1)
	s.admin.do("DELETE", "/api/queues/%2F/purged/contents", "")
	s.Disconnect()
	s.Stop()
	for _, c := range []struct {
		flag string
		want int
	}{{"--all=false", 2}, {"--all=false", 2}, {"--all", 0}} {
		s.Operate(t, "log", "compact", c.flag)
		if left := s.Operate(t, "log", "cat", "--kind", "publish"); strings.Count(left, "content-") != c.want || strings.Contains(left, "other") {
			t.Fatalf("with %s, the log has:\n%s", c.flag, left)
		}
	}
}

func TestUndoOfAPolicyPutsTheFormerBackAndRestoresEveryQueue(t *testing.T) {
	s := startUndoSite(t)
	const path = "/api/policies/%2F/cap"
	limit := func(n int) *api.Action {
		return actionOf("PUT", path, fmt.Sprintf(`{"pattern":"^q","definition":{"max-length":%d}}`, n))
	}
	s.fill("q1", 100)
	s.fill("q2", 15)
	s.admin.apply(limit(1000))
	former := s.admin.do("GET", path, "")
	s.admin.apply(limit(10))
	entry := s.admin.trail()[0]
	if entry.Operation != "policy.put" || len(entry.Parts) != 2 {
		t.Fatalf("the entry is %+v", entry)
	}
	later := s.admin.apply(limit(20))
	s.admin.wantRefusal(entry.Undo, "the policy has changed again")
	s.clerk.wantRefusal(later.Undo.Action, "no such loss")
	s.admin.apply(later.Undo.Action)
	if result := s.admin.apply(entry.Undo); result.Totals.Sent != 95 || result.Incomplete {
		t.Errorf("the result is %+v", result)
	}
	s.WantReady("q1", 100)
	s.WantReady("q2", 15)
	if now := s.admin.do("GET", path, ""); now != former {
		t.Errorf("the policy is %s, want %s", now, former)
	}
	if again := s.admin.apply(entry.Undo); len(again.Steps) != 0 {
		t.Errorf("a repeat has the steps %+v", again.Steps)
	}
}

func TestUndoOfAPolicyFromRabbitMQsRouteBringsBackExpiredMessagesAndQueues(t *testing.T) {
	s := startUndoSite(t)
	s.fill("q", 0)
	s.admin.do("PUT", "/api/policies/%2F/ttl", `{"pattern":"^q$","definition":{"message-ttl":0}}`)
	s.fill("q", 5)
	brokertest.Eventually(t, "the expiry", func() bool { return s.Ready("q") == 0 })
	s.admin.apply(s.admin.trail()[0].Undo)
	s.WantReady("q", 5)

	s.admin.do("PUT", "/api/policies/%2F/unused", `{"pattern":"^q$","definition":{"expires":1}}`)
	brokertest.Eventually(t, "the end of the queue", func() bool { return strings.TrimSpace(s.admin.do("GET", "/api/queues/%2F", "")) == "[]" })
	s.admin.apply(s.admin.trail()[0].Undo)
	s.WantReady("q", 5)
}

func TestUndoOfAPolicyCoversAllShards(t *testing.T) {
	c := startShardedCluster(t)
	admin := plannerAt(t, c.Nodes[0])
	result := admin.apply(actionOf("PUT", "/api/policies/events/age", `{"pattern":"^orders","definition":{"max-age":"1h"}}`))
	admin.apply(result.Undo.Action)
	for shard := range shardCount {
		if left := admin.do("GET", fmt.Sprint("/api/policies/events.", shard), ""); strings.TrimSpace(left) != "[]" {
			t.Errorf("shard %d has the policies %s", shard, left)
		}
	}
	publishToAll(c.dial(t, 0), 0, 2)
	result = admin.apply(actionOf("DELETE", "/api/stream/super-streams/events/orders", ""))
	if undone := admin.apply(result.Undo.Action); undone.Totals.Sent != 2*partitionCount {
		t.Errorf("the undo of the super stream's deletion is %+v", undone)
	}
}

func TestDeletionsOfRoutesStreamsAndHostsHaveTheirUndos(t *testing.T) {
	s := startUndoSite(t)
	s.fill("q", 1)
	s.admin.do("PUT", "/api/exchanges/%2F/x", `{"type":"direct"}`)
	s.admin.do("POST", "/api/bindings/%2F/e/x/q/q", `{"routing_key":"k"}`)
	s.admin.do("PUT", "/api/stream/super-streams/%2F/orders", `{"partitions":3}`)
	s.SendConfirmed("orders", "1", brokertest.Persistent("order"))
	s.admin.do("PUT", "/api/vhosts/shop", "")
	all := s.admin.do("GET", "/api/definitions", "")
	for _, path := range []string{"/api/bindings/%2F/e/x/q/q/k", "/api/exchanges/%2F/x", "/api/stream/super-streams/%2F/orders", "/api/vhosts/shop"} {
		s.admin.apply(actionOf("DELETE", path, ""))
		if result := s.admin.apply(s.admin.trail()[0].Undo); result.Incomplete || !s.admin.trail()[1].Undone {
			t.Errorf("%s: the result is %+v, and the trail %+v", path, result, s.admin.trail()[:2])
		}
		if now := s.admin.do("GET", "/api/definitions", ""); now != all {
			t.Fatalf("%s: the definitions are\n%s\nwant\n%s", path, now, all)
		}
	}
	s.WantReady("orders-1", 1)
}

func TestDeletionOfAShovelHasTheUndoOfItsBacklog(t *testing.T) {
	s := startUndoSite(t)
	s.admin.do("PUT", "/api/queues/%2F/full", `{"durable":true,"arguments":{"x-max-length":0,"x-overflow":"reject-publish"}}`)
	s.admin.do("PUT", "/api/parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-exchange":"amq.fanout","dest-uri":"amqp://","dest-queue":"full"}}`)
	var bindings []struct{ Destination string }
	isBound := func() bool {
		check(t, json.Unmarshal([]byte(s.admin.do("GET", "/api/exchanges/%2F/amq.fanout/bindings/source", "")), &bindings))
		return len(bindings) > 0
	}
	brokertest.Eventually(t, "the shovel's queue", isBound)
	backlog := bindings[0].Destination
	for range 3 {
		s.SendConfirmed("amq.fanout", "", brokertest.Persistent("waits"))
	}
	result := s.admin.apply(actionOf("DELETE", "/api/parameters/shovel/%2F/s", ""))
	brokertest.Eventually(t, "the end of the shovel's queue", func() bool { return !isBound() })
	s.admin.apply(result.Undo.Action)
	s.WantReady(backlog, 3)
}

func TestOrdinaryUserUndoesOnlyInOwnQueuesAndLearnsNothingOfOthers(t *testing.T) {
	s := startUndoSite(t)
	for _, name := range []string{"own", "own.late", "payroll"} {
		s.fill(name, 3)
	}
	s.admin.do("PUT", "/api/vhosts/other", "")
	foreign := s.admin.apply(actionOf("DELETE", "/api/queues/%2F/payroll", ""))
	last := s.admin.apply(actionOf("DELETE", "/api/vhosts/other", "")).Undo.Action.Record()
	unknown := s.clerk.wantRefusal(api.UndoOf("/", 1<<40), "no such loss")
	for record := range last + 1 {
		s.clerk.wantRefusal(api.UndoOf("/", record+1), unknown)
	}
	for _, path := range []string{"/api/queues/%2F/own/contents", "/api/queues/%2F/own"} {
		s.clerk.apply(s.clerk.apply(actionOf("DELETE", path, "")).Undo.Action)
		s.WantReady("own", 3)
	}
	s.admin.do("PUT", "/api/permissions/%2F/clerk", `{"configure":".*","write":".*","read":".*"}`)
	s.clerk.wantRefusal(foreign.Undo.Action, unknown) // the user could not read those messages when they were lost

	both := s.admin.apply(actionOf("DELETE", "/api/queues/%2F?match=own", ""))
	s.admin.do("PUT", "/api/permissions/%2F/clerk", `{"configure":".*","write":".*","read":"^own$"}`)
	if result := s.clerk.apply(both.Undo.Action); !result.Incomplete || result.Totals.Sent != 3 || strings.Contains(fmt.Sprint(result), "late") {
		t.Errorf("the result is %+v", result)
	}
	s.admin.apply(both.Undo.Action)
	s.WantReady("own", 3)
	s.WantReady("own.late", 3)
}

func TestPartialUndoIsIncompleteAndARepeatDoesTheRest(t *testing.T) {
	s := startUndoSite(t)
	s.fill("q", 4)
	undo := s.admin.apply(actionOf("DELETE", "/api/queues/%2F/q/contents", "")).Undo.Action
	s.admin.do("PUT", "/api/policies/%2F/cap", `{"pattern":"^q","definition":{"max-length":1}}`)
	if first := s.admin.apply(undo); !first.Incomplete || first.Totals.Sent != 1 || !strings.HasSuffix(s.admin.trail()[0].Result, "incomplete") {
		t.Errorf("the result is %+v", first)
	}
	s.admin.do("DELETE", "/api/policies/%2F/cap", "")
	if rest := s.admin.apply(undo); rest.Incomplete || rest.Totals.Sent != 3 {
		t.Errorf("the repeat's result is %+v", rest)
	}
	s.WantReady("q", 4)
}

func TestTokenOfAnUndoKeepsToItsLossAfterAChangeOfLeader(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t)
	n, undo := c.Nodes[0], actionOf("POST", "/api/undo/%2F", `{"queue":"q"}`)
	admin := plannerAt(t, n)
	storeThrough(t, n, "first")
	admin.do("DELETE", "/api/queues/%2F/q/contents", "")
	token := admin.plan(undo).Token
	storeThrough(t, n, "second")
	admin.do("DELETE", "/api/queues/%2F/q/contents", "")
	var status api.ClusterStatus
	untilAnswered(t, n, "GET", "/api/cluster", nil, &status)
	next := c.Nodes[slices.IndexFunc(c.Nodes, func(n *brokertest.Node) bool { return n.Name != status.Leader })]
	untilAnswered(t, n, "POST", "/api/cluster/transfer", map[string]string{"node": next.Name}, nil)
	untilAnswered(t, next, "GET", "/api/queues/%2F/q", nil, nil)
	if line := plannerAt(t, next).stage(api.ApplyPrefix, token, undo); line.Result == nil {
		t.Fatal(line.Reason)
	}
	wantStored(t, next, "first")
}

func TestRescueKeepsToItsSelectionAndItsPlan(t *testing.T) {
	s := startUndoSite(t)
	s.admin.do("PUT", "/api/vhosts/prod", "")
	prod := s.As("guest", "guest", "prod").Connect(t)
	prod.ConfirmMode()
	for _, key := range []string{"order.new", "refund.new", "order.paid"} {
		s.SendConfirmed("amq.topic", key, amqp.Publishing{Body: []byte(key)})
		prod.SendConfirmed("amq.topic", key, amqp.Publishing{Body: []byte("of prod")})
	}
	rescue := actionOf("POST", "/api/rescue/%2F", `{"select":{"key":"order.*"}}`)
	if unbound := s.admin.apply(rescue); !unbound.Incomplete || unbound.Totals.Skipped != 2 {
		t.Errorf("without a binding, the result is %+v", unbound)
	}
	s.fill("out", 0)
	s.Bind("out", "#", "amq.topic", nil)
	planned := s.admin.plan(rescue)
	s.Must(s.QueueUnbind("out", "#", "amq.topic", nil))
	s.SendConfirmed("amq.topic", "order.late", amqp.Publishing{Body: []byte("after the plan")})
	s.Bind("out", "#", "amq.topic", nil)
	if line := s.admin.stage(api.ApplyPrefix, planned.Token, rescue); line.Result == nil || len(planned.Filters) != 1 || len(planned.Samples) != 2 {
		t.Fatalf("planned %+v: %s", planned, line.Reason)
	}
	s.WantBodies("out", "order.new", "order.paid")
}

func TestSeekWarnsOfDeadLettersInAHostThatWasBroughtBack(t *testing.T) {
	s := startUndoSite(t)
	s.fill("dead", 0)
	s.admin.do("PUT", "/api/policies/%2F/letters", `{"pattern":"^q","definition":{"dead-letter-exchange":"","dead-letter-routing-key":"dead"}}`)
	s.fill("q", 1)
	s.Must(s.Fetch("q").Reject(false))
	brokertest.Eventually(t, "the dead letter", func() bool { return s.Ready("dead") == 1 })
	s.Disconnect()
	s.admin.apply(s.admin.apply(actionOf("DELETE", "/api/vhosts/%2F", "")).Undo.Action)
	if p := s.admin.plan(actionOf("POST", "/api/queues/%2F/q/seek", `{"to":0}`)); !strings.Contains(fmt.Sprint(p.Notes), "copies that stay in queue dead") {
		t.Errorf("the plan is %+v", p)
	}
}

func TestAuditTrailTellsTracingFromACreation(t *testing.T) {
	s := startUndoSite(t)
	s.admin.do("PUT", "/api/vhosts/shop", `{}`)
	s.admin.do("PUT", "/api/vhosts/shop", `{"tracing":true}`)
	var got []string
	for _, c := range auditPage(t, s.admin.url+"/api/audit?name=shop").Changes {
		got = append(got, c.Operation+" "+c.Detail)
	}
	if !slices.Equal(got, []string{"vhost.update tracing on", "vhost.create "}) {
		t.Errorf("the trail is %q", got)
	}
}
