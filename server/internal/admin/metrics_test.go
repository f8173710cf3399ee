package admin_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
)

// RabbitMQ's own dashboards look for these names, labels and limits.
func TestMetricsOfRabbitMQsDashboards(t *testing.T) {
	f := newMetricsFixture(t)
	all := f.read("/metrics")
	for names, labels := range map[string]string{
		"rabbitmq_identity_info": "rabbitmq_node rabbitmq_cluster rabbitmq_cluster_permanent_id rabbitmq_endpoint",
		"rabbitmq_build_info":    "rabbitmq_version product_name product_version prometheus_plugin_version prometheus_client_version erlang_version",
		"rabbitmq_erlang_uptime_seconds rabbitmq_queue_messages_ready rabbitmq_queue_messages_unacked rabbitmq_queue_messages rabbitmq_connections " +
			"rabbitmq_channels rabbitmq_consumers rabbitmq_queues rabbitmq_connections_opened_total rabbitmq_connections_closed_total " +
			"rabbitmq_channels_opened_total rabbitmq_channels_closed_total rabbitmq_queues_declared_total rabbitmq_queues_created_total " +
			"rabbitmq_queues_deleted_total rabbitmq_process_resident_memory_bytes rabbitmq_resident_memory_limit_bytes " +
			"rabbitmq_disk_space_available_bytes rabbitmq_disk_space_available_limit_bytes rabbitmq_process_open_fds rabbitmq_process_max_fds " +
			"rabbitmq_process_open_tcp_sockets rabbitmq_process_max_tcp_sockets rabbitmq_alarms_memory_used_watermark " +
			"rabbitmq_alarms_free_disk_space_watermark rabbitmq_alarms_file_descriptor_limit": "",
		"rabbitmq_global_publishers rabbitmq_global_consumers rabbitmq_global_messages_received_total rabbitmq_global_messages_received_confirm_total " +
			"rabbitmq_global_messages_routed_total rabbitmq_global_messages_confirmed_total rabbitmq_global_messages_unroutable_dropped_total " +
			"rabbitmq_global_messages_unroutable_returned_total rabbitmq_message_size_bytes rabbitmq_auth_attempts_total": "protocol",
		"rabbitmq_global_messages_delivered_total rabbitmq_global_messages_delivered_consume_manual_ack_total " +
			"rabbitmq_global_messages_delivered_consume_auto_ack_total rabbitmq_global_messages_delivered_get_manual_ack_total " +
			"rabbitmq_global_messages_delivered_get_auto_ack_total rabbitmq_global_messages_get_empty_total " +
			"rabbitmq_global_messages_redelivered_total rabbitmq_global_messages_acknowledged_total": "protocol queue_type",
		"rabbitmq_global_messages_dead_lettered_maxlen_total rabbitmq_global_messages_dead_lettered_expired_total " +
			"rabbitmq_global_messages_dead_lettered_rejected_total rabbitmq_global_messages_dead_lettered_delivery_limit_total " +
			"rabbitmq_global_messages_dead_lettered_confirmed_total": "queue_type dead_letter_strategy",
	} {
		for name := range strings.FieldsSeq(names) {
			series := all[name].GetMetric()
			if len(series) == 0 {
				t.Errorf("%s is missing", name)
				continue
			}
			var got []string
			for _, l := range series[0].GetLabel() {
				got = append(got, l.GetName())
			}
			if strings.Join(got, " ") != labels {
				t.Errorf("%s has the labels %q, want %q", name, got, labels)
			}
		}
	}
	for _, accept := range []string{"text/plain", "application/openmetrics-text;version=1.0.0"} {
		text := f.text("/metrics", "Accept", accept)
		for _, limit := range []string{"100.0", "1000.0", "10000.0", "100000.0", "1e+06", "1e+07", "5e+07", "1e+08", "+Inf"} {
			if line := `rabbitmq_message_size_bytes_bucket{protocol="amqp091",le="` + limit + `"} `; !strings.Contains(text, line) {
				t.Errorf("%s: no line begins with %s", accept, line)
			}
		}
	}
}

func TestPagesAreAsPrometheusWantsThem(t *testing.T) {
	f := newMetricsFixture(t)
	f.queues(3)
	f.publish("q1", 2)
	for _, path := range []string{"/metrics", "/metrics/per-object", "/metrics/detailed?family=queue_metrics&family=node_metrics"} {
		problems, err := promlint.New(strings.NewReader(f.text(path))).Lint()
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		for _, p := range problems {
			if p.Metric != "rabbitmq_unreachable_cluster_peers_count" { // RabbitMQ's name
				t.Errorf("%s: %s: %s", path, p.Metric, p.Text)
			}
		}
	}
	if text := f.text("/metrics", "Accept", "application/openmetrics-text;version=1.0.0"); !strings.HasSuffix(text, "\n# EOF\n") {
		t.Errorf("OpenMetrics ends with %q", text[len(text)-20:])
	}
	packed := f.ask("/metrics", "Accept-Encoding", "br, gzip")
	plain, err := gzip.NewReader(packed.Body)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(plain); err != nil || !strings.Contains(string(text), "\nrabbitmq_queues 3\n") {
		t.Errorf("unpacked: %d bytes, %v", len(text), err)
	}
}

