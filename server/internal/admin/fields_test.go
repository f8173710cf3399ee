package admin

import (
	"encoding/json"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestObjectsMatchTheJSONOfTheirStructs(t *testing.T) {
	for _, v := range []any{
		api.Finding{Exchange: new("")},
		api.Bridge{Rate: &api.Rate{}},
		api.Undo{UndoneSeek: &api.UndoneSeek{}},
		api.Undo{},
		api.Seek{},
		api.Rescue{},
		api.QueueDetails{},
		api.MQTTSession{},
		api.RetainedMessage{},
	} {
		if got, want := api.As[[]object]([]any{objectOf(v)})[0], api.As[object](v); !reflect.DeepEqual(got, want) {
			t.Errorf("%T: got %v, want %v", v, got, want)
		}
	}
}

func TestEveryNumberOfTheOverviewIsSummedOrExempt(t *testing.T) {
	a, w := newTestAPI(t), httptest.NewRecorder()
	a.Listeners = func() []Listener { return nil }
	a.Operator().ServeHTTP(w, httptest.NewRequest(get, "/api/overview", nil))
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(w.Body.Bytes(), &fields); err != nil || fields["queue_totals"] == nil {
		t.Fatal(err, w.Body)
	}
	delete(fields, "statistics_db_event_queue") // always 0
	number := regexp.MustCompile(`(^|":|\[)-?\d`)
	for name, text := range fields {
		if number.Match(text) && !slices.Contains(overviewTotals, name) {
			t.Errorf("%s would show only one group: %s", name, text)
		}
	}
}
