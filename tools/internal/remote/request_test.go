package remote_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

func TestMissingGroupsAreReportedOnce(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(api.MissingHeader, "1, 3") }))
	defer server.Close()
	b, err := remote.At(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	b.Warnings = &out
	if err := b.Incomplete(); err != nil {
		t.Errorf("before any request: %v", err)
	}
	for range 2 {
		if err := b.Do(t.Context(), http.MethodGet, "/api/queues", nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if strings.Count(out.String(), "groups 1, 3 did not answer") != 1 {
		t.Errorf("warnings: %q", &out)
	}
	if b.Incomplete() == nil {
		t.Error("the answers count as complete")
	}
}
