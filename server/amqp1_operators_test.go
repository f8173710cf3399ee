package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/rig"
)

// sessionsOfBilling has the fields and types that RabbitMQ 4.2.5 returns for these links, and consumer_timeout of later versions.
const sessionsOfBilling = `[{
	"channel_number": 0, "handle_max": 1023, "next_incoming_id": 2, "incoming_window": 2048, "next_outgoing_id": 2,
	"remote_incoming_window": 98, "remote_outgoing_window": 2147483647, "outgoing_unsettled_deliveries": 2,
	"incoming_links": [
		{"handle": 0, "link_name": "orders", "snd_settle_mode": "mixed", "target_address": "/queues/q", "max_message_size": 16777216,
			"delivery_count": 2, "credit": 1998, "unconfirmed_messages": 0},
		{"handle": 1, "link_name": "any", "snd_settle_mode": "settled", "target_address": null, "max_message_size": 16777216,
			"delivery_count": 0, "credit": 2000, "unconfirmed_messages": 0}],
	"outgoing_links": [
		{"handle": 2, "link_name": "work", "source_address": "/queues/q", "queue_name": "q", "send_settled": false, "max_message_size": "unlimited",
			"filter": [], "delivery_count": 2, "credit": 3, "consumer_timeout": false},
		{"handle": 3, "link_name": "history", "source_address": "/queues/s", "queue_name": "s", "send_settled": true, "max_message_size": 500,
			"filter": [
				{"name": "from", "descriptor": "rabbitmq:stream-offset-spec", "value": "first"},
				{"name": "only", "descriptor": "amqp:application-properties-filter", "value": [{"key": "a", "value": 1}, {"key": "b", "value": "x"}]}],
			"delivery_count": 0, "credit": 0, "consumer_timeout": false}]}]`

// connectBilling opens the connection of sessionsOfBilling.
func connectBilling(t *testing.T, s *rig.Server) *amqp1test.Conn {
	t.Helper()
	setup := transport{}.connect(t, s, amqp1test.Options{})
	queue, stream := setup.DeclareQueue("q", nil), setup.DeclareQueue("s", amqp1test.Strings("x-queue-type", "stream"))
	setup.Close()

	c := transport{}.connect(t, s, amqp1test.Options{
		Open: amqp1.Open{ContainerID: "billing", Properties: amqp1test.Symbols("product", "shop", "n", int32(5))}, KeepAlive: true,
	})
	session := c.BeginWith(amqp1.Begin{IncomingWindow: 100, OutgoingWindow: 1000})
	orders, anywhere, work, history := amqp1test.To(queue), amqp1test.To(""), amqp1test.From(queue), amqp1test.From(stream)
	orders.Name, anywhere.Name, work.Name, history.Name = "orders", "any", "work", "history"
	orders.SenderSettleMode, anywhere.SenderSettleMode, history.SenderSettleMode = amqp1.Mixed, amqp1.Settled, amqp1.Settled
	history.MaxMessageSize, history.Source.Filter = 500, amqp1test.Symbols(
		"from", amqp1.Described{Descriptor: amqp1.Symbol("rabbitmq:stream-offset-spec"), Value: "first"},
		"only", amqp1.Described{Descriptor: amqp1.Symbol("amqp:application-properties-filter"), Value: amqp1test.Strings("a", int32(1), "b", "x")},
	)
	session.Attach(orders).Publish(amqp1test.Data("one"), amqp1test.Data("two"))
	session.Attach(anywhere)
	consumer := session.Attach(work)
	session.Attach(history)
	consumer.Credit(5)
	consumer.Receive()
	consumer.Receive()
	return c
}

