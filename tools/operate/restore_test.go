package operate

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestUndoSaysThatItIsPartial(t *testing.T) {
	t.Parallel()
	for kind, want := range map[string]string{
		"purge":  "partial undo; no longer in the history: 3 messages",
		"reject": "partial undo; no longer in the history: at least 3 messages",
	} {
		lines := describeUndo(api.As[api.Undo](object{"kind": kind, "messages": 2.0, "partial": true, "messages_missing": 3.0}))
		if got := strings.Join(lines, "\n"); !strings.Contains(got, want) {
			t.Errorf("%s: %q lacks %q", kind, got, want)
		}
	}
}
