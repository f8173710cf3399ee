package admin_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// shownMessage is a message as the API shows it.
type shownMessage struct {
	Key         string `json:"routing_key"`
	Payload     string
	Redelivered bool
	Properties  struct{ Headers map[string]any }
}

func (f *fixture) getMessages(queue, mode string) (all []shownMessage) {
	f.Helper()
	text := f.want(200, "POST", "/api/queues/%2F/"+queue+"/get", fmt.Sprintf(`{"count":99,"ackmode":%q,"encoding":"auto"}`, mode))
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		f.Fatal(err)
	}
	return all
}

func (f *fixture) wantMove(queue, body string, status int, answer string) {
	f.Helper()
	if text := f.want(status, "POST", "/api/queues/%2F/"+queue+"/move", body); !strings.Contains(text, answer) {
		f.Errorf("move from %s, %s: %s, want %s", queue, body, text, answer)
	}
}

func TestMessagesThatAreNotMovedAreNotDelivered(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/source", `{"durable":true,"arguments":{"x-queue-type":"quorum","x-delivery-limit":1}}`)
	f.want(201, "PUT", "/api/queues/%2F/full", `{"arguments":{"x-max-length":0,"x-overflow":"reject-publish"}}`)
	f.want(201, "PUT", "/api/queues/%2F/open", "")
	f.want(201, "PUT", "/api/queues/%2F/stream", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	f.addUser("reader", []string{"management"})
	if err := f.broker.ChangeAccess(access.SetPermission{Permission: access.Permission{User: "reader", VHost: "/", Read: ".*"}}); err != nil {
		t.Fatal(err)
	}
	f.publish("source", "a")
	f.publish("source", "b")
	f.publish("stream", "s")
	f.wantMove("stream", `{"to_queue":"open"}`, 400, "is a stream")
	for range 3 {
		f.wantMove("source", `{"to_origin":true}`, 200, `{"left":2,"moved":0}`)
		f.wantMove("source", `{"to_exchange":""}`, 200, `{"left":2,"moved":0}`) // their key names the source
		f.wantMove("source", `{"to_queue":"full"}`, 200, `{"full":["full"],"left":2,"moved":0}`)
		f.wantMove("source", `{"to_exchange":"missing"}`, 404, "no exchange")
		f.wantMove("source", `{"to_exchange":"amq.topic","routing_key":"`+strings.Repeat("k", 256)+`"}`, 400, "255 bytes")
		f.user = "reader"
		f.wantMove("source", `{"to_queue":"open"}`, 401, "ACCESS_REFUSED")
		f.user = "guest"
		done := f.broker.Alarms().Full()
		f.wantMove("source", `{"to_queue":"open"}`, 503, "low on disk")
		done()
	}
	// To look at them marks them, but counts no delivery either.
	for i := range 3 {
		got := fmt.Sprint(f.getMessages("source", "ack_requeue_true"))
		if want := fmt.Sprintf("[{source a %t {map[n:1]}} {source b %[1]t {map[n:1]}}]", i > 0); got != want {
			t.Errorf("the source has %s, want %s", got, want)
		}
	}
}

func TestDeadLettersGoBackWithTheirRoutingKey(t *testing.T) {
	for name, argument := range map[string]string{"own key": "", "dead-letter key": `,"x-dead-letter-routing-key":"order.dead"`} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.want(201, "PUT", "/api/exchanges/%2F/dlx", `{"type":"topic"}`)
			f.want(201, "PUT", "/api/queues/%2F/dead", "")
			f.want(201, "PUT", "/api/queues/%2F/billing", `{"arguments":{"x-dead-letter-exchange":"dlx"`+argument+`}}`)
			f.want(201, "POST", "/api/bindings/%2F/e/amq.topic/q/billing", `{"routing_key":"order.#"}`)
			f.want(201, "POST", "/api/bindings/%2F/e/dlx/q/dead", `{"routing_key":"order.#"}`)
			f.want(200, "POST", "/api/exchanges/%2F/amq.topic/publish", `{"properties":{},"routing_key":"order.new","payload":"m","payload_encoding":"string"}`)
			for range 3 {
				if got := f.getMessages("billing", "reject_requeue_false"); len(got) != 1 || got[0].Key != "order.new" {
					t.Fatalf("the queue has %v", got)
				}
				f.eventually("a dead letter", func() bool { return len(f.getMessages("dead", "browse")) == 1 })
				f.wantMove("dead", `{"to_origin":true}`, 200, `{"left":0,"moved":1}`)
			}
		})
	}
}

func TestDeadLetterReplacesALastValueOnlyInANamedQueue(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/dead", "")
	f.want(201, "PUT", "/api/queues/%2F/prices", `{"arguments":{"x-last-value-key":"n","x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"}}`)
	wantValue := func(mode, want string) {
		t.Helper()
		if got := f.getMessages("prices", mode); len(got) != 1 || got[0].Payload != want {
			t.Fatalf("the queue has %v, want %s", got, want)
		}
	}
	reject := func() {
		wantValue("reject_requeue_false", "old")
		f.eventually("a dead letter", func() bool { return len(f.getMessages("dead", "browse")) == 1 })
	}
	f.publish("prices", "old")
	reject()
	f.wantMove("dead", `{"to_origin":true}`, 200, `{"left":0,"moved":1}`)
	reject()
	f.publish("prices", "new")
	f.wantMove("dead", `{"to_origin":true}`, 200, `{"left":1,"moved":0,"superseded":1}`)
	wantValue("browse", "new")
	f.wantMove("dead", `{"to_queue":"prices"}`, 200, `{"left":0,"moved":1}`)
	wantValue("ack_requeue_false", "old")
}

func TestMovesAndReplaysDoNotFollowCopies(t *testing.T) {
	for _, way := range []string{`"to_queue":"parked"`, `"to_exchange":"amq.direct"`} {
		f := newFixture(t)
		for queue, key := range map[string]string{"source": "unused", "parked": "source", "audit": "audit", "blind": "blind"} {
			f.want(201, "PUT", "/api/queues/%2F/"+queue, "")
			f.want(201, "POST", "/api/bindings/%2F/e/amq.direct/q/"+queue, fmt.Sprintf(`{"routing_key":%q}`, key))
		}
		f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"properties":{"headers":{"CC":["audit"],"BCC":["blind"]}},"routing_key":"source","payload":"m","payload_encoding":"string"}`)
		lsn := f.published()[0]
		f.api.LogTool = func(_ context.Context, _ *logquery.Query, emit logquery.Emit) error {
			return emit(logquery.Frame{Send: []logquery.PlannedMessage{{LSN: uint64(lsn)}}})
		}
		f.want(200, "POST", "/api/replay/%2F", `{"queue":"source",`+way+`}`)
		f.wantMove("source", "{"+way+"}", 200, `{"left":0,"moved":1}`)
		const one = "{source m false {map[CC:[audit]]}}"
		for queue, want := range map[string]string{"source": "", "parked": one + " " + one, "audit": one, "blind": one} {
			if got := fmt.Sprint(f.getMessages(queue, "ack_requeue_false")); got != "["+want+"]" {
				t.Errorf("%s: %s has %s, want [%s]", way, queue, got, want)
			}
		}
	}
}
