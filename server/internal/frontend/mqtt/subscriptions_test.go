package mqtt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// The model is a map of filters, each of which is matched against the topic.
func TestSubscriptionsAreFoundAsByASearchOfAll(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		path := func(levels ...string) string {
			all := make([]string, 1+r.IntN(4))
			for i := range all {
				all[i] = levels[r.IntN(len(levels))]
			}
			return strings.Join(all, "/")
		}
		var set subscriptions
		model := map[string]*subscription{}
		for range 300 {
			sub := &subscription{filter: path("a", "b", "", "$s", "+", "#"), Options: mqtt.Options{QoS: uint8(r.IntN(3))}}
			if r.IntN(8) == 0 {
				sub.group = "g"
			}
			switch name := sub.name(); {
			case !topicfilter.Valid(sub.filter):
			case r.IntN(3) == 0:
				set.remove(name)
				delete(model, name)
			case set.put(sub) != model[name]:
				t.Fatalf("seed %d: %s has replaced another one than %v", seed, name, model[name])
			default:
				model[name] = sub
			}
			topic := []byte(path("a", "b", "", "$s"))
			got, want := set.appendMatching(nil, topic), appendMatching(nil, slices.Collect(maps.Values(model)), topic)
			if !slices.Equal(sorted(got), sorted(want)) || set.named(sub.name()) != model[sub.name()] {
				t.Fatalf("seed %d, topic %q: %v, want %v", seed, topic, got, want)
			}
		}
		if set.index == nil {
			t.Fatalf("seed %d: no index was tried", seed)
		}
		for name := range model {
			set.remove(name)
		}
		if len(set.index.places)+len(set.index.root.below) > 0 || set.shared|set.acked != 0 {
			t.Errorf("seed %d: left are %+v, %d shared, %d acknowledged", seed, set.index, set.shared, set.acked)
		}
	}
}

func sorted(all []*subscription) []*subscription {
	slices.SortFunc(all, func(a, b *subscription) int { return strings.Compare(a.name(), b.name()) })
	return all
}

func BenchmarkMatchingSubscriptions(b *testing.B) {
	for _, n := range []int{1, fewSubscriptions, 10_000} {
		var set subscriptions
		for i := range n {
			set.put(&subscription{filter: fmt.Sprintf("home/%d/+", i)})
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var found []*subscription
			for topic := []byte("home/0/state"); b.Loop(); {
				found = set.appendMatching(found[:0], topic)
			}
		})
	}
}
