package cluster

import (
	"strings"
	"testing"
)

func TestUnequalListsMayJoinButNeverFound(t *testing.T) {
	for _, c := range []struct {
		own, theirs string
		joins       bool
	}{
		{"abcde", "bcd", true},
		{"abc", "abcde", true},
		{"abc", "bcd", false},
		{"abc", "b", false},
	} {
		own := &greeting{Peers: strings.Split(c.own, ""), Level: featureLevel}
		b := answer{name: "b", greeting: greeting{Peers: strings.Split(c.theirs, ""), Level: featureLevel}}
		if decide("a", own, []answer{b}).found {
			t.Errorf("%+v: a cluster is founded", c)
		}
		b.Cluster, b.Member, b.Leads = "id", true, true
		if p := decide("a", own, []answer{b}); p.found || (p.join != "") != c.joins {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}
