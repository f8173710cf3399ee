package admin_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// stageOf sends a request to a stage of an action, and returns the last line of its answer.
func (f *fixture) stageOf(status int, prefix, method, path, body string) (line api.PlanLine) {
	f.Helper()
	text := strings.TrimSpace(f.want(status, method, prefix+strings.TrimPrefix(path, "/api"), body))
	if err := json.Unmarshal([]byte(text[strings.LastIndexByte(text, '\n')+1:]), &line); err != nil {
		f.Fatalf("%s %s: %v: %.300s", method, path, err, text)
	}
	return line
}

// wantSettingPlan expects a plan with exactly these steps and notes. Side effects begin with "!".
func (f *fixture) wantSettingPlan(method, path, body string, want ...string) *api.Plan {
	f.Helper()
	p := f.stageOf(http.StatusOK, api.PlanPrefix, method, path, body).Plan
	if p == nil {
		f.FailNow()
	}
	var got []string
	for _, s := range p.Steps {
		if s.SideEffect {
			s.Text = "!" + s.Text
		}
		got = append(got, s.Text)
	}
	if got, want := strings.Join(append(got, p.Notes...), "\n"), strings.Join(want, "\n"); got != want {
		f.Errorf("%s %s:\n%s\nwant:\n%s", method, path, got, want)
	}
	return p
}

func (f *fixture) applyWith(token string, status int, method, path, body string) api.PlanLine {
	f.Helper()
	f.headers = map[string]string{api.TokenHeader: token}
	defer func() { f.headers = nil }()
	return f.stageOf(status, api.ApplyPrefix, method, path, body)
}

func (f *fixture) fillQueueIn(vhost, queue string, n int) {
	f.Helper()
	f.ask("PUT", "/api/queues/"+vhost+"/"+queue, "{}")
	for range n {
		f.want(http.StatusOK, "POST", "/api/exchanges/"+vhost+"/amq.default/publish",
			`{"routing_key":"`+queue+`","payload":"x","payload_encoding":"string","properties":{}}`)
	}
}

func (f *fixture) wantDepth(vhost, queue string, n int) {
	f.Helper()
	if got := get[struct{ Messages int }](f, "/api/queues/"+vhost+"/"+queue).Messages; got != n {
		f.Errorf("queue %s has %d messages, want %d", queue, got, n)
	}
}

func TestPolicyLosesNoMoreThanItsPlan(t *testing.T) {
	for _, route := range [][3]string{
		{"/api/policies/%2F/cap", "%s", "policy"},
		{"/api/operator-policies/%2F/cap", "%s", "operator policy"},
		{"/api/parameters/operator_policy/%2F/cap", `{"value":%s}`, "operator policy"},
	} {
		f := newFixture(t)
		f.want(http.StatusCreated, "PUT", "/api/vhosts/other", "")
		f.fillQueueIn("other", "q", 5)
		f.fillQueueIn("%2F", "q", 3)
		path, body := route[0], fmt.Sprintf(route[1], `{"pattern":"^q$","apply-to":"queues","definition":{"max-length":2}}`)
		p := f.wantSettingPlan("PUT", path, body,
			route[2]+` "cap" would be set: apply-to 'queues', max-length 2, pattern '^q$', priority 0`,
			route[2]+` "cap" would be applied to queue "q"`,
			`!1 of 3 messages would be dropped from queue "q"`)
		if line := f.applyWith("", http.StatusConflict, "PUT", path, body); line.Error != api.NeedsConsent || p.Undo.Reach != api.NoUndo { // it keeps no history
			t.Errorf("without a token: %+v; undo %+v", line, p.Undo)
		}
		if len(p.Samples) != 1 {
			t.Errorf("samples %+v", p.Samples)
		}
		f.fillQueueIn("%2F", "q", 4)
		line := f.applyWith(p.Token, http.StatusConflict, "PUT", path, body)
		f.wantDepth("%2F", "q", 7)
		if result := f.applyWith(line.Plan.Token, http.StatusOK, "PUT", path, body).Result; result.Totals.Lost != 5 {
			t.Errorf("result %+v", result)
		}
		f.wantDepth("%2F", "q", 2)
		f.wantDepth("other", "q", 5)
		f.wantSettingPlan("PUT", path, body)
	}
}

