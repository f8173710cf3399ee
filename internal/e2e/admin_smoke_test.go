package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A message can be published to and fetched from a queue, all through the HTTP
// API.
func TestSmokeHTTPAPI(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	b := brokertest.Start(t, t.TempDir(), "--http", address)
	api := "http://" + address + "/api"
	apitest.Guest.Must(t, http.MethodPut, api+"/queues/%2F/q", `{"durable":true}`)
	apitest.Guest.Must(t, http.MethodPost, api+"/exchanges/%2F/amq.default/publish",
		`{"routing_key":"q","properties":{},"payload":"hello","payload_encoding":"string"}`)
	b.Connect(t).WantReady("q", 1)
	got := apitest.Guest.Must(t, http.MethodPost, api+"/queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	if !strings.Contains(got, `"payload":"hello"`) {
		t.Errorf("got %s, want the message", got)
	}
}