// However many queues there are, the usual page names only those that somebody may ask for.
func TestUsualPageStaysSmallWithManyQueues(t *testing.T) {
	f := newMetricsFixture(t)
	f.queues(2000)
	f.publish("q7", 1) // the oldest message of all
	for i := range 300 {
		f.publish(fmt.Sprint("q", 100+i), 1)
	}
	f.publish("q1999", 50)
	for i := range 200 {
		f.publish(fmt.Sprint("q", 1000+i), 2)
	}
	all := f.read("/metrics")
	if n := len(all["millrace_queue_messages"].GetMetric()); n < 50 || n > 100 {
		t.Errorf("%d of 2000 queues are named", n)
	}
	if got := f.value(all, "millrace_queue_messages", "vhost=/", "queue=q1999"); got != 50 {
		t.Errorf("the fullest queue has %v messages", got)
	}
	if got, last := f.value(all, "millrace_queue_lag_records", "vhost=/", "queue=q7"), f.value(all, "millrace_log_last_record"); got < 700 || got > last {
		t.Errorf("the queue with the oldest message keeps %v of %v records", got, last)
	}
	if got := f.value(all, "rabbitmq_queue_messages"); got != 1+300+50+400 {
		t.Errorf("%v messages in all", got)
	}
	if n := len(f.read("/metrics/per-object")["rabbitmq_queue_messages"].GetMetric()); n != 2000 {
		t.Errorf("%d of 2000 queues on the page that has all", n)
	}
}

func TestDetailsAreThoseAskedFor(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/vhosts/shop", `{}`)
	for _, path := range []string{"%2F/orders", "%2F/bills", "shop/orders"} {
		f.do("PUT", "/api/queues/"+path, `{}`)
	}
	f.publish("orders", 3)
	f.publish("nowhere", 2)
	f.do("POST", "/api/queues/%2F/orders/get", `{"count":2,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	all := f.read("/metrics/detailed?family=queue_coarse_metrics&family=queue_delivery_metrics&vhost=/&queue=^o")
	if len(all) != 2+4+7 {
		t.Errorf("%d metrics", len(all))
	}
	if n := len(all["rabbitmq_detailed_queue_messages"].GetMetric()); n != 1 {
		t.Errorf("%d queues, want one", n)
	}
	if got := f.value(all, "rabbitmq_detailed_queue_messages_ready", "vhost=/", "queue=orders"); got != 1 {
		t.Errorf("%v messages are ready", got)
	}
	if got := f.value(all, "rabbitmq_detailed_queue_get_ack_total", "vhost=/", "queue=orders") +
		f.value(all, "rabbitmq_detailed_queue_get_total", "vhost=/", "queue=orders"); got != 2 {
		t.Errorf("%v messages were got", got)
	}
	all = f.read("/metrics/detailed?family=exchange_metrics")
	if got := f.value(all, "rabbitmq_detailed_exchange_messages_published_total", "vhost=/", "exchange="); got != 5 {
		t.Errorf("%v messages went to the default exchange", got)
	}
	if got := f.value(all, "rabbitmq_detailed_exchange_messages_unroutable_dropped_total", "vhost=/", "exchange="); got != 2 {
		t.Errorf("%v messages went nowhere", got)
	}
	for _, path := range []string{"/metrics/detailed", "/metrics/detailed?family=ra_metrics", "/metrics/detailed?family=unknown"} {
		if all := f.read(path); len(all) != 2 || all["rabbitmq_identity_info"] == nil {
			t.Errorf("%s has %d metrics, want who the broker is", path, len(all))
		}
	}
}

func TestNamesOfQueuesStayAsTheyAre(t *testing.T) {
	f := newMetricsFixture(t)
	name := `a "quoted" \n {x="y"} 😀`
	f.do("PUT", "/api/queues/%2F/a%20%22quoted%22%20%5Cn%20%7Bx=%22y%22%7D%20%F0%9F%98%80", `{}`)
	if got := f.value(f.read("/metrics/per-object"), "rabbitmq_queue_messages", "vhost=/", "queue="+name); got != 0 {
		t.Errorf("%v messages", got)
	}
}

func TestRequestsThatAreRefused(t *testing.T) {
	f := newMetricsFixture(t)
	for path, want := range map[string]string{
		"/metrics/detailed?queue=(": "queue is not a valid regular expression: ",
		"/metrics/memory":           "not found; use /metrics, ",
	} {
		if text := f.text(path); !strings.HasPrefix(text, want) {
			t.Errorf("%s: %q, want %q …", path, text, want)
		}
	}
	w := httptest.NewRecorder()
	f.metrics.ServeHTTP(w, httptest.NewRequest("POST", "/metrics", nil))
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", w.Code)
	}
}

func TestOnlySoManyPagesAreWrittenAtOnce(t *testing.T) {
	f := newMetricsFixture(t)
	blocked, release := make(chan struct{}), make(chan struct{})
	done := make(chan struct{})
	for range 4 {
		go func() {
			f.metrics.ServeHTTP(slowReader{httptest.NewRecorder(), blocked, release}, httptest.NewRequest("GET", "/metrics", nil))
			done <- struct{}{}
		}()
		<-blocked
	}
	if code := f.ask("/metrics").StatusCode; code != http.StatusServiceUnavailable {
		t.Errorf("the fifth gets %d", code)
	}
	close(release)
	for range 4 {
		<-done
	}
	if code := f.ask("/metrics").StatusCode; code != http.StatusOK {
		t.Errorf("later it gets %d", code)
	}
}

// slowReader takes nothing until it is released.
type slowReader struct {
	*httptest.ResponseRecorder
	blocked chan<- struct{}
	release <-chan struct{}
}

func (r slowReader) Write(p []byte) (int, error) {
	select {
	case r.blocked <- struct{}{}:
		<-r.release
	case <-r.release:
	}
	return len(p), nil
}
