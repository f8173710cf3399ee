package admin_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/logquery"
)

func TestTrailingDataIsToldFromOtherMalformedJSON(t *testing.T) {
	f := newFixture(t)
	for body, trailing := range map[string]bool{`{}x`: true, `{} {}`: true, `{"a":1}}`: true, `{"a":1`: false, `{"a":{}x}`: false, `x`: false, `[] `: false} {
		answer := f.want(http.StatusBadRequest, "PUT", "/api/queues/%2F/q", body)
		if !strings.Contains(answer, "not_json") || strings.Contains(answer, "unexpected data after the object") != trailing {
			t.Errorf("%s: got %s", body, answer)
		}
	}
}

func TestAuditShowsAnOrdinaryUserOnlyUsageErrors(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"management"}, "/")
	f.user = "ann"
	for err, shown := range map[error]bool{logquery.Usagef("not a time"): true, errors.New("--since: open /data/log"): false} {
		f.api.LogTool = func(context.Context, *logquery.Query, logquery.Emit) error { return err }
		if answer := f.want(http.StatusBadRequest, "GET", "/api/audit", ""); strings.Contains(answer, err.Error()) != shown {
			t.Errorf("%v: got %s", err, answer)
		}
	}
}
