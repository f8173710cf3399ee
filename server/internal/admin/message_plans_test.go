package admin_test

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func wantSteps(t *testing.T, p *api.Plan, want ...string) {
	t.Helper()
	var got []string
	for _, s := range p.Steps {
		got = append(got, s.Text)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: the steps are\n%q, want\n%q", p.Title, got, want)
	}
}

// actionText returns an action as [fixture.stage] takes it.
func actionText(t *testing.T, a *api.Action) string {
	t.Helper()
	if a == nil {
		t.Fatal("the result offers no action")
	}
	return fmt.Sprintf("%s %s %s", a.Method, a.PathAt(""), a.Body)
}

func (f *fixture) wantPayloads(queue string, want ...string) {
	f.Helper()
	var got []string
	for _, m := range f.getMessages(queue, "browse") {
		got = append(got, m.Payload)
	}
	if !slices.Equal(got, want) {
		f.Errorf("queue %s has %q, want %q", queue, got, want)
	}
}

func (f *fixture) declareWith(queue, arguments string) {
	f.Helper()
	f.want(http.StatusCreated, "PUT", "/api/queues/%2F/"+queue, `{"durable":true,"arguments":{`+arguments+`}}`)
}

// takings are the actions that take all ready messages of the queue q, and their verbs.
var takings = map[string]string{
	`POST /queues/%2F/q/move {"to_queue":"a"}`:           "moved",
	`POST /queues/%2F/q/messages/retry {"to_queue":"a"}`: "retried",
	`POST /queues/%2F/q/messages/discard {}`:             "discarded",
}

func TestAnApplyTakesThePlannedMessagesOnce(t *testing.T) {
	for action, verb := range takings {
		f := newFixture(t)
		f.fillQueue("a")
		f.fillQueue("q", "first", "second")
		p := f.planned(action)
		wantSteps(t, p, "2 messages would be "+verb)
		if len(p.Samples) != 2 || p.Samples[0].Body != "first" {
			t.Errorf("%s: the samples are %+v", action, p.Samples)
		}
		f.publish("q", "later")
		wantSteps(t, f.applied(action, p.Token), "2 messages "+verb)
		wantSteps(t, f.applied(action, p.Token), "0 messages "+verb)
		f.wantPayloads("q", "later")
		f.want(http.StatusBadRequest, "POST", api.ApplyPrefix+strings.Fields(action)[1], `{"to_queue":"a","dry_run":true}`)
		f.wantPayloads("q", "later")
	}
}

func TestASecondApplyOfALimitedMoveTakesNoMore(t *testing.T) {
	for _, action := range []string{`POST /queues/%2F/q/move {"to_queue":"a","count":2}`, `POST /queues/%2F/q/messages/retry {"to_queue":"a","limit":2}`} {
		f := newFixture(t)
		f.fillQueue("a")
		f.fillQueue("q", "1", "2", "3", "4", "5")
		p := f.planned(action)
		for _, want := range []int{2, 0} {
			if result := f.applied(action, p.Token); result.Totals.Sent != want || result.Incomplete {
				t.Errorf("%s: %+v, want %d sent", action, result, want)
			}
		}
		f.wantPayloads("a", "1", "2")
	}
}

func TestAMoveIsHeldToTheQueuesOfItsPlan(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "first")
	f.fillQueue("a")
	const toQueue, toExchange = `POST /queues/%2F/q/move {"to_queue":"a"}`, `POST /queues/%2F/q/move {"to_exchange":"amq.fanout"}`
	p := f.planned(toQueue)
	f.want(http.StatusNoContent, "DELETE", "/api/queues/%2F/a", "")
	f.fillQueue("a")
	f.refusedApply(api.PlanChanged, toQueue, p.Token)

	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/amq.fanout/q/a", "{}")
	p = f.planned(toExchange)
	wantSteps(t, p, "1 message would be moved", `1 message would be routed to queue "a"`)
	f.fillQueue("b")
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/amq.fanout/q/b", "{}")
	p = f.refusedApply(api.PlanChanged, toExchange, p.Token)
	if result := f.applied(toExchange, p.Token); result.Totals.Sent != 1 || len(result.Steps) != 3 {
		t.Errorf("result: %+v", result)
	}
}

func TestEachMoveHasItsOwnUndo(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("a")
	f.fillQueue("b")
	f.fillQueue("q", "1", "2", "3")
	first := f.applied(`POST /queues/%2F/q/move {"to_queue":"a","count":1}`, "")
	second := f.applied(`POST /queues/%2F/q/move {"to_queue":"b"}`, "")
	f.want(http.StatusOK, "POST", first.Undo.Action.Path, string(first.Undo.Action.Body))
	f.wantPayloads("q", "1")
	f.wantPayloads("b", "2", "3")
	f.want(http.StatusOK, "POST", second.Undo.Action.Path, string(second.Undo.Action.Body))
	f.wantPayloads("q", "1", "2", "3")
}