func TestPlanNamesThePolicyThatIsDisplacedOrWins(t *testing.T) {
	f := newFixture(t)
	f.fillQueueIn("%2F", "a", 3)
	f.fillQueueIn("%2F", "b", 0)
	f.want(http.StatusCreated, "PUT", "/api/policies/%2F/middle", `{"pattern":"","apply-to":"queues","definition":{"message-ttl":90000,"max-length":9}}`)
	const body = `{"pattern":"^a$","definition":{"max-length":9}}`
	f.wantSettingPlan("PUT", "/api/policies/%2F/first", body,
		`policy "first" would be set: apply-to 'all', max-length 9, pattern '^a$', priority 0`,
		`policy "first" would be applied to queue "a"`,
		`!the settings of policy "middle" (message-ttl 90000) would be taken from queue "a", because only one policy applies`)
	f.wantSettingPlan("PUT", "/api/policies/%2F/strict", `{"pattern":"^a$","definition":{"max-length":1}}`,
		`policy "strict" would be set: apply-to 'all', max-length 1, pattern '^a$', priority 0`,
		`The policy "strict" applies to nothing in vhost "/": policy "middle" wins for queue "a". Only the one with the highest priority applies, and the name decides a tie.`)
	f.wantSettingPlan("PUT", "/api/policies/%2F/middle", `{"pattern":"","apply-to":"queues","definition":{"max-length":8,"last-value-key":"k"}}`,
		`policy "middle" would be changed: max-length from 9 to 8; without message-ttl 90000; with last-value-key 'k'`,
		`policy "middle" would be applied to 2 queues, such as "a"`,
		`!up to 2 of 3 messages would be replaced in queue "a" by newer ones with the same header "k"`)
	f.want(http.StatusCreated, "PUT", "/api/policies/%2F/strict", `{"pattern":"^a$","definition":{"max-length":1}}`)
	f.wantSettingPlan("DELETE", "/api/policies/%2F/middle", "",
		`policy "middle" would be deleted: apply-to 'queues', max-length 9, message-ttl 90000, pattern '', priority 0`,
		`policy "strict" would be applied to queue "a"`,
		`the settings of policy "middle" (max-length 9, message-ttl 90000) would be taken from queue "a"`,
		`the settings of policy "middle" (max-length 9, message-ttl 90000) would be taken from queue "b"`,
		`!2 of 3 messages would be dropped from queue "a"`)
	f.want(http.StatusNotFound, "DELETE", "/api/plans/policies/%2F/missing", "")
	f.want(http.StatusBadRequest, "PUT", "/api/plans/policies/%2F/bad", `{"pattern":"","definition":{"max-lenght":1}}`)
}

func TestTokenEndsWhenTheSettingHasChanged(t *testing.T) {
	f := newFixture(t)
	const path = "/api/global-parameters/colour"
	f.want(http.StatusCreated, "PUT", path, `{"value":"red"}`)
	p := f.wantSettingPlan("DELETE", path, "", `global parameter "colour" would be deleted: value "red"`)
	f.want(http.StatusNoContent, "PUT", path, `{"value":"blue"}`)
	f.applyWith(p.Token, http.StatusConflict, "DELETE", path, "")
	f.want(http.StatusOK, "GET", path, "")
}

