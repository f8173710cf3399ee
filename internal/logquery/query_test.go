package logquery_test

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/logquery"
)

var views = []logquery.View{
	logquery.Search, logquery.Cat, logquery.Tail, logquery.Stat, logquery.Explain, logquery.Queue, logquery.Bindings, logquery.Files,
	logquery.Export, logquery.Audit, logquery.Plan, logquery.Erasable,
}

// A query must mean the same as flags, as parameters and in the worker, also if a value is zero, empty or has a comma.
func TestEveryParameterSurvivesItsTransports(t *testing.T) {
	samples := map[string][]string{
		"string": {"", "--data=a,b", "\xff"}, "stringArray": {"", "a,b"}, "stringSlice": {`a,"b,c"`}, "bool": {"true", "false"},
		"int": {"0", "-1"}, "uint": {"7"}, "uint64": {"0", "7"}, "duration": {"1m30s"},
	}
	for _, view := range views {
		logquery.New(view).Flags().VisitAll(func(f *pflag.Flag) {
			if len(samples[f.Value.Type()]) == 0 {
				t.Errorf("--%s has the type %s", f.Name, f.Value.Type())
			}
			for _, value := range samples[f.Value.Type()] {
				want := logquery.New(view)
				if view == logquery.Queue {
					want.Queues = []string{"q"}
				}
				if want.Flags().Set(f.Name, value) != nil {
					continue // as for an empty --decode-as
				}
				if got, err := logquery.Parse(view, want.Values()); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s --%s=%q as parameters: got %+v, %v", view, f.Name, value, got, err)
				}
				var sent bytes.Buffer
				got := new(logquery.Query)
				if err := cmp.Or(gob.NewEncoder(&sent).Encode(want), gob.NewDecoder(&sent).Decode(got)); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s --%s=%q in the worker: got %+v, %v", view, f.Name, value, got, err)
				}
			}
		})
	}
}

// A search of several groups sends each its own copy. The race detector reports a write to what the copies share.
func TestCopiesOfAQueryBecomeParametersConcurrently(t *testing.T) {
	for _, view := range views {
		q := logquery.New(view)
		q.Flags() // as a command does
		want := q.Values().Encode()
		var groups sync.WaitGroup
		for range 2 {
			groups.Go(func() {
				if got := q.Values().Encode(); got != want {
					t.Errorf("%s: got %q, want %q", view, got, want)
				}
			})
		}
		groups.Wait()
	}
}

func TestNoParameterNamesAFileOrAScope(t *testing.T) {
	for _, view := range views {
		for _, name := range []string{"data", "url", "schema", "backup", "key-file", "cold-from", "scope", "group"} {
			if _, err := logquery.Parse(view, url.Values{name: {"1"}}); !errors.Is(err, logquery.Usage) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s with %s: %v", view, name, err)
			}
		}
	}
}

func TestAnErrorKeepsItsKindAndItsText(t *testing.T) {
	for sent, kind := range map[error]logquery.End{
		errors.New("plain"): logquery.Failed, logquery.Again: logquery.Again,
		fmt.Errorf("group 1: %w", logquery.BeforeHistory.Errorf("too early")): logquery.BeforeHistory,
	} {
		if got := logquery.EndOf(sent).Err(); !errors.Is(got, kind) || got.Error() != sent.Error() {
			t.Errorf("%v arrives as %#v", sent, got)
		}
	}
	if err := logquery.EndOf(nil).Err(); err != nil {
		t.Error(err)
	}
}

func TestADurationIsSpeltAsInACommand(t *testing.T) {
	q, err := logquery.Parse(logquery.Queue, url.Values{"argument": {"1d"}, "depth": {"1d"}, "at": {"1d"}})
	if err != nil || q.Depth != 24*time.Hour || q.At != "1d" {
		t.Errorf("%+v, %v", q, err)
	}
}
