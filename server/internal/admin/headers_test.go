package admin_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestMessagesHeldByATracingHeaderNeedAttention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		wantNamed := func(path string, want bool) {
			t.Helper()
			if got := f.want(200, "GET", path, ""); strings.Contains(got, "--release / x-transaction-id") != want {
				t.Errorf("%s: %s", path, got)
			}
		}
		f.want(201, "PUT", "/api/queues/%2F/q", "")
		f.want(201, "PUT", "/api/queues/%2F/other", "")
		f.hold("request")
		wantNamed("/api/attention", false)
		time.Sleep(9 * time.Second)
		wantNamed("/api/attention", true)
		wantNamed("/api/queues/%2F/q", true)
		wantNamed("/api/queues/%2F/other", false)
		f.want(200, "POST", "/api/transactions/%2F/unchecked/release", "")
		wantNamed("/api/attention", false)
	})
}

func TestHostsIgnoreHeadersUnlessTheirDefinitionsTurnThemOn(t *testing.T) {
	f, copied := newFixture(t), newFixture(t)
	f.want(204, "POST", "/api/definitions", `{"rabbit_version":"3.8.0","vhosts":[{"name":"/"},{"name":"rabbit"},{"name":"set","ignore_transaction_id":false}]}`)
	f.want(204, "POST", "/api/definitions", `{"vhosts":[{"name":"typed"},{"name":"set","description":"changed"}]}`)
	f.want(204, "PUT", "/api/vhosts/set", `{"description":"again"}`)
	copied.want(204, "POST", "/api/definitions", f.want(200, "GET", "/api/definitions", ""))
	for _, f := range []*fixture{f, copied} {
		for _, v := range get[[]map[string]any](f, "/api/vhosts") {
			if v["ignore_transaction_id"] != (v["name"] != "set") || v["ignore_sequence"] != true {
				t.Errorf("got %v", v)
			}
		}
	}
}