func TestPlanOfAnImportNamesItsHostsLossesAndSkips(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/vhosts/prod", "")
	f.fillQueueIn("prod", "q", 4)
	f.addUser("root", []string{"administrator"}) // without permissions in prod
	f.user = "root"
	f.want(http.StatusUnauthorized, "PUT", "/api/plans/policies/prod/cap", `{"pattern":"","definition":{"max-length":1}}`)
	const file = `{"rabbit_version":"4.1.0","original_vhost_name":"prod",
"policies":[{"name":"cap","pattern":"^q$","definition":{"max-length":1}}],
"queues":[{"name":"new","durable":true,"auto_delete":false,"arguments":{}}],
"bindings":[{"source":"gone","destination":"q","destination_type":"queue","routing_key":"","arguments":{}}]}`
	p := f.wantSettingPlan("POST", "/api/definitions", file,
		`a part of the file would be skipped: definitions:4:13: bindings[0]: no exchange 'gone' in vhost 'prod'`,
		`policy "cap" would be set: apply-to 'all', max-length 1, pattern '^q$', priority 0`,
		`policy "cap" would be applied to queue "q"`,
		`!3 of 4 messages would be dropped from queue "q"`,
		`1 queue would be created`)
	if fmt.Sprint(p.VHosts) != "[prod]" {
		t.Errorf("virtual hosts %v", p.VHosts)
	}
	f.wantDepth("prod", "q", 4)
	if result := f.applyWith(p.Token, http.StatusOK, "POST", "/api/definitions", file).Result; result.Steps[0].Kind != api.Skips {
		t.Errorf("result %+v", result)
	}
	f.wantDepth("prod", "q", 1)

	const guest = `{"users":[{"name":"guest","password":"new","tags":"monitoring"}],
"permissions":[{"user":"guest","vhost":"prod","configure":"^$","write":".*","read":".*"}]}`
	f.wantSettingPlan("POST", "/api/definitions", guest,
		`user "guest" would be changed: another password; without tag administrator; with tag monitoring`,
		`the permissions of user "guest" would be changed: configure from '.*' to '^$'`)
	f.wantSettingPlan("POST", "/api/definitions/prod", guest,
		`the list "users" would be skipped, because the file goes into one virtual host`,
		`the list "permissions" would be skipped, because the file goes into one virtual host`)
	f.want(http.StatusBadRequest, "POST", "/api/plans/definitions", `{"permissions":[{"user":"nobody","vhost":"prod","configure":"","write":"","read":""}]}`)
}

func TestLosingTheLastAdministratorNeedsConsent(t *testing.T) {
	for _, request := range [][3]string{
		{"DELETE", "/api/users/guest", ""},
		{"POST", "/api/users/bulk-delete", `{"users":["guest"]}`},
		{"PUT", "/api/users/guest", `{"tags":"monitoring"}`},
		{"POST", "/api/definitions", `{"users":[{"name":"guest","password":"guest","tags":""}]}`},
	} {
		f := newFixture(t)
		method, path, body := request[0], request[1], request[2]
		if line := f.applyWith("", http.StatusConflict, method, path, body); line.Error != api.NeedsConsent {
			t.Errorf("%s %s: %+v", method, path, line)
		}
		f.addUser("ann", []string{"administrator"})
		if line := f.applyWith("", http.StatusOK, method, path, body); line.Result == nil { // although its user has just lost the right
			t.Errorf("%s %s: %+v", method, path, line)
		}
		f.want(http.StatusUnauthorized, "GET", "/api/users", "")
	}
}

func TestPlanShowsTheBindingsThatGoWithAPermission(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"management"}, "/")
	f.user = "ann"
	f.fillQueueIn("%2F", "mine", 0)
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/amq.direct/q/mine", `{"routing_key":"k"}`)
	f.want(http.StatusUnauthorized, "DELETE", "/api/plans/users/guest", "")
	f.user = "guest"
	const path, body = "/api/permissions/%2F/ann", `{"configure":".*","write":".*","read":"^mine$"}`
	p := f.wantSettingPlan("PUT", path, body,
		`the permissions of user "ann" would be changed: read from '.*' to '^mine$'`,
		`the binding from exchange "amq.direct" to queue "mine" with key "k" would be suspended, until its user may read those messages again`)
	f.want(http.StatusOK, "GET", "/api/bindings/%2F/e/amq.direct/q/mine/k", "")
	f.applyWith(p.Token, http.StatusOK, "PUT", path, body)
	if !get[struct{ Suspended bool }](f, "/api/bindings/%2F/e/amq.direct/q/mine/k").Suspended {
		t.Error("the binding is not listed as suspended")
	}
	if export := f.want(http.StatusOK, "GET", "/api/definitions", ""); strings.Contains(export, "amq.direct") {
		t.Errorf("the export has the suspended binding: %s", export)
	}
	f.wantSettingPlan("DELETE", "/api/users/ann", "",
		`user "ann" would be deleted: password, tag management`,
		`the permissions of user "ann" would be deleted: configure '.*', read '^mine$', write '.*'`)
}

