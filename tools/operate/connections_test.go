package operate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/tools/internal/remote"
)

func TestFirstConnectionListHasRates(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `[{"name": "c", "recv_oct_details": {"rate": %d}}]`, min(requests.Add(1)-1, 1)*700)
	}))
	defer broker.Close()
	api, err := remote.At(broker.URL)
	if err != nil {
		t.Fatal(err)
	}
	for _, wantRequests := range []int32{2, 3} { // once there are rates, one request is enough
		all, err := listConnections(t.Context(), &client{broker: api}, list{})
		if err != nil || len(all) != 1 || all[0].rate("recv_oct") != "700" || requests.Load() != wantRequests {
			t.Errorf("got %v, %v after %d requests, want a rate of 700 after %d", all, err, requests.Load(), wantRequests)
		}
	}
}

func TestConnectionIsFoundByItsClientName(t *testing.T) {
	t.Parallel()
	routes := http.NewServeMux()
	routes.HandleFunc("GET /api/connections", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"name": "a", "container_id": "one"}, {"name": "b", "container_id": "two"}, {"name": "c", "container_id": "two"}]`)
	})
	broker := httptest.NewServer(routes)
	defer broker.Close()
	api, err := remote.At(broker.URL)
	if err != nil {
		t.Fatal(err)
	}
	a := &client{broker: api}
	if found, err := findConnection(t.Context(), a, "one"); err != nil || found.text("name") != "a" {
		t.Errorf("found %v: %v", found, err)
	}
	if _, err := findConnection(t.Context(), a, "two"); err == nil || isMissing(err) {
		t.Errorf("an ambiguous name: %v", err)
	}
}
