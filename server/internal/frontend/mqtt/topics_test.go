package mqtt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// scanAll returns the topics that a filter matches, and the number of scans that it took.
func scanAll(t *topics, filter string) (found []string, scans int) {
	for from := ""; scans == 0 || from != ""; scans++ {
		from = t.scan(filter, from, func(topic string, _ segment.LSN) { found = append(found, topic) })
	}
	return found, scans
}

// The levels have characters that sort just below and above the slash.
func TestScanFindsTheTopicsThatAFilterMatches(t *testing.T) {
	for seed := range uint64(5) {
		r := rand.New(rand.NewPCG(seed, 0))
		path := func(wildcards ...string) string {
			levels := append(wildcards, "a", "a.", "a0", "a-b", "b", "", "$s", "%")
			all := make([]string, 1+r.IntN(4))
			for i := range all {
				all[i] = levels[r.IntN(len(levels))]
			}
			return strings.Join(all, "/")
		}
		set, model := newTopics(), map[string]bool{}
		for range 2000 {
			if topic := path(); r.IntN(5) == 0 {
				set.set(topic, 0)
				delete(model, topic)
			} else if topic != "" {
				set.set(topic, 1)
				model[topic] = true
			}
		}
		all := slices.Sorted(maps.Keys(model))
		if got, _ := scanAll(set, ""); !slices.Equal(got, all) {
			t.Fatalf("seed %d: the empty filter finds %d of %d topics", seed, len(got), len(all))
		}
		for range 300 {
			filter := path("+", "+", "+", "#")
			if !topicfilter.Valid(filter) {
				continue
			}
			want := slices.DeleteFunc(slices.Clone(all), func(topic string) bool { return !topicfilter.Matches(filter, []byte(topic)) })
			if got, _ := scanAll(set, filter); !slices.Equal(got, want) {
				t.Fatalf("seed %d, filter %q: got %q, want %q", seed, filter, got, want)
			}
		}
	}
}

func TestScanSkipsTopicsThatCannotMatch(t *testing.T) {
	set := newTopics()
	for i := range 10_000 {
		set.set(fmt.Sprintf("plant/%d/sensor/%d", i%10, i), 1)
	}
	for filter, want := range map[string]int{"plant/3/sensor/5003": 1, "plant/+/sensor/77": 1, "plant/+/+": 0, "+/+/state/#": 0, "shop/#": 0} {
		if got, scans := scanAll(set, filter); len(got) != want || scans != 1 {
			t.Errorf("%s: %d topics in %d scans, want %d in one", filter, len(got), scans, want)
		}
	}
}
