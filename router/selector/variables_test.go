package selector_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/router/selector"
)

// headerMessage has every header, with the header's name as its value.
type headerMessage struct{ selector.Message }

func (headerMessage) Header(name string) (selector.Value, int) {
	return selector.String([]byte(name)), 0
}

func TestVariablesHideOnlyUnquotedHeadersOfTheirOwnParse(t *testing.T) {
	variables := selector.Variables{Prefix: "outcome", Resolve: func(name string) (func() selector.Value, error) {
		if name != "result" {
			return nil, errors.New("no such variable")
		}
		return func() selector.Value { return selector.String([]byte("acked")) }, nil
	}}
	e := selector.Evaluator[headerMessage]{}
	for name, want := range map[string]string{
		"outcome.result": "acked", `"outcome.result"`: "outcome.result", "headers.outcome.result": "outcome.result", "outcome": "outcome",
	} {
		f, err := selector.ParseField(name, variables)
		if err != nil || string(e.Value(f).AppendText(nil)) != want {
			t.Errorf("%s is not %s: %v", name, want, err)
		}
		if s, err := selector.ParseWith(name+" = '"+want+"'", variables); err != nil || !e.Matches(s) {
			t.Errorf("%s does not equal %s: %v", name, want, err)
		}
	}
	if s, err := selector.Parse("outcome.result = 'outcome.result' AND outcome.other IS NOT NULL"); err != nil || !e.Matches(s) {
		t.Errorf("a consumer's selector does not read the headers: %v", err)
	}
	for name, want := range map[string]string{"outcome.other": "no such variable", "": "expected a name", "a b": "the end of the name", "'a": "quote", "a-b": `"a-b"`} {
		if _, err := selector.ParseField(name, variables); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", name, err)
		}
	}
}
