package maintain

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/restoring"
)

func TestIdleGroupsShareOneNote(t *testing.T) {
	groups := []restoring.Group{{Group: 0, EndsEarly: true}, {Group: 1}, {Group: 2, EndsEarly: true}}
	if note := earlyEnds(groups); !strings.Contains(note, "groups 0, 2, as is normal") {
		t.Errorf("the note is %q", note)
	}
}
