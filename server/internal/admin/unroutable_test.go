package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestAttentionListsLostMessagesUntilTheyAreRescued(t *testing.T) {
	f := newFixtureWith(t, broker.Config{KeepUnroutable: true, RetainBytes: 8 << 20})
	send := func(exchange, key, properties string) {
		f.want(200, "POST", "/api/exchanges/%2F/"+exchange+"/publish",
			fmt.Sprintf(`{"properties":{%s},"routing_key":%q,"payload":"m","payload_encoding":"string"}`, properties, key))
	}
	wantListed := func(keys ...string) {
		t.Helper()
		text := f.want(200, "GET", "/api/attention", "")
		if strings.Count(text, `"unroutable"`) != len(keys) || slices.ContainsFunc(keys, func(key string) bool { return !strings.Contains(text, key) }) {
			t.Errorf("want only %q in %s", keys, text)
		}
	}
	send("amq.default", "celery", `"correlation_id":"1"`)
	send("amq.fanout", "order", "")
	for _, exchange := range []string{"celeryev", "celery.pidbox", "reply.celery.pidbox"} {
		f.want(201, "PUT", "/api/exchanges/%2F/"+exchange, `{"type":"topic"}`)
		for i := range 12 { // together more keys than the broker remembers
			send(exchange, fmt.Sprint("key", i), "")
		}
	}
	send("amq.default", "0f8fad5b-d9cb-369f-a165-70867728950e", `"correlation_id":"1"`)
	send("amq.default", "amq.gen-gone", `"correlation_id":"1"`)
	f.want(201, "PUT", "/api/queues/%2F/celery", `{"durable":true}`)
	f.want(200, "POST", "/api/rescue/%2F", `{"dry_run":true}`)
	wantListed("celery", "order")
	f.want(200, "POST", "/api/rescue/%2F", `{}`)
	wantListed("order")
}
