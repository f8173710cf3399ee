package cluster

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/group"
)

func TestLargestLayoutFitsInASlot(t *testing.T) {
	s, layout := longestState(), &Layout{Index: 1 << 60}
	for i := range 9 {
		layout.Nodes = append(layout.Nodes, fmt.Sprintf("%0253d", i))
	}
	for g := range 64 {
		layout.Groups = append(layout.Groups, Place{Seats: layout.Nodes[g%7:][:3], Cluster: newID().String()})
	}
	s.Membership.Layout, layout.Leaving = layout, layout.Nodes[0]
	slot, err := encodeSlot(s)
	if got, ok := decodeSlot(slot); err != nil || !ok || !reflect.DeepEqual(&got, s) {
		t.Fatalf("%d bytes, decoded %t: %v", len(slot), ok, err)
	}
}

func TestOldVoterGoesOnlyAfterThePromotion(t *testing.T) {
	for keep, last := range map[bool]string{false: opRemove, true: opDemote} {
		m := membership{Level: group.BaseLevel, Members: []member{{1, "a", true}, {2, "b", true}, {3, "c", true}}}
		conditions := map[memberID]condition{1: {up: true, caughtUp: true}, 2: {up: true, caughtUp: true}, 3: {up: true, caughtUp: true}}
		play := func(want ...change) {
			t.Helper()
			var got []change
			for range 5 {
				of := func(id memberID) condition { return conditions[id] }
				if c, ok := m.nextMove([]member{{ID: 4, Name: "d"}}, of, []string{"a", "b", "d"}, keep, 1); ok {
					got, m = append(got, c), m.with(c)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("changes %+v, want %+v", got, want)
			}
		}
		play(change{Op: opAdd, ID: 4, Name: "d"})
		conditions[4] = conditions[1]
		play(change{Op: opPromote, ID: 4, Name: "d"}, change{Op: last, ID: 3, Name: "c"})
	}
}

func TestGroupIsFoundedOnlyWhenAllNodesAgree(t *testing.T) {
	for name, c := range map[string]struct {
		formed string
		other  answer
		want   bool
	}{
		"all agree":      {other: answer{greeting: greeting{Layout: 7}}, want: true},
		"formed before":  {other: answer{greeting: greeting{Layout: 7}}, formed: "id"},
		"another layout": {other: answer{greeting: greeting{Layout: 8}}},
		"a member":       {other: answer{greeting: greeting{Layout: 7, Member: true}}},
		"has data":       {other: answer{name: "b", greeting: greeting{Layout: 7, HasData: true}}},
		"silent":         {other: answer{err: errFrame}},
	} {
		layout := &Layout{Index: 7, Nodes: []string{"a", "b"}, Groups: []Place{{}, {Seats: []string{"a", "b"}, Cluster: c.formed}}}
		if p := decideGroup("a", &greeting{Group: 1}, []answer{c.other}, layout); p.found != c.want {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func FuzzLayout(f *testing.F) {
	f.Add([]byte(`{"nodes":["a","b"],"seats":[[0,1],[1,0]],"clusters":["","id"]}`))
	f.Add([]byte(`{"nodes":["a"],"seats":[[1]],"clusters":[""]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var layout Layout
		if json.Unmarshal(text, &layout) != nil {
			return
		}
		got, err := decodeChange(layout.Index, change{Op: opLayout, layout: &layout}.payload())
		if err != nil || !reflect.DeepEqual(got.layout, &layout) {
			t.Errorf("%+v became %+v: %v", layout, got.layout, err)
		}
	})
}
