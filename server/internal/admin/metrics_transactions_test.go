package admin_test

import "testing"

func TestOpenTransactionsAreCounted(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/vhosts/%2F", `{"ignore_transaction_id":false}`)
	f.do("PUT", "/api/queues/%2F/q", "")
	for _, id := range []string{"a", "a", "b"} {
		f.do("POST", "/api/exchanges/%2F/amq.default/publish",
			`{"properties":{"headers":{"x-transaction-id":"`+id+`"}},"routing_key":"q","payload":"0123456789","payload_encoding":"string"}`)
	}
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		all := f.read(path)
		value := func(name, kind string) float64 {
			return f.value(all, "millrace_transactions_"+name, "vhost=/", "kind="+kind)
		}
		if open, bytes := value("prepared", "message"), value("bytes", "message"); open != 2 || bytes < 30 {
			t.Errorf("%s: %v transactions with %v bytes", path, open, bytes)
		}
		if xa, overdue := value("prepared", "xa"), value("overdue", "message"); xa != 0 || overdue != 0 {
			t.Errorf("%s: %v XA branches, %v overdue", path, xa, overdue)
		}
	}
}
