package admin_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestSlashesAreLiteralForRabbitMQsTools(t *testing.T) {
	f := newFixtureWith(t, broker.Config{TopicQueues: access.TopicQueues{Exchange: "amq.topic"}})
	f.want(201, "PUT", "/api/queues/%2F/q", `{}`)
	f.want(201, "POST", "/api/bindings/%2F/e/amq.topic/q/q", `{"routing_key":"orders/eu"}`)
	f.want(201, "POST", "/api/bindings/%2F/e/amq.topic/q/q", `{"routing_key":"a.b"}`)
	if bindings := get[[]object](f, "/api/bindings/%2F/e/amq.topic/q/q"); len(bindings) != 2 {
		t.Errorf("bindings: %v", bindings)
	}
	for client, routed := range map[string]bool{"": false, "console": true} {
		f.headers = map[string]string{"X-Requested-With": client}
		got := f.want(200, "POST", "/api/exchanges/%2F/amq.topic/publish", `{"properties":{},"routing_key":"a/b","payload":"x","payload_encoding":"string"}`)
		if want := fmt.Sprintf(`{"routed":%t}`, routed); got != want {
			t.Errorf("client %q: got %s, want %s", client, got, want)
		}
	}
}
