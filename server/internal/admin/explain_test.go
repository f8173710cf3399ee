package admin_test

import (
	"net/http"
	"net/url"
	"slices"
	"testing"
)

type route struct {
	Queues []string
	Steps  []struct {
		Exchange, Alternate string
		Matched             []map[string]any
	}
}

func TestAKeyCanBeTried(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/exchanges/%2F/rest", `{"type":"fanout"}`)
	f.want(http.StatusCreated, "PUT", "/api/exchanges/%2F/orders", `{"type":"topic","arguments":{"alternate-exchange":"rest"}}`)
	f.want(http.StatusCreated, "PUT", "/api/exchanges/%2F/tenants", `{"type":"headers"}`)
	for _, queue := range []string{"all", "eu", "other", "north"} {
		f.want(http.StatusCreated, "PUT", "/api/queues/%2F/"+queue, "")
	}
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/orders/q/all", `{"routing_key":"order.#"}`)
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/orders/q/eu", `{"routing_key":"order.*.eu"}`)
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/rest/q/other", `{}`)
	f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/tenants/q/north", `{"arguments":{"tenant":"north","level":3}}`)
	for _, test := range []struct {
		exchange, key, headers string
		queues                 []string
		steps                  int
	}{
		{"orders", "order.created.eu", "", []string{"all", "eu"}, 1},
		{"orders", "order.created.uk", "", []string{"all"}, 1},
		{"orders", "refund", "", []string{"other"}, 2},
		{"tenants", "", `{"tenant":"north","level":3}`, []string{"north"}, 1},
		{"tenants", "", `{"tenant":"south"}`, []string{}, 1},
		{"amq.default", "eu", "", []string{"eu"}, 1},
	} {
		query := url.Values{"routing_key": {test.key}, "headers": {test.headers}}
		found := get[route](f, "/api/exchanges/%2F/"+test.exchange+"/route?"+query.Encode())
		slices.Sort(found.Queues)
		if !slices.Equal(found.Queues, test.queues) || len(found.Steps) != test.steps {
			t.Errorf("%s, %q, %s: %v", test.exchange, test.key, test.headers, found)
		}
	}
	f.want(http.StatusBadRequest, "GET", "/api/exchanges/%2F/orders/route?headers=nonsense", "")
	f.want(http.StatusNotFound, "GET", "/api/exchanges/%2F/nowhere/route", "")
	if n := get[map[string]any](f, "/api/queues/%2F/all")["messages"]; n != 0.0 {
		t.Errorf("%v messages were published", n)
	}
}

func TestContentCanBeTried(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/exchanges/%2F/orders", `{"type":"x-selector"}`)
	f.want(http.StatusCreated, "PUT", "/api/queues/%2F/q", "")
	f.want(http.StatusBadRequest, "POST", "/api/bindings/%2F/e/orders/q/q", `{"arguments":{"x-selector":"a =="}}`)
	for _, selector := range []string{"body.total > 10 AND type = 'order' AND level = 3 AND routing_key = 'k'", "level = 4"} {
		f.want(http.StatusCreated, "POST", "/api/bindings/%2F/e/orders/q/q", `{"arguments":{"x-selector":"`+selector+`"}}`)
	}
	for payload, matches := range map[string]int{`{"total":11}`: 1, `{"total":10}`: 0} {
		query := url.Values{"routing_key": {"k"}, "headers": {`{"level":3}`}, "properties": {`{"type":"order"}`}, "payload": {payload}}
		found := get[route](f, "/api/exchanges/%2F/orders/route?"+query.Encode())
		if len(found.Queues) != matches || len(found.Steps[0].Matched) != matches {
			t.Errorf("%s: %v", payload, found)
		}
	}
	f.want(http.StatusBadRequest, "GET", "/api/exchanges/%2F/orders/route?properties="+url.QueryEscape(`{"colour":1}`), "")
}
