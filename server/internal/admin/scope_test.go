package admin

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestEveryEndpointHasAScope(t *testing.T) {
	for _, e := range endpoints() {
		switch inHost := strings.Contains(e.path, "{vhost}"); {
		case e.scope.at == 0:
			t.Errorf("%s %s has no scope", e.method, e.path)
		case e.scope.at == atHost && !inHost, inHost && e.scope.merge != nil && e.scope.at != atHost:
			t.Errorf("%s %s: the scope does not fit the path", e.method, e.path)
		case e.scope.at == atNode && !isAboutNode(e.path):
			t.Errorf("%s %s is not answered by a node without a broker", e.method, e.path)
		}
	}
}

func TestRequestsFindTheirGroup(t *testing.T) {
	router := NewRouter()
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{get, "/api/queues", "", AnyGroup},
		{get, "/api/queues/unknown", "", AnyGroup},
		{get, "/api/users", "", AnyGroup},
		{put, "/api/users/ann", "{}", 0},
		{post, "/api/definitions/shop", "{}", 0},
		{get, "/api/digest", "", 0},
		{get, "/api/log/tail?group=2", "", 2},
		{get, "/api/search?text=a", "", AnyGroup},
		{post, "/api/cluster/transfer", `{"node":"a","group":3}`, 3},
		{post, "/api/cluster/transfer", `{"group":`, 0},
	} {
		r := httptest.NewRequest(c.method, c.path, strings.NewReader(c.body))
		got := router.Group(r, nil)
		if body, _ := io.ReadAll(r.Body); got != c.want || string(body) != c.body {
			t.Errorf("%s %s: group %d, want %d; the body is now %q", c.method, c.path, got, c.want, body)
		}
	}
}