func TestPlansOfAHostsSettings(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/vhosts/shop", `{"description":"old","protected_from_deletion":true}`)
	f.want(http.StatusNoContent, "PUT", "/api/vhost-limits/shop/max-queues", `{"value":5}`)
	f.want(http.StatusCreated, "PUT", "/api/topic-permissions/shop/guest", `{"exchange":"amq.topic","write":"^a","read":"^b"}`)
	f.wantSettingPlan("PUT", "/api/vhosts/shop", `{"description":""}`, `virtual host "shop" would be changed: without description 'old'`)
	f.wantSettingPlan("DELETE", "/api/vhosts/shop/deletion/protection", "", `virtual host "shop" would be changed: without deletion protection`)
	f.wantSettingPlan("DELETE", "/api/vhost-limits/shop/max-queues", "", `the limits of virtual host "shop" would be changed: without max-queues 5`)
	f.wantSettingPlan("DELETE", "/api/topic-permissions/shop/guest", "",
		`the topic permissions of user "guest" for exchange "amq.topic" would be deleted: read '^b', write '^a'`)
	f.want(http.StatusPreconditionFailed, "DELETE", "/api/vhosts/shop", "")
}

func TestPlanOfRemovingANode(t *testing.T) {
	f, c := newFixture(t), healthyCluster()
	f.api.Cluster = c
	f.wantSettingPlan("DELETE", "/api/cluster/members/a", "",
		`node "a" would be removed from the cluster, with its replicas and its clients' connections`,
		"Without this node, the cluster stops if one more fails.")
	f.want(http.StatusConflict, "DELETE", "/api/plans/cluster/members/b", "")
	c.status.Members[2].Up = false
	f.want(http.StatusConflict, "DELETE", "/api/plans/cluster/members/a", "")
	f.applyWith("", http.StatusOK, "DELETE", "/api/cluster/members/c", "")
	if fmt.Sprint(c.asked) != "[remove c]" {
		t.Errorf("the cluster was asked to %v", c.asked)
	}
}

func TestConditionalPutFailsIfTheSettingsHaveChanged(t *testing.T) {
	f := newFixture(t)
	for _, route := range [][2]string{
		{"/api/vhosts/v", `{"description":"%d"}`},
		{"/api/policies/v/p", `{"pattern":"","definition":{"max-length":%d}}`},
		{"/api/operator-policies/v/p", `{"pattern":"","definition":{"max-length":%d}}`},
		{"/api/parameters/federation-upstream/v/u", `{"value":{"uri":"amqp:///v","max-hops":%d}}`},
		{"/api/global-parameters/g", `{"value":%d}`},
		{"/api/users/u", `{"password_hash":"","tags":"t%d"}`},
		{"/api/permissions/v/u", `{"configure":"%d","write":"","read":""}`},
	} {
		path := route[0]
		put := func(status int, header, tag string, n int) {
			t.Helper()
			f.headers = map[string]string{header: tag}
			if status == http.StatusPreconditionFailed {
				f.want(status, "PUT", "/api/plans"+path[len("/api"):], fmt.Sprintf(route[1], n))
				f.want(status, "PUT", "/api/plans/apply"+path[len("/api"):], fmt.Sprintf(route[1], n))
			}
			f.want(status, "PUT", path, fmt.Sprintf(route[1], n))
			f.headers = nil
		}
		put(http.StatusPreconditionFailed, "If-Match", "*", 1)
		put(http.StatusCreated, "If-None-Match", "*", 1)
		put(http.StatusPreconditionFailed, "If-None-Match", "*", 2)
		tag := f.ask("GET", path, "").Header().Get("ETag")
		put(http.StatusNoContent, "If-Match", tag, 2)
		put(http.StatusPreconditionFailed, "If-Match", tag, 3)

		f.headers = map[string]string{"If-Match": f.ask("GET", path, "").Header().Get("ETag")}
		var saved atomic.Int32
		var editors sync.WaitGroup
		for i := range 8 {
			editors.Go(func() {
				if f.ask("PUT", path, fmt.Sprintf(route[1], 3+i)).Code == http.StatusNoContent {
					saved.Add(1)
				}
			})
		}
		editors.Wait()
		if f.headers = nil; saved.Load() != 1 {
			t.Errorf("%s: %d editors have saved the same version", path, saved.Load())
		}
	}
}

