package topicfilter

import (
	"slices"
	"strings"
	"testing"
)

func TestOverlapAndJoinAgreeWithMatches(t *testing.T) {
	topics := strings.Fields("a b a/a a/b b/a b/b a/b/c b/b/c $a $a/b")
	filters := append(strings.Fields("# + a/# +/# a/+ +/b +/+ a/b/# +/b/c $a/#"), topics...)
	for _, f := range filters {
		for _, g := range filters {
			common := slices.ContainsFunc(topics, func(topic string) bool { return Matches(f, []byte(topic)) && Matches(g, []byte(topic)) })
			if Overlap(f, g) != common {
				t.Errorf("Overlap(%s, %s) is not %v", f, g, common)
			}
			for _, topic := range topics {
				if name := []byte(topic); common && (Matches(f, name) || Matches(g, name)) && !Matches(Join(f, g), name) {
					t.Errorf("Join(%s, %s) misses %s", f, g, topic)
				}
			}
		}
	}
	if got := Join("a/+/c", "a/b/+"); got != "a/+/+" {
		t.Errorf("got %s", got)
	}
}
