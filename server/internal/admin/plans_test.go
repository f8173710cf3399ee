package admin_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// stage sends an action, written as "METHOD /path body", below a prefix, and returns the last line of the answer.
func (f *fixture) stage(status int, prefix, action, token string) (line api.PlanLine) {
	f.Helper()
	method, rest, _ := strings.Cut(action, " ")
	path, body, _ := strings.Cut(rest, " ")
	if f.headers == nil {
		f.headers = map[string]string{}
	}
	f.headers[api.TokenHeader] = token
	defer delete(f.headers, api.TokenHeader)
	text := strings.TrimSpace(f.want(status, method, prefix+path, body))
	if err := json.Unmarshal([]byte(text[strings.LastIndexByte(text, '\n')+1:]), &line); err != nil || f.Failed() {
		f.Fatalf("%s: %v: %s", action, err, text)
	}
	return line
}

func (f *fixture) planned(action string) *api.Plan {
	f.Helper()
	return f.stage(http.StatusOK, api.PlanPrefix, action, "").Plan
}

func (f *fixture) applied(action, token string) *api.Plan {
	f.Helper()
	return f.stage(http.StatusOK, api.ApplyPrefix, action, token).Result
}

// refusedApply expects an error of a kind, and returns the new plan.
func (f *fixture) refusedApply(kind, action, token string) *api.Plan {
	f.Helper()
	line := f.stage(http.StatusConflict, api.ApplyPrefix, action, token)
	if line.Error != kind || line.Plan == nil {
		f.Fatalf("%s: %+v, want %s with a plan", action, line, kind)
	}
	return line.Plan
}

func (f *fixture) fillQueue(name string, payloads ...string) {
	f.Helper()
	f.ask("PUT", "/api/queues/%2F/"+name, "{}")
	for _, payload := range payloads {
		f.publish(name, payload)
	}
}

const (
	purgeAction  = "DELETE /queues/%2F/q/contents"
	deleteAction = "DELETE /queues/%2F/q"
)

func TestAPlannedPurgeLeavesLaterMessages(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "first", "second")
	f.schedule("early")
	p := f.planned(purgeAction)
	if p.Totals.Lost != 3 || p.Samples[0].Body != "first" || p.Undo.Reach == "" || f.messages("q") != 3 {
		t.Fatalf("plan: %+v", p)
	}
	f.publish("q", "third")
	f.schedule("late")
	for _, want := range []int{3, 0} { // a repeat does only the rest
		if result := f.applied(purgeAction, p.Token); result.Totals.Lost != want || f.messages("q") != 2 {
			t.Errorf("%d are left after %+v", f.messages("q"), result)
		}
	}
	f.wantWaiting("", "late")
	f.want(http.StatusOK, "POST", "/api/undo/%2F", `{"queue": "q"}`)
	if n := f.messages("q"); n != 5 {
		t.Errorf("%d messages after the undo", n)
	}
}

func TestADeletionIsRefusedIfItHasGrown(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "first")
	old := f.planned(deleteAction)
	f.publish("q", "second")
	now := f.refusedApply(api.PlanChanged, deleteAction, old.Token)
	if now.Totals.Lost != 2 || f.messages("q") != 2 {
		t.Fatalf("the new plan: %+v", now)
	}
	f.publish("q", "third")
	f.headers[api.GrowthHeader] = "true"
	if result := f.applied(deleteAction, now.Token); result.Totals.Lost != 3 {
		t.Errorf("result: %+v", result)
	}
	f.fillQueue("q") // another queue, with fewer messages
	f.refusedApply(api.PlanChanged, deleteAction, now.Token)
	f.refusedApply(api.PlanChanged, purgeAction, "damaged")
}

func TestABoundIsCheckedWithTheRemoval(t *testing.T) {
	c := coretest.Open(t).Client()
	c.Send(c.Durable("q"), "first", "second")
	bound := topology.Bound{Queue: c.Host.QueueNamed("q").ID, Messages: 1, UpTo: c.F.Broker.Log().Last()}
	_, purging := c.PurgeWithin("q", bound)
	_, deleting := c.DeleteQueueWithin("q", topology.Conditions{}, bound)
	if !errors.Is(purging, topology.ErrBeyondBound) || !errors.Is(deleting, topology.ErrBeyondBound) || c.Ready("q") != 2 {
		t.Errorf("purge: %v; deletion: %v", purging, deleting)
	}
}

func TestATokenIsForOneUserAndOneRequest(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "first")
	f.fillQueue("other")
	f.addUser("team", []string{"management"}, "/")
	token := f.planned(purgeAction).Token
	f.stage(http.StatusBadRequest, api.ApplyPrefix, deleteAction, token)
	f.stage(http.StatusBadRequest, api.ApplyPrefix, "DELETE /queues/%2F/other/contents", token)
	f.user = "team"
	f.stage(http.StatusBadRequest, api.ApplyPrefix, purgeAction, token)
	f.stage(http.StatusNotFound, api.PlanPrefix, "PUT /queues/%2F/new {}", "")
	f.stage(http.StatusNotFound, api.StopPrefix, purgeAction, token)
	if n := f.messages("q"); n != 1 {
		t.Errorf("%d messages", n)
	}
}

func TestSamplesNeedTheRightToRead(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "secret")
	f.addUser("team", []string{"management"}, "/")
	f.want(http.StatusNoContent, "PUT", "/api/permissions/%2F/team", `{"configure": ".*", "write": "", "read": ""}`)
	f.user = "team"
	if p := f.planned(deleteAction); p.Totals.Lost != 1 || len(p.Samples) > 0 {
		t.Errorf("plan: %+v", p)
	}
}