func TestAPartialMoveOffersItsRest(t *testing.T) {
	f := newFixture(t)
	f.declareWith("a", `"x-max-length":2`)
	f.fillQueue("q", "1", "2", "3", "4")
	result := f.applied(`POST /queues/%2F/q/move {"to_queue":"a","count":3}`, "")
	wantSteps(t, result, "2 messages moved", "1 message left in place: no room in queue a")
	f.getMessages("a", "ack_requeue_false")
	if rest := f.applied(actionText(t, result.Rest), ""); !result.Incomplete || rest.Incomplete {
		t.Errorf("%+v, and then %+v", result, rest)
	}
	f.wantPayloads("q", "4")
}

func TestDisplacedMessagesAreSideEffectsThatTheResultCounts(t *testing.T) {
	const release = `POST /queues/%2F/q/waiting/release {"all":true}`
	for _, c := range []struct{ action, arguments, loss string }{
		{`POST /queues/%2F/a/move {"to_queue":"q"}`, `"x-last-value-key":"n"`, `2 messages replaced by newer values in queue "q"`},
		{`POST /queues/%2F/a/messages/retry {"to_queue":"q"}`, `"x-last-value-key":"n","x-queue-type":"quorum"`, `2 messages replaced by newer values in queue "q"`},
		{
			`POST /queues/%2F/a/move {"to_queue":"q"}`, `"x-max-length":1,"x-overflow":"reject-publish-dlx","x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"`,
			`2 messages dead-lettered from queue "q", over its length limit`,
		},
		{release, `"x-max-length":1`, `2 messages dropped from queue "q", over its length limit`},
		{release, `"x-max-length":1,"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"`, `2 messages dead-lettered from queue "q", over its length limit`},
	} {
		f := newFixture(t)
		f.fillQueue("dead")
		f.fillQueue("a", "1", "2")
		f.declareWith("q", c.arguments)
		if c.action == release {
			f.schedule("1", "2")
		}
		f.publish("q", "old")
		p := f.refusedApply(api.NeedsConsent, c.action, "")
		result := f.applied(c.action, p.Token)
		if last := result.Steps[len(result.Steps)-1]; last.Text != c.loss || !last.SideEffect || p.Totals.Lost != 2 {
			t.Errorf("%s, %s: the plan is %+v, and the result %+v", c.action, c.arguments, p.Steps, result.Steps)
		}
	}
}

func TestAPlanCountsWaitingMessagesUpToItsRecord(t *testing.T) {
	for route, verb := range map[string]string{"release": "released", "cancel": "cancelled"} {
		f, action := newFixture(t), "POST /queues/%2F/q/waiting/"+route+` {"all":true}`
		f.fillQueue("q", "ready")
		f.schedule("1", "2")
		p := f.planned(action)
		wantSteps(t, p, "2 messages would be "+verb)
		wantSteps(t, f.planned("POST /queues/%2F/q/waiting/"+route+` {"all":true,"state":"parked"}`), "0 messages would be "+verb)
		for i := range 600 { // more than one batch of the count
			f.schedule(fmt.Sprint("later", i))
		}
		result := f.applied(action, p.Token)
		wantSteps(t, result, "2 messages "+verb)
		if route == "cancel" {
			f.want(http.StatusOK, "POST", result.Undo.Action.Path, string(result.Undo.Action.Body))
		}
		if n := f.messages("q"); n != 603 {
			t.Errorf("%s: %d messages are left", route, n)
		}
	}
}

// replays makes each search find all that the log has now. before is called with the number of the search.
func (f *fixture) replays(end logquery.Planned, before func(search int)) {
	searches := 0
	f.api.LogTool = func(_ context.Context, _ *logquery.Query, emit logquery.Emit) error {
		if searches++; before != nil {
			before(searches)
		}
		for _, lsn := range f.published() {
			_ = emit(logquery.Frame{Send: []logquery.PlannedMessage{{LSN: uint64(lsn), Size: 1}}})
		}
		return emit(logquery.Frame{Planned: &end})
	}
}

const replayAction = `POST /replay/%2F {"select":{"queue":"q","since":"1h","vhost":"/"},"to_queue":"a"}`

