package admin_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestOperatorsSeeAFullVirtualHost(t *testing.T) {
	f := newFixture(t)
	type host struct {
		Used  int64  `json:"millrace_object_memory"`
		Limit *int64 `json:"millrace_object_memory_limit"`
	}
	type finding struct {
		Kind, VHost string
		Urgent      bool
	}
	f.want(http.StatusCreated, "PUT", "/api/queues/%2F/q", `{}`)
	before := get[host](f, "/api/vhosts/%2F")
	if found := get[[]finding](f, "/api/attention"); before.Used <= 0 || before.Limit != nil || len(found) > 0 {
		t.Fatalf("without a limit: %+v, findings %+v", before, found)
	}
	for limit, urgent := range map[int64]bool{before.Used * 10 / 9: false, before.Used: true} {
		f.want(http.StatusNoContent, "PUT", "/api/vhost-limits/%2F/max-object-memory", fmt.Sprintf(`{"value":%d}`, limit))
		if now := get[[]host](f, "/api/vhosts")[0]; now.Limit == nil || *now.Limit != limit {
			t.Errorf("limit %d: %+v", limit, now)
		}
		if found := get[[]finding](f, "/api/attention"); len(found) != 1 || found[0] != (finding{"vhost-memory", "/", urgent}) {
			t.Errorf("limit %d: findings %+v", limit, found)
		}
		if answer := f.want(http.StatusBadRequest, "PUT", "/api/queues/%2F/more", `{}`); !strings.Contains(answer, "max-object-memory") {
			t.Errorf("limit %d: the refusal is %s", limit, answer)
		}
	}
}