func TestHiddenPasswordStaysOnlyForItsHostAndThoseWhoMaySeeIt(t *testing.T) {
	f := newFixture(t)
	const path = "/api/parameters/shovel/%2F/s" // no bridges run in this fixture
	shovel := func(uri, queue string) string {
		return fmt.Sprintf(`{"value":{"src-uri":"amqp://","src-queue":"q","dest-uri":%q,"dest-queue":%q}}`, uri, queue)
	}
	f.want(http.StatusCreated, "PUT", path, shovel("amqp://ann:secret@far.invalid/a", "old"))
	f.wantSettingPlan("PUT", path, shovel("amqp://ann:****@far.invalid/a", "old"))
	f.wantSettingPlan("PUT", path, shovel("amqp://ann:other@far.invalid/a", "old"), `shovel "s" would be changed: another password`)
	f.want(http.StatusBadRequest, "PUT", path, shovel("amqp://ann:****@near.invalid/a", "old"))
	f.want(http.StatusNoContent, "PUT", path, shovel("amqp://ann:****@far.invalid/b", "new"))
	if text := f.want(http.StatusOK, "GET", path, ""); !strings.Contains(text, "ann:secret@far.invalid/b") {
		t.Errorf("the shovel is now %s", text)
	}
	f.addUser("bob", []string{"policymaker"}, "/")
	f.user = "bob"
	f.want(http.StatusBadRequest, "PUT", path, shovel("amqp://ann:****@far.invalid/b", "new"))
	for _, guess := range []string{"secret", "wrong"} {
		f.wantSettingPlan("PUT", path, shovel("amqp://ann:"+guess+"@far.invalid/b", "new"), `shovel "s" would be changed: owner from 'guest' to 'bob'`)
	}
}

func TestPlanOfAPolicyCoversAllShards(t *testing.T) {
	g, _ := newGroups(t)
	g.of[0].want(http.StatusCreated, "PUT", "/api/vhosts/wide", `{"shards":2}`)
	v, _ := g.of[0].broker.Access().VHost("wide")
	f := g.of[v.Shards[0]]
	f.want(http.StatusNoContent, "PUT", "/api/stream/super-streams/wide/s", `{"partitions":2}`)
	f.want(http.StatusCreated, "PUT", "/api/policies/wide/privacy", `{"pattern":"","apply-to":"streams","definition":{"max-age":"30D"}}`)
	const path, body = "/api/policies/wide/cold", `{"pattern":"^s-1$","definition":{"max-length-bytes":1000000}}`
	p := f.wantSettingPlan("PUT", path, body,
		`policy "cold" would be set: apply-to 'all', max-length-bytes 1000000, pattern '^s-1$', priority 0`,
		`policy "cold" would be applied to queue "s-1"`,
		`!the settings of policy "privacy" (max-age '30D') would be taken from queue "s-1", because only one policy applies`)
	g.down[v.Shards[1]].Store(true)
	f.applyWith(p.Token, http.StatusServiceUnavailable, "PUT", path, body)
	f.want(http.StatusNotFound, "GET", path, "")
	g.down[v.Shards[1]].Store(false)
	f.applyWith(p.Token, http.StatusOK, "PUT", path, body)
	f.want(http.StatusOK, "GET", path, "")
}

