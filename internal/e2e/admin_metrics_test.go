package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// readPage fetches a page as user, or anonymously if user is empty.
func readPage(t *testing.T, at, user string) (status int, text string) {
	t.Helper()
	var client apitest.Client
	if user != "" {
		client = client.As(user, user)
	}
	got := client.Do(t, http.MethodGet, at, nil)
	return got.StatusCode, got.Text
}

// Metrics require a login on the management port, but not on the dedicated
// metrics port.
func TestMetricsAskForALoginOnOnePortOnly(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	api, open := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	brokertest.Start(t, t.TempDir(), "--http", api, "--metrics", open)
	for name, tags := range map[string]string{"grafana": "management", "app": ""} {
		apitest.Guest.Must(t, http.MethodPut, "http://"+api+"/api/users/"+name, fmt.Sprintf(`{"password":%q,"tags":%q}`, name, tags))
	}
	for _, row := range []struct {
		address, user string
		want          int
	}{
		{api, "", 401}, {api, "app", 401}, {api, "grafana", 200}, {api, "guest", 200}, {open, "", 200},
	} {
		for _, path := range []string{"/metrics", "/metrics/per-object", "/metrics/detailed?family=queue_coarse_metrics"} {
			status, text := readPage(t, "http://"+row.address+path, row.user)
			if status != row.want || status == 200 && !strings.Contains(text, "rabbitmq_identity_info{") {
				t.Errorf("%s%s for %q: %d, want %d: %.100s", row.address, path, row.user, status, row.want, text)
			}
		}
	}
	if status, _ := readPage(t, "http://"+open+"/api/overview", "guest"); status != 404 {
		t.Errorf("the management API on the port for metrics: %d", status)
	}
}

func TestChannelsTellWhatTheyDid(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	ch := b.Connect(t)
	ch.Declare("q", brokertest.QueueSpec{})
	ch.Must(ch.Confirm(false))
	for range 3 {
		confirm, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, amqp.Publishing{Body: []byte("x")})
		if err != nil || !confirm.Wait() {
			t.Fatal("not confirmed: ", err)
		}
	}
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	ch.Must(err)
	for range 2 {
		ch.Must((<-deliveries).Ack(false))
	}
	<-deliveries
	var seen string
	brokertest.Eventually(t, "the second ack", func() bool {
		var channels []struct {
			Stats map[string]any `json:"message_stats"`
		}
		if err := json.Unmarshal([]byte(apitest.Guest.Must(t, http.MethodGet, api+"/api/channels", nil)), &channels); err != nil || len(channels) != 1 {
			t.Fatalf("%v: %+v", err, channels)
		}
		s := channels[0].Stats
		seen = fmt.Sprint(s["publish"], s["confirm"], s["deliver"], s["deliver_get"], s["ack"], s["get"])
		return s["ack"] == 2.0
	})
	if want := "3 3 3 3 2 0"; seen != want {
		t.Errorf("publish, confirm, deliver, deliver_get, ack, get: %s, want %s", seen, want)
	}
}

func TestMQTTIsCountedUnderItsOwnProtocol(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	address, metrics := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	brokertest.Start(t, t.TempDir(), "--mqtt", address, "--metrics", metrics)
	subscriber, publisher := connectMQTT(t, address, "subscriber"), connectMQTT(t, address, "publisher")
	subscriber.Send(subscriber.SubscribePacket(mqtttest.Filter("a", 0)))
	subscriber.ExpectBytes("\x90\x03\x00\x01\x00") // SUBACK
	for _, topic := range []string{"a", "unheard"} {
		publisher.Send(publisher.PublishPacket(mqtt.Publish{QoS: 1, ID: 7, Topic: []byte(topic)}))
		publisher.ExpectBytes("\x40\x02\x00\x07") // PUBACK
	}
	subscriber.ExpectBytes("\x30\x03\x00\x01a") // PUBLISH
	_, page := readPage(t, "http://"+metrics+"/metrics", "")
	for _, line := range []string{
		`messages_received_total{protocol="mqtt311"} 2`, `messages_unroutable_dropped_total{protocol="mqtt311"} 1`,
		`messages_delivered_total{protocol="mqtt311",queue_type="rabbit_classic_queue"} 1`,
		`publishers{protocol="mqtt311"} 1`, `consumers{protocol="mqtt311"} 1`,
	} {
		if !strings.Contains(page, "\nrabbitmq_global_"+line+"\n") {
			t.Errorf("missing: %s", line)
		}
	}
	for line := range strings.Lines(page) {
		if strings.Contains(line, `protocol="amqp091"`) && !strings.HasSuffix(line, " 0\n") && !strings.HasSuffix(line, " 0.0\n") {
			t.Errorf("counted as AMQP: %s", line)
		}
	}
}
