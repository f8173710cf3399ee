package replicas

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/cluster"
)

func TestMayLeave(t *testing.T) {
	layout := &cluster.Layout{Leaving: "x", Groups: []cluster.Place{{Seats: []string{"a", "b", "c"}}, {Seats: []string{"a", "b", "c"}}}}
	// Each word is a member as its leader sees it. A minus marks one that is down, and a question mark a learner.
	for _, test := range []struct {
		name, first, second string
		want                bool
	}{
		{"replaced", "a b c x?", "a b c", true},
		{"still being copied", "a b c x?", "a b c? x", false},
		{"a group has no leader", "a b c x?", "", false},
		{"down", "a b c x?-", "a b c? x-", true},
		{"cut off only from group 0's leader", "a b c x?-", "a b c? x", false},
		{"its successor is down", "a b c- x?", "a b x", true},
		{"its successor is cut off only from group 0's leader", "a b c- x?", "a b c? x", false},
		{"needed for a majority", "a b- c x?", "a b- c? x", false},
	} {
		views := make([][]api.MemberStatus, 2)
		for g, text := range []string{test.first, test.second} {
			for word := range strings.FieldsSeq(text) {
				up, role := !strings.Contains(word, "-"), api.RoleFollower
				if strings.Contains(word, "?") {
					role = api.RoleLearner
				}
				views[g] = append(views[g], api.MemberStatus{Name: word[:1], Role: role, Up: up, CaughtUp: up})
			}
		}
		if got := mayLeave(layout, views); got != test.want {
			t.Errorf("%s: mayLeave = %v, want %v", test.name, got, test.want)
		}
	}
}
