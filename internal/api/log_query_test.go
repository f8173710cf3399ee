package api_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestScopeSurvivesTheCommandLine(t *testing.T) {
	var many []uint64
	for id := range uint64(10_000) {
		many = append(many, 1<<40+3*id)
	}
	for _, scope := range []api.LogScope{{}, {All: true}, {Queues: []uint64{5, 7, 8}}, {Queues: many}} {
		var lists []string
		for _, arg := range (api.LogQuery{Command: "cat", Scope: scope}).Argv()[1:] {
			lists = append(lists, strings.TrimPrefix(arg, "--"+api.LogScopeFlag+"="))
		}
		if got, err := api.ParseLogScope(lists); err != nil || got.All != scope.All || !slices.Equal(got.Queues, scope.Queues) {
			t.Errorf("all %t and %d queues became all %t and %d queues, %v", scope.All, len(scope.Queues), got.All, len(got.Queues), err)
		}
	}
}