func TestOperatorsSeeSessionsAndLinks(t *testing.T) { // A1-SET-20, A1-SET-21, A1-SET-22
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	c, guest := connectBilling(t, s), basic("guest", "guest")
	wantJSON := func(path, wanted string) {
		t.Helper()
		var expected any
		rig.Must(t, json.Unmarshal([]byte(wanted), &expected))
		rig.Eventually(t, func() error {
			var got any
			if _, body := requestAPI(s, "GET", path, guest); json.Unmarshal([]byte(body), &got) != nil || !reflect.DeepEqual(got, expected) {
				return fmt.Errorf("%s:\ngot  %s\nwant %s", path, body, wanted)
			}
			return nil
		})
	}
	wantMetrics := func(lines ...string) {
		t.Helper()
		rig.Eventually(t, func() error {
			_, page := requestAPI(s, "GET", "/metrics", guest)
			for _, line := range lines {
				if !strings.Contains(page, "\n"+line+"\n") {
					return fmt.Errorf("the metrics lack %s", line)
				}
			}
			return nil
		})
	}
	firstConnection := func() string {
		var all []struct{ Name string }
		if _, body := requestAPI(s, "GET", "/api/connections", guest); json.Unmarshal([]byte(body), &all) != nil || len(all) == 0 {
			t.Fatalf("the connections are %s", body)
		}
		return "/api/connections/" + url.PathEscape(all[0].Name)
	}

	wantJSON("/api/connections?columns=protocol,container_id,client_properties,channels,channel_max,timeout,state",
		`[{"protocol": "AMQP 1-0", "container_id": "billing", "client_properties": {"product": "shop", "n": 5}, "channels": 1, "channel_max": 2046,
		"timeout": 60, "state": "running"}]`)
	billing := firstConnection()
	wantJSON(billing+"/sessions", sessionsOfBilling)
	wantJSON("/api/consumers?columns=consumer_tag,queue.name,ack_required,prefetch_count,channel_details.user_provided_name&sort=consumer_tag", `[
		{"consumer_tag": "2", "queue": {"name": "q"}, "ack_required": true, "prefetch_count": 0, "channel_details": {"user_provided_name": "billing"}},
		{"consumer_tag": "3", "queue": {"name": "s"}, "ack_required": false, "prefetch_count": 0, "channel_details": {"user_provided_name": "billing"}}]`)
	wantJSON("/api/channels?columns=number,consumer_count,messages_unacknowledged", `[{"number": 0, "consumer_count": 2, "messages_unacknowledged": 2}]`)
	wantJSON("/api/health/checks/protocol-listener/amqp1.0?columns=status", `{"status": "ok"}`)
	wantMetrics(
		`millrace_amqp1_sessions 1`, `millrace_amqp1_links{direction="incoming"} 2`, `millrace_amqp1_links{direction="outgoing"} 2`, `rabbitmq_channels 1`,
		`rabbitmq_global_consumers{protocol="amqp10"} 2`, `rabbitmq_global_publishers{protocol="amqp10"} 1`,
		`rabbitmq_global_messages_received_total{protocol="amqp10"} 2`, `rabbitmq_global_messages_confirmed_total{protocol="amqp10"} 2`,
		`rabbitmq_global_messages_delivered_total{protocol="amqp10",queue_type="rabbit_classic_queue"} 2`,
		`rabbitmq_global_messages_delivered_total{protocol="amqp10",queue_type="rabbit_stream_queue"} 0`,
		`rabbitmq_auth_attempts_succeeded_total{protocol="amqp10"} 2`,
	)

	if status, body := requestAPI(s, "DELETE", billing, guest); status != http.StatusNoContent {
		t.Fatalf("close: %d %s", status, body)
	}
	if told := c.ExpectClose(amqp1.ConnectionForced); !strings.Contains(told.Description, "Connection forced: Closed via management plugin") {
		t.Errorf("the client is told %q", told.Description)
	}
	wantJSON("/api/connections", `[]`)
	wantMetrics(`millrace_amqp1_sessions 0`, `millrace_amqp1_links{direction="incoming"} 0`, `rabbitmq_global_consumers{protocol="amqp10"} 0`)

	s.Connect()
	wantJSON(firstConnection()+"/sessions", `{"error": "bad_request", "reason": "connection does not use AMQP 1.0"}`)
	wantJSON("/api/connections?columns=protocol,container_id", `[{"protocol": "AMQP 0-9-1"}]`)
}

func TestEventsReportAMQP1Clients(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	_, ch := s.Connect()
	queue, err := ch.QueueDeclare("", false, false, true, false, nil)
	for _, key := range []string{"user.authentication.*", "connection.*", "consumer.*"} {
		if err == nil {
			err = ch.QueueBind(queue.Name, key, "amq.rabbitmq.event", false, nil)
		}
	}
	rig.Must(t, err)
	events, err := ch.Consume(queue.Name, "", true, false, false, false, nil)
	rig.Must(t, err)
	c := transport{}.connect(t, s, amqp1test.Options{Open: amqp1.Open{ContainerID: "billing"}})
	c.Begin().Receiver("q")
	c.Close()
	for _, wanted := range []string{
		"user.authentication.success protocol=AMQP 1-0", "connection.created protocol=AMQP 1-0 container_id=billing",
		"consumer.created consumer_tag=0", "consumer.deleted consumer_tag=0", "connection.closed",
	} {
		e := wait(t, events)
		if e.Headers["queue"] == queue.Name { // this test's own consumer
			e = wait(t, events)
		}
		got := e.RoutingKey
		for _, name := range []string{"protocol", "container_id", "consumer_tag"} {
			if value, ok := e.Headers[name]; ok {
				got += fmt.Sprint(" ", name, "=", value)
			}
		}
		if got != wanted {
			t.Errorf("got %q, want %q", got, wanted)
		}
	}
}
