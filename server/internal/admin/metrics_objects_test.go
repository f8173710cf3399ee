package admin_test

import (
	"math"
	"testing"
)

func TestPerObjectSeriesHaveRabbitMQsLabels(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/exchanges/%2F/x", `{"type":"fanout"}`)
	f.do("PUT", "/api/queues/%2F/idle", `{}`)
	f.do("PUT", "/api/queues/%2F/q", `{"arguments":{"x-queue-type":"quorum"}}`)
	f.do("POST", "/api/bindings/%2F/e/x/q/q", `{}`)
	f.do("POST", "/api/exchanges/%2F/x/publish", `{"properties":{"timestamp":1700000000},"routing_key":"","payload":"x","payload_encoding":"string"}`)
	f.publish("q", 2)
	all := f.read("/metrics/per-object")
	for name, family := range f.read("/metrics/detailed?family=exchange_names&family=exchange_bindings&family=vhost_status") {
		all[name] = family
	}
	for _, row := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"rabbitmq_queue_info", []string{"vhost=/", "queue=q", "queue_type=rabbit_quorum_queue", "membership=leader"}, 1},
		{"rabbitmq_queue_head_message_timestamp", []string{"vhost=/", "queue=q"}, 1700000000},
		{"rabbitmq_queue_consumer_utilisation", []string{"vhost=/", "queue=q"}, 0},
		{"rabbitmq_queue_exchange_messages_published_total", []string{"vhost=/", "exchange=x", "queue=q"}, 1},
		{"rabbitmq_queue_exchange_messages_published_total", []string{"vhost=/", "exchange=", "queue=q"}, 2},
		{"rabbitmq_queue_messages_published_total", []string{"queue_vhost=/", "queue=q", "exchange_vhost=/", "exchange=x"}, 1},
		{"rabbitmq_exchange_messages_confirmed_total", []string{"vhost=/", "exchange=x"}, 1},
		{"rabbitmq_cluster_exchange_name", []string{"vhost=/", "exchange=x", "type=fanout"}, 1},
		{"rabbitmq_cluster_exchange_bindings", []string{"vhost=/", "exchange=x", "type=fanout"}, 1},
		{"rabbitmq_cluster_vhost_status", []string{"vhost=/"}, 1},
	} {
		if got := f.value(all, row.name, row.labels...); got != row.want {
			t.Errorf("%s%v is %v, want %v", row.name, row.labels, got, row.want)
		}
	}
	if got := f.value(all, "rabbitmq_queue_head_message_timestamp", "vhost=/", "queue=idle"); !math.IsNaN(got) {
		t.Errorf("an empty queue has the timestamp %v", got)
	}
	if other := f.read("/metrics/detailed?family=exchange_metrics&family=queue_exchange_metrics&vhost=other"); len(other) != 2 {
		t.Errorf("%d metrics for another virtual host, want only the two that identify the broker", len(other))
	}
}

func TestWaitingMessagesAreCounted(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/queues/%2F/q", `{"arguments":{"x-retry-delays":"1h","x-message-groups":true}}`)
	publish := func(headers string) {
		f.do("POST", "/api/exchanges/%2F/amq.default/publish", `{"properties":{"headers":`+headers+`},"routing_key":"q","payload":"x","payload_encoding":"string"}`)
	}
	reject := func() {
		f.do("POST", "/api/queues/%2F/q/get", `{"count":9,"ackmode":"reject_requeue_false","encoding":"auto"}`)
	}
	f.publish("q", 2)
	reject()
	f.do("POST", "/api/queues/%2F/q/waiting/release", `{"all":true}`)
	publish(`{"x-group-id":"g"}`)
	publish(`{"x-group-id":"g"}`)
	reject()
	for range 3 {
		publish(`{"x-opt-delivery-delay":3600000}`)
	}
	all := f.read("/metrics")
	for name, want := range map[string]float64{"messages_scheduled": 3, "messages_retrying": 1, "messages_parked": 2, "blocked_groups": 1} {
		if total, one := f.value(all, "millrace_"+name), f.value(all, "millrace_queue_"+name, "vhost=/", "queue=q"); total != want || one != want {
			t.Errorf("%s is %v in total and %v in the queue, want %v", name, total, one, want)
		}
	}
	for name, want := range map[string]float64{"messages": 7, "messages_ready": 1, "messages_unacked": 0, "messages_unacked_bytes": 0} {
		if got := f.value(all, "rabbitmq_queue_"+name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}
