package admin_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTenantSeesOnlyItsVirtualHosts(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/vhosts/secret", "")
	f.do("PUT", "/api/queues/secret/plans", "")
	f.do("POST", "/api/exchanges/secret/amq.default/publish", `{"properties":{},"routing_key":"plans","payload":"x","payload_encoding":"string"}`)
	f.do("PUT", "/api/queues/%2F/mine", "")
	f.publish("mine", 2)
	f.do("PUT", "/api/users/ann", `{"password":"ann","tags":"management"}`)
	f.do("PUT", "/api/permissions/%2F/ann", `{"configure":"","write":"","read":""}`)
	f.do("PUT", "/api/users/watcher", `{"password":"watcher","tags":"monitoring"}`)
	page := func(user, path string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://broker"+path, nil)
		r.SetBasicAuth(user, user)
		f.api.ServeHTTP(w, r)
		if w.Code != http.StatusOK {
			t.Fatalf("%s as %s: %d %s", path, user, w.Code, w.Body)
		}
		return w.Body.String()
	}
	for _, path := range []string{
		"/metrics", "/metrics/per-object",
		"/metrics/detailed?family=queue_coarse_metrics&family=exchange_metrics&family=connection_churn_metrics&family=node_coarse_metrics",
	} {
		text := page("ann", path)
		for _, hidden := range []string{"secret", "rabbitmq_global_", "created_total", "\nprocess_", "rabbitmq_process_", "detailed_process_", "millrace_log_", "millrace_mqtt_", "\ngo_"} {
			if strings.Contains(text, hidden) {
				t.Errorf("%s shows a tenant %q", path, hidden)
			}
		}
		if !strings.Contains(text, `queue="mine"`) || !strings.Contains(page("watcher", path), `vhost="secret"`) {
			t.Errorf("%s lacks a queue that its user may see", path)
		}
	}
	if text := page("ann", "/metrics"); !strings.Contains(text, "\nrabbitmq_queue_messages 2\n") || !strings.Contains(text, "\nrabbitmq_queues 1\n") {
		t.Errorf("the sums are not the tenant's:\n%s", text)
	}
}
