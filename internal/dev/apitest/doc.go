// Package apitest is the HTTP client of all tests, for the management API, the probes and the metrics. It does not import the server.
//
//	admin := apitest.Guest.At("http://" + address)
//	admin.Call(t, "PUT", "/api/queues/%2F/q", map[string]any{"durable": true}, nil)
//	if got := admin.As("ann", "secret").Do(t, "GET", "/api/users", nil); got.StatusCode != 401 {
//		t.Error(got)
//	}
//
// A body is sent as it is if it is a string, as a form if it is [url.Values], and otherwise as JSON. A nil body is empty.
//
// Each request has a connection of its own. A pool of connections would tie tests together: whoever closes its idle connections, as every
// httptest.Server does with those of http.DefaultTransport, can break a request whose response is just arriving. A pooled connection
// may also lead to a broker that has since been killed.
//
// The package starts no goroutines of its own.
package apitest
