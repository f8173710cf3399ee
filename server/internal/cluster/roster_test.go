package cluster

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/group"
)

func TestUnequalListsMayJoinButNeverFound(t *testing.T) {
	for _, c := range []struct {
		own, theirs string
		level       int
		joins       bool
	}{
		{"abcde", "bcd", group.LevelUpkeep, true},
		{"abc", "abcde", group.LevelUpkeep, true},
		{"abcde", "bcd", group.LevelUpkeep - 1, false},
		{"abc", "bcd", group.LevelUpkeep, false},
		{"abc", "b", group.LevelUpkeep, false},
	} {
		own := &greeting{Peers: strings.Split(c.own, ""), Level: featureLevel}
		b := answer{name: "b", greeting: greeting{Peers: strings.Split(c.theirs, ""), Level: c.level}}
		if decide("a", own, []answer{b}).found {
			t.Errorf("%+v: a cluster is founded", c)
		}
		b.Cluster, b.Member, b.Leads = "id", true, true
		if p := decide("a", own, []answer{b}); p.found || (p.join != "") != c.joins {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}
