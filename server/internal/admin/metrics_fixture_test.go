package admin_test

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

// metricsFixture is a broker of its own with its metrics, and the management API to bring something about.
type metricsFixture struct {
	testing.TB
	broker  *broker.Broker
	metrics *metrics.Handler
	api     *admin.API
}

func newMetricsFixture(t testing.TB) *metricsFixture {
	t.Helper()
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 4 << 20, Sync: wal.SyncOS})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	m := monitor.New(b)
	f := &metricsFixture{TB: t, broker: b, metrics: metrics.New(metrics.Config{
		Broker: b, Monitor: m, Version: "1.2.3", MQTT: func() metrics.MQTT { return metrics.MQTT{} },
	})}
	f.api = admin.New(admin.Config{
		Broker: b, Monitor: m, Metrics: f.metrics, Version: "1.2.3", Logger: slog.New(slog.DiscardHandler),
		Listeners: func() []admin.Listener { return []admin.Listener{{Protocol: "amqp", Address: &net.TCPAddr{}}} },
	})
	return f
}

// do asks the management API for something.
func (f *metricsFixture) do(method, path, body string) {
	f.Helper()
	w := httptest.NewRecorder()
	f.api.Operator().ServeHTTP(w, httptest.NewRequest(method, "http://broker"+path, strings.NewReader(body)))
	if w.Code >= 300 {
		f.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
}

func (f *metricsFixture) publish(queue string, messages int) {
	f.Helper()
	for range messages {
		f.do("POST", "/api/exchanges/%2F/amq.default/publish", fmt.Sprintf(`{"properties":{"delivery_mode":2},"routing_key":%q,"payload":"x","payload_encoding":"string"}`, queue))
	}
}

// queues declares queues with numbers for names.
func (f *metricsFixture) queues(n int) {
	f.Helper()
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, `,{"name":"q%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}`, i)
	}
	f.do("POST", "/api/definitions", `{"queues":[`+text.String()[1:]+`]}`)
}

// ask reads a page; headers are names and values in turn.
func (f *metricsFixture) ask(path string, headers ...string) *http.Response {
	f.Helper()
	r := httptest.NewRequest("GET", "http://broker"+path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	f.metrics.ServeHTTP(w, r)
	return w.Result()
}

func (f *metricsFixture) text(path string, headers ...string) string {
	f.Helper()
	text, err := io.ReadAll(f.ask(path, headers...).Body)
	if err != nil {
		f.Fatal(err)
	}
	return string(text)
}

// read reads a page as Prometheus does.
func (f *metricsFixture) read(path string) map[string]*dto.MetricFamily {
	f.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	all, err := parser.TextToMetricFamilies(strings.NewReader(f.text(path)))
	if err != nil {
		f.Fatalf("%s: %v", path, err)
	}
	return all
}

// value is that of a series whose labels are given as name=value.
func (f *metricsFixture) value(all map[string]*dto.MetricFamily, name string, labels ...string) float64 {
	f.Helper()
	for _, m := range all[name].GetMetric() {
		if got := labelsOf(m); slices.Equal(got, labels) {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	f.Fatalf("no %s with %q; metrics are %q", name, labels, slices.Sorted(maps.Keys(all)))
	return 0
}

func labelsOf(m *dto.Metric) (all []string) {
	for _, l := range m.GetLabel() {
		all = append(all, l.GetName()+"="+l.GetValue())
	}
	return all
}
