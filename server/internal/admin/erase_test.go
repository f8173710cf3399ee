package admin_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
)

// findsMessages makes each search find some messages of one record, and returns the number of searches.
func findsMessages(f *fixture, n int) (searches *int) {
	view := f.broker.NewView()
	defer view.Release()
	r, err := view.Record(f.broker.Log().Last())
	if err != nil {
		f.Fatal(err)
	}
	listed := segment.Erased{LSN: r.LSN(), Time: r.Time()}
	for offset := range uint64(n) {
		listed.Offsets = append(listed.Offsets, offset)
	}
	found := api.EraseSearch{Erasable: api.Erasable{Messages: n}, Listed: segment.AppendErased(nil, []segment.Erased{listed}), Last: uint64(r.LSN())}
	searches = new(int)
	f.api.LogTool = func(_ context.Context, _ *logquery.Query, emit logquery.Emit) error {
		*searches++
		return emit(logquery.Frame{Erasable: new(found)})
	}
	return searches
}

func TestAnUnclearSelectionIsRefusedBeforeTheSearch(t *testing.T) {
	f := newFixture(t)
	searches := findsMessages(f, 1)
	for fields, reason := range map[string]string{
		`"count": 1`:                                      "the selection is empty",
		`"select": {}`:                                    "the selection is empty",
		`"select": {"partial": "true"}`:                   "the selection is empty",
		`"select": {"unroutable": "false"}`:               "the selection is empty",
		`"text": ""`:                                      "the text is empty",
		`"text": " ", "select": {"queue": "q"}`:           "the text is empty",
		`"text": "a\u0000"`:                               "NUL",
		`"select": {"queue": "a\u0000"}`:                  "NUL",
		`"select": {"queue": ""}`:                         "none may be empty",
		`"select": {"queue": []}`:                         "none may be empty",
		`"select": {"message-id": ["a", ""]}`:             "none may be empty",
		`"text": "a", "select": {"queue": null}`:          "queue",
		`"text": "a", "select": {"queue": 5}`:             "queue",
		`"text": "a", "select": {"queu": "q"}`:            "select has no field",
		`"text": "a", "select": {"data": "elsewhere"}`:    "select has no field",
		`"text": "a", "queue": "q"`:                       "unknown field",
		`"text": "a", "select": "q"`:                      "select",
		`"text": null, "select": {"queue": "q"}`:          "text",
		`"text": [""], "select": {"queue": "q"}`:          "text",
		`"text": "a", "count": "many"`:                    "count",
		`"text": "a", "select": {"queue": ["q", {}]}`:     "queue",
		`"text": "a", "select": {"message-id": {"a": 1}}`: "message-id",
	} {
		if text := f.want(http.StatusBadRequest, "POST", api.ErasePath, `{"dry_run": false, `+fields+`}`); !strings.Contains(text, reason) {
			t.Errorf("%s: the refusal is %s", fields, text)
		}
	}
	if *searches > 0 {
		t.Errorf("%d searches were made", *searches)
	}
}

func TestALargeSelectionIsErasedOnlyWithItsCount(t *testing.T) {
	f := newFixture(t)
	findsMessages(f, api.EraseWithoutCount+1)
	for _, c := range []struct {
		fields string
		status int
		answer string
	}{
		{``, http.StatusOK, `"dry_run":true`},
		{`, "dry_run": false`, http.StatusBadRequest, "10001 messages, and there is no undo"},
		{`, "dry_run": false, "count": 10000`, http.StatusBadRequest, "10001 messages, not 10000"},
		{`, "dry_run": false, "count": -1`, http.StatusBadRequest, ""},
	} {
		if text := f.want(c.status, "POST", api.ErasePath, `{"text": "a"`+c.fields+`}`); !strings.Contains(text, c.answer) {
			t.Errorf("%s: the answer is %s", c.fields, text)
		}
	}
	if all := get[[]api.Erasure](f, api.ErasuresPath); len(all) > 0 {
		t.Errorf("the erasures are %+v", all)
	}
	if text := f.want(http.StatusOK, "POST", api.ErasePath, `{"text": "a", "dry_run": false, "count": 10001}`); !strings.Contains(text, `"record":`) {
		t.Errorf("the answer is %s", text)
	}
}

func TestASmallSelectionNeedsNoCountButRefusesAWrongOne(t *testing.T) {
	f := newFixture(t)
	findsMessages(f, api.EraseWithoutCount)
	f.want(http.StatusBadRequest, "POST", api.ErasePath, `{"text": "a", "dry_run": false, "count": 2}`)
	f.want(http.StatusOK, "POST", api.ErasePath, `{"text": "a", "dry_run": false}`)
}