func TestDelayedMessagesOfAnAutoDeleteExchangeNeedConsent(t *testing.T) {
	for _, action := range []string{deleteAction, "DELETE /bindings/%2F/e/later/q/q/~", "DELETE /queues/%2F?match=^q$"} {
		f := newFixture(t)
		f.fillQueue("q")
		f.want(http.StatusCreated, "PUT", "/api/exchanges/%2F/later", `{"type": "x-delayed-message", "auto_delete": true, "arguments": {"x-delayed-type": "fanout"}}`)
		f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/later/q/q", "{}")
		f.want(http.StatusOK, "POST", "/api/exchanges/%2F/later/publish",
			`{"properties": {"headers": {"x-delay": 3600000}}, "routing_key": "", "payload": "order", "payload_encoding": "string"}`)
		p := f.refusedApply(api.NeedsConsent, action, "")
		if result := f.applied(action, p.Token); p.Totals.Lost != 1 || result.Totals.Lost != 1 {
			t.Errorf("%s: plan %+v, result %+v", action, p, result)
		}
		f.want(http.StatusNotFound, "GET", "/api/exchanges/%2F/later", "")
	}
}

func TestAPolicysPlanFollowsItsDeadLetters(t *testing.T) {
	for _, c := range []struct{ exchange, deadArguments, want string }{
		{"", `"x-max-length": 4`, `up to 2 messages would be dropped from queue "dead"`},
		{"amq.direct", `"x-max-length": 4, "x-overflow": "reject-publish"`, `up to 2 messages would be refused by queue "dead"`},
		{"amq.direct", `"x-max-length": 6`, `4 of 5 messages would be dead-lettered from queue "q"\n$`},
		{"absent", `"x-max-length": 4`, `4 of 5 messages would be dropped from queue "q", whose dead letters reach no queue\n$`},
	} {
		f := newFixture(t)
		f.want(http.StatusCreated, "PUT", "/api/queues/%2F/dead", `{"arguments": {`+c.deadArguments+`}}`)
		f.want(http.StatusCreated, "PUT", "/api/queues/%2F/q", `{"arguments": {"x-dead-letter-exchange": "`+c.exchange+`", "x-dead-letter-routing-key": "dead"}}`)
		f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/amq.direct/q/dead", `{"routing_key": "dead"}`)
		f.fillQueue("dead", "1", "2")
		f.fillQueue("q", "1", "2", "3", "4", "5")
		text := ""
		for _, s := range f.planned(`PUT /policies/%2F/cap {"pattern": "^q$", "definition": {"max-length": 1}}`).Steps {
			text += s.Text + "\n"
		}
		if !regexp.MustCompile(c.want).MatchString(text) {
			t.Errorf("%+v:\n%s", c, text)
		}
	}
}

func TestAPlanSaysIfItsUserCannotUndoIt(t *testing.T) {
	f := newFixtureWith(t, broker.Config{RetainBytes: 1 << 30})
	f.fillQueue("q", "first")
	f.addUser("team", []string{"management"}, "/")
	for read, action := range map[string]string{".*": purgeAction, "": strings.Replace(purgeAction, "/contents", "", 1)} {
		f.user = "guest"
		f.want(http.StatusNoContent, "PUT", "/api/permissions/%2F/team", `{"configure": ".*", "write": "", "read": "`+read+`"}`)
		f.user = "team"
		if notes := f.planned(action).Notes; strings.Contains(fmt.Sprint(notes), "Ask an administrator") != (read == "") {
			t.Errorf("read %q: %q", read, notes)
		}
	}
}

// BenchmarkPlanOfALongQueue also reports the slowest confirm of a publisher that goes on meanwhile.
func BenchmarkPlanOfALongQueue(b *testing.B) {
	n := 10_000_000
	if testing.Short() {
		n = 1000
	}
	core := coretest.Open(b)
	c, f := core.Client(), fixtureOf(b, core.Broker)
	c.Durable("q")
	for i := range n {
		c.Stage(c.Ch, "", "q", amqp.Properties{DeliveryMode: amqp.Persistent}, "order")
		if i%1000 == 999 {
			c.MustFlush()
		}
	}
	coretest.SelectConfirms(b, c.Ch)
	for _, action := range []string{purgeAction, deleteAction, "DELETE /vhosts/%2F"} {
		b.Run(fmt.Sprintf("messages=%d/%s", n, strings.NewReplacer("%2F", "", "/", "_").Replace(action)), func(b *testing.B) {
			defer reportConfirms(b, c, "q")()
			for b.Loop() {
				if p := f.planned(action); p.Totals.Lost < n {
					b.Fatalf("plan: %+v", p)
				}
			}
		})
	}
}

// reportConfirms publishes one message at a time until stop is called, and reports the longest wait for a confirm.
func reportConfirms(b *testing.B, c *coretest.Client, queue string) (stop func()) {
	var done atomic.Bool
	var slowest time.Duration
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for !done.Load() {
			began := time.Now()
			c.SendConfirmed(queue, "order")
			slowest = max(slowest, time.Since(began))
		}
	})
	return func() {
		done.Store(true)
		publisher.Wait()
		b.ReportMetric(float64(slowest.Microseconds())/1000, "ms-slowest-confirm")
	}
}