func TestARepeatedReplaySendsOnlyTheRest(t *testing.T) {
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		f := newFixture(t)
		f.declareWith("a", fmt.Sprintf(`"x-max-length":2,"x-overflow":%q`, overflow))
		f.fillQueue("q", "1", "2", "3", "4", "5")
		f.replays(logquery.Planned{}, nil)
		p := f.planned(replayAction)
		wantSteps(t, p, "2 messages would be replayed", `3 messages would be left out: queue "a" is full`)
		if !slices.Equal(p.Filters, []string{`queue "q"`, `since "1h"`}) || p.Samples[0].Body != "1" {
			t.Errorf("plan: %+v", p)
		}
		result := f.applied(replayAction, p.Token)
		wantSteps(t, result, "2 messages replayed", `3 messages left out: queue "a" is full`)
		f.getMessages("a", "ack_requeue_false")
		f.applied(replayAction, p.Token)
		f.wantPayloads("a", "3", "4")
		f.getMessages("a", "ack_requeue_false")

		next := fixtureOf(t, f.broker) // like a new leader, it has only the log
		next.replays(logquery.Planned{}, nil)
		rest := next.applied(actionText(t, result.Rest), "")
		wantSteps(t, rest, "1 message replayed", "4 messages skipped: already sent there since the plan")
		f.wantPayloads("a", "5")
		if !result.Incomplete || rest.Incomplete {
			t.Errorf("%+v, and then %+v", result, rest)
		}
	}
}

func TestAReplayToAnotherQueueDoesNotCountAsSent(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("a")
	f.fillQueue("b")
	f.fillQueue("q", "1")
	f.replays(logquery.Planned{}, nil)
	p := f.planned(replayAction)
	f.applied(`POST /replay/%2F {"select":{},"to_queue":"b"}`, "")
	wantSteps(t, f.applied(replayAction, p.Token), "1 message replayed")
	f.want(http.StatusBadRequest, "POST", api.PlanPrefix+"/replay/%2F", `{"select":{"vhost":"prod"},"to_queue":"a"}`)
}

func TestAnApplySendsNoMoreThanItsPlanAlthoughThereIsRoomNow(t *testing.T) {
	f := newFixture(t)
	f.declareWith("a", `"x-max-length":3`)
	f.fillQueue("a", "old", "old")
	f.replays(logquery.Planned{}, func(search int) {
		if search == 3 { // after the plan and its check
			fixtureOf(t, f.broker).getMessages("a", "ack_requeue_false")
		}
	})
	wantSteps(t, f.applied(replayAction, f.planned(replayAction).Token), "1 message replayed", "1 message left out: not in the plan")
}

func TestAStoppedReplaySaysHowManyHaveArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.fillQueue("a")
		f.fillQueue("q", "1", "2", "3", "4", "5")
		f.replays(logquery.Planned{}, nil)
		const slow = `POST /replay/%2F {"select":{},"to_queue":"a","rate":1}`
		token, stopper := f.planned(slow).Token, &fixture{TB: t, handler: f.handler, user: f.user, peer: f.peer}
		time.AfterFunc(2500*time.Millisecond, func() {
			stopper.headers = map[string]string{api.TokenHeader: token}
			stopper.want(http.StatusNoContent, "POST", api.StopPrefix+"/replay/%2F", "")
		})
		result := f.applied(slow, token)
		wantSteps(t, result, "3 messages replayed", "2 messages left out: the action ended early")
		f.wantPayloads("a", "1", "2", "3")
		f.applied(actionText(t, result.Rest), "")
		f.wantPayloads("a", "1", "2", "3", "4", "5")
	})
}

func TestAReplayIsIncompleteIfItsFilterCouldNotJudgeAll(t *testing.T) {
	for _, end := range []logquery.Planned{{Undecoded: api.Undecoded{Bodies: 2}}, {Untold: 2}} {
		f := newFixture(t)
		f.fillQueue("a")
		f.fillQueue("q", "1")
		f.replays(end, nil)
		if result := f.applied(replayAction, ""); !result.Incomplete || result.Totals.Sent != 1 || result.Totals.Skipped != 2 {
			t.Errorf("result: %+v", result)
		}
		if text := f.want(http.StatusOK, "POST", "/api/replay/%2F", `{"select":{},"to_queue":"a"}`); !strings.Contains(text, `"done":true,"complete":false`) {
			t.Errorf("the route answers %s", text)
		}
	}
}