func TestUserCanBeDeletedWhileAGroupIsDown(t *testing.T) {
	g, _ := newGroups(t)
	g.down[2].Store(true)
	result := g.of[0].applyWith("", http.StatusOK, "DELETE", "/api/users/tenant", "").Result
	if fmt.Sprint(result.Notes) != "[Not all effects are listed, because group 2 has no leader that answers.]" {
		t.Errorf("result %+v", result)
	}
	g.of[0].want(http.StatusNotFound, "GET", "/api/users/tenant", "")
}

func TestDeclarationCanRefuseAnExistingName(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/api/queues/%2F/new", "/api/exchanges/%2F/new"} {
		f.headers = map[string]string{"If-None-Match": "*"}
		f.want(http.StatusCreated, "PUT", path, "{}")
		f.want(http.StatusPreconditionFailed, "PUT", path, "{}")
		f.headers = nil
		f.want(http.StatusNoContent, "PUT", path, "{}")
	}
}

func TestUpstreamTakesOnlyItsOwnPoliciesAlong(t *testing.T) {
	const upstream, policies = "/api/parameters/federation-upstream/%2F/hq", "/api/policies/%2F/federate-hq-"
	for _, c := range []struct {
		query, queues string
		kept          int
	}{
		{"", `"federation-upstream":"hq"`, 2},
		{"?policies=true", `"federation-upstream":"hq"`, 0},
		{"?policies=true", `"federation-upstream":"hq","max-length":5`, 1},
		{"?policies=true", `"federation-upstream":"other"`, 1},
	} {
		f := newFixture(t)
		f.want(http.StatusCreated, "PUT", upstream, `{"value":{"uri":"amqp://"}}`)
		f.want(http.StatusCreated, "PUT", policies+"exchanges", `{"pattern":"^x$","definition":{"federation-upstream":"hq","additive":true}}`)
		f.want(http.StatusCreated, "PUT", policies+"queues", `{"pattern":"^q$","definition":{`+c.queues+`}}`)
		p := f.stageOf(http.StatusOK, api.PlanPrefix, "DELETE", upstream+c.query, "").Plan
		f.applyWith(p.Token, http.StatusOK, "DELETE", upstream+c.query, "")
		if kept := len(get[[]any](f, "/api/policies")); kept != c.kept || len(p.Steps) != 3-c.kept {
			t.Errorf("%+v: %d policies are left after the steps %+v", c, kept, p.Steps)
		}
	}
}

func TestDisplacingAPolicyNeedsConsentOnlyIfMessagesMayThenBeDropped(t *testing.T) {
	const letters, rejects = `"dead-letter-exchange":"amq.fanout"`, `"max-length":9,"overflow":"reject-publish"`
	for _, c := range []struct {
		old, next string
		messages  int
		asks      bool
	}{
		{letters, `"max-length":9`, 0, false},
		{letters, `"max-length":9`, 1, true},
		{letters, `"dead-letter-exchange":"amq.topic"`, 1, false},
		{rejects, `"max-length":9`, 0, false},
		{rejects, `"max-length":9`, 1, true},
		{rejects, `"message-ttl":90000`, 1, false},
		{`"max-length":5`, `"max-length":9`, 1, false},
	} {
		f := newFixture(t)
		f.fillQueueIn("%2F", "q", c.messages)
		f.want(http.StatusCreated, "PUT", "/api/policies/%2F/old", `{"pattern":"","definition":{`+c.old+`}}`)
		next := `"pattern":"","priority":1,"definition":{` + c.next + `}`
		for _, request := range [][3]string{
			{"PUT", "/api/policies/%2F/next", `{` + next + `}`},
			{"POST", "/api/definitions", `{"policies":[{"vhost":"/","name":"next",` + next + `}]}`},
		} {
			if p := f.stageOf(http.StatusOK, api.PlanPrefix, request[0], request[1], request[2]).Plan; p.NeedsConsent != c.asks {
				t.Errorf("%+v by %s: %+v", c, request[1], p.Steps)
			}
		}
	}
}
