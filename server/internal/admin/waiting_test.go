package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const waitingPath = "/api/queues/%2F/q/waiting"

type waitingMessage struct {
	Record, Retries int
	State, Payload  string
	Due             time.Time
}

// schedule publishes messages to the queue q that are due in an hour. Each has its id as its body.
func (f *fixture) schedule(ids ...string) {
	f.Helper()
	for _, id := range ids {
		f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish", fmt.Sprintf(
			`{"properties":{"message_id":%q,"headers":{"x-opt-delivery-delay":3600000}},"routing_key":"q","payload":%[1]q,"payload_encoding":"string"}`, id))
	}
}

func (f *fixture) wantWaiting(query string, payloads ...string) []waitingMessage {
	f.Helper()
	all := get[[]waitingMessage](f, waitingPath+query)
	if !slices.EqualFunc(all, payloads, func(m waitingMessage, payload string) bool { return m.Payload == payload }) {
		f.Fatalf("GET waiting%s: %+v, want %q", query, all, payloads)
	}
	return all
}

func (f *fixture) wantChange(verb, body, answer string) {
	f.Helper()
	if got := f.want(200, "POST", waitingPath+"/"+verb, body); got != answer {
		f.Errorf("%s %s: %s, want %s", verb, body, got, answer)
	}
}

func TestWaitingMessagesAreListedReleasedAndCancelled(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", `{"arguments":{"x-retry-delays":"1h"}}`)
	f.publish("q", "failing")
	f.getMessages("q", "reject_requeue_false")
	f.schedule("a", "b", "c", "b")

	all := f.wantWaiting("", "failing", "a", "b", "c", "b")
	if m := all[0]; m.State != "retrying" || m.Retries != 1 || time.Until(m.Due) < 30*time.Minute || all[1].State != "scheduled" {
		t.Errorf("got %+v", all)
	}
	f.wantWaiting("?state=retrying,parked&truncate=4", "fail")
	f.wantWaiting("?message_id=c&message_id=a", "a", "c")
	f.wantWaiting(fmt.Sprint("?record=", all[3].Record), "c")
	f.wantWaiting(fmt.Sprint("?count=2&after=", all[1].Record), "b", "c")

	counts := map[string]float64{"messages": 5, "messages_ready": 0, "messages_unacknowledged": 0, "messages_scheduled": 4, "messages_retrying": 1, "messages_delayed": 5}
	queue := get[map[string]any](f, "/api/queues/%2F/q")
	for name, o := range map[string]any{
		"queue": queue, "vhost": get[any](f, "/api/vhosts/%2F"), "overview": get[map[string]any](f, "/api/overview")["queue_totals"],
	} {
		for field, want := range counts {
			if got := o.(map[string]any)[field]; got != want {
				t.Errorf("%s: %s is %v, want %v", name, field, got, want)
			}
		}
	}
	if got := fmt.Sprint(queue["message_bytes"], queue["message_bytes_ready"], queue["message_bytes_unacknowledged"]); got != "11 0 0" {
		t.Errorf("all, ready and unacked bytes are %s", got)
	}

	f.wantChange("cancel", `{"message_ids":["b","unknown"]}`, `{"cancelled":2}`)
	f.wantChange("cancel", `{"message_ids":["a"],"state":"parked"}`, `{"cancelled":0}`)
	f.wantChange("release", fmt.Sprintf(`{"records":[%d]}`, all[0].Record), `{"released":1}`)
	if got := f.getMessages("q", "reject_requeue_false"); len(got) != 1 || got[0].Properties.Headers["x-retry-count"] != 1.0 {
		t.Errorf("the retry is %+v", got)
	}
	f.wantWaiting("?state=parked", "failing")
	if got := f.want(200, "GET", "/api/attention", ""); !strings.Contains(got, `"parked-messages"`) {
		t.Errorf("attention: %s", got)
	}
	f.wantChange("release", `{"all":true,"state":"scheduled"}`, `{"released":2}`)
	f.wantChange("cancel", `{"all":true}`, `{"cancelled":1}`)
	f.wantWaiting("")
	if got := f.getMessages("q", "ack_requeue_false"); len(got) != 2 {
		t.Errorf("the queue has %+v, want a and c", got)
	}
}

func TestAnUnclearSelectionChangesNoWaitingMessage(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	f.schedule("a")
	for _, body := range []string{
		``, `{"message_id":"a"}`, `{"message_ids":[]}`, `{"message_ids":"a"}`, `{"message_ids":[""]}`, `{"message_ids":[null]}`, `{"state":"scheduled"}`,
		`{"records":[0]}`, `{"records":[-1]}`, `{"records":[1],"message_ids":["a"]}`, `{"all":true,"records":[1]}`, `{"all":true,"state":"asleep"}`,
		`{"records":[` + strings.Repeat("1,", 10_000) + `1]}`,
	} {
		f.want(400, "POST", waitingPath+"/cancel", body)
	}
	for _, query := range []string{"state=asleep", "count=0", "count=10001", "after=-1", "record=x", "message_id=", "truncate=all"} {
		f.want(400, "GET", waitingPath+"?"+query, "")
	}
	f.want(404, "GET", "/api/queues/%2F/missing/waiting", "")
	f.wantWaiting("", "a")
}