func TestARepublishShowsWhatItDisplaces(t *testing.T) {
	f := newFixture(t)
	f.declareWith("q", `"x-max-length":2`)
	f.publish("q", "1")
	record := f.published()[0]
	f.api.LogTool = func(_ context.Context, _ *logquery.Query, emit logquery.Emit) error {
		return emit(logquery.Frame{Hit: &logquery.Hit{Queues: []string{"q"}}})
	}
	action := fmt.Sprintf(`POST /exchanges/%%2F/amq.default/republish {"record":%d}`, record)
	p := f.planned(action)
	wantSteps(t, f.applied(action, p.Token), "1 message published", `1 message routed to queue "q"`)
	wantSteps(t, f.applied(action, p.Token), "1 message skipped: already sent there since the plan")

	action = strings.Replace(action, "}", `,"payload":"edited","payload_encoding":"string"}`, 1)
	p = f.refusedApply(api.NeedsConsent, action, "")
	wantSteps(t, f.applied(action, p.Token), "1 message published", `1 message routed to queue "q"`, `1 message dropped from queue "q", over its length limit`)
	f.wantPayloads("q", "1", "edited")
}

func TestDecisionsOfTransactionsHavePlans(t *testing.T) {
	f := newFixture(t)
	f.declareWith("q", `"x-max-length":1`)
	f.publish("q", "old")
	f.hold("one", "two", "three")
	open := f.wantTransactions("", "one", "two", "three").Items
	commit, rollback := fmt.Sprint("POST /transactions/%2F/", open[0].Record, "/commit"), fmt.Sprint("POST /transactions/%2F/", open[1].Record, "/rollback")
	p := f.refusedApply(api.NeedsConsent, commit, "")
	wantSteps(t, f.applied(commit, p.Token),
		"transaction one committed", "1 message published", `1 message routed to queue "q"`, `1 message dropped from queue "q", over its length limit`)
	wantSteps(t, f.applied(commit, p.Token), "transaction one left as it is: it is already committed")
	f.want(http.StatusConflict, "POST", fmt.Sprint(api.PlanPrefix, "/transactions/%2F/", open[0].Record, "/rollback"), "")

	p = f.refusedApply(api.NeedsConsent, rollback, "")
	wantSteps(t, p, "transaction two would be rolled back", "1 message would be dropped")
	f.applied(rollback, p.Token)

	const release = "POST /transactions/%2F/unchecked/release"
	p = f.planned(release)
	f.hold("later")
	if result := f.applied(release, p.Token); result.Totals.Sent != 1 || result.Totals.Lost != 1 || p.Samples[0].Body != "held" {
		t.Errorf("%+v, and then %+v", p, result)
	}
	f.wantTransactions("", "later")
}

func TestAnErasureTakesOnlyTheMessagesOfItsPlan(t *testing.T) {
	f := newFixture(t)
	f.fillQueue("q", "alice")
	const action = `POST /erase?vhost=%2F {"text":"alice","select":{"queue":"q","since":"1h"}}`
	findsMessages(f, api.EraseWithoutCount+1)
	p := f.refusedApply(api.NeedsConsent, action, "")
	if want := []string{`text "alice"`, `queue "q"`, `since "1h"`, `vhost "/"`}; !slices.Equal(p.Filters, want) || p.Undo.Reach != api.NoUndo {
		t.Errorf("plan: %+v", p)
	}
	f.publish("q", "alice")
	findsMessages(f, api.EraseWithoutCount+1) // as many, but others
	p = f.refusedApply(api.PlanChanged, action, p.Token)
	f.headers[api.TokenHeader] = api.AnyPlan // which is no substitute for the count
	f.want(http.StatusBadRequest, "POST", api.ApplyPrefix+"/erase", `{"text":"alice"}`)
	wantSteps(t, f.applied(action, p.Token), "10001 messages erased")
}

// BenchmarkPlanOfManyMessages plans the actions that need not read the messages of a long queue. It has as many scheduled ones as ready ones.
func BenchmarkPlanOfManyMessages(b *testing.B) {
	n := 10_000_000
	if testing.Short() {
		n = 20_000
	}
	core := coretest.Open(b)
	c, f := core.Client(), fixtureOf(b, core.Broker)
	c.Durable("q")
	c.Durable("a")
	for _, headers := range []amqp.Table{nil, {"x-opt-delivery-delay": 86_400_000}} {
		for i := range n {
			c.Stage(c.Ch, "", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers}, "order")
			if i%1000 == 999 {
				c.MustFlush()
			}
		}
	}
	coretest.SelectConfirms(b, c.Ch)
	for _, action := range []string{`move {"to_queue":"a"}`, "messages/discard {}", `waiting/release {"all":true}`, `waiting/cancel {"all":true}`} {
		b.Run(fmt.Sprintf("messages=%d/%s", n, path.Base(strings.Fields(action)[0])), func(b *testing.B) {
			defer reportConfirms(b, c, "q")()
			for b.Loop() {
				if p := f.planned("POST /queues/%2F/q/" + action); p.Totals.Lost+p.Totals.Sent < n {
					b.Fatalf("plan: %+v", p)
				}
			}
		})
	}
}
