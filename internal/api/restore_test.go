package api_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestAnUndoIsWholeUnlessSomethingIsMissing(t *testing.T) {
	for field, whole := range map[string]bool{
		"messages": true, "repeats_left_out": true, "finished_left_out": true,
		"messages_over_limit": false, "messages_replaced": false, "expired_left_out": false, "bindings_left_out": false, "bindings_withheld": false,
	} {
		if u := api.As[api.Undo](map[string]any{field: 1}); u.IsWhole() != whole {
			t.Errorf("the undo of a queue with %s: whole is %t", field, !whole)
		}
	}
	for field, whole := range map[string]bool{
		"messages": true, "repeats_left_out": true,
		"retained_left_out": false, "permissions_left_out": false, "bindings_left_out": false, "bindings_withheld": false,
	} {
		if u := api.As[api.UndoneBulk](map[string]any{field: 1}); u.IsWhole() != whole {
			t.Errorf("the undo of many queues with %s: whole is %t", field, !whole)
		}
	}
}
