package replicas

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestProgressAloneIsNoNews(t *testing.T) {
	at := func(record uint64, up bool) *bulletin {
		status := api.GroupStatus{Committed: record, Members: []api.MemberStatus{{Lag: record / 10, Up: up}}}
		return &bulletin{Leads: map[int]announcement{1: {GroupStatus: status}}}
	}
	if at(200, true).isNewsAfter(at(100, true)) {
		t.Error("a longer log wakes the other nodes")
	}
	if !at(100, false).isNewsAfter(at(100, true)) {
		t.Error("a failed replica does not wake them")
	}
}

func TestStatusSaysHowFarAMoveHasCome(t *testing.T) {
	for want, arriving := range map[string]api.MemberStatus{
		"d has not joined yet, a will leave":               {Name: "d", Role: api.RoleJoining},
		"d is receiving a copy (500 B left), a will leave": {Name: "d", Role: api.RoleLearner, Receiving: true, BytesLeft: 500},
		"d is 7 records behind, a will leave":              {Name: "d", Role: api.RoleLearner, Lag: 7},
		"a will leave":                                     {Name: "d", Role: api.RoleFollower},
	} {
		members := []api.MemberStatus{{Name: "a", Role: api.RoleFollower}, {Name: "b", Role: api.RoleLeader}, arriving}
		if got := describeMove(members, []string{"b", "d"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
