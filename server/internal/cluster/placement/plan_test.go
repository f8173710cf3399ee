package placement

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func checkBalance(t *testing.T, seats [][]string, nodes []string) {
	t.Helper()
	voters := min(Voters, len(nodes))
	for _, part := range [][][]string{seats, seats[1:]} {
		for _, width := range []int{1, voters} {
			count := make(map[string]int)
			for _, name := range nodes {
				count[name] = 0
			}
			for _, group := range part {
				if len(slices.Compact(slices.Sorted(slices.Values(group)))) != voters || len(group) != voters {
					t.Fatalf("a group has the seats %v on the nodes %v", group, nodes)
				}
				for _, name := range group[:width] {
					count[name]++
				}
			}
			if counts := slices.Collect(maps.Values(count)); len(count) != len(nodes) || slices.Max(counts)-slices.Min(counts) > 1 {
				t.Fatalf("%v on %v has the counts %v", seats, nodes, count)
			}
		}
	}
	if again := Plan(seats, nodes, len(seats)); !reflect.DeepEqual(again, seats) {
		t.Fatalf("%v became %v", seats, again)
	}
}

func TestPlansAreEvenAndMoveLittle(t *testing.T) {
	names := strings.Split("abcdefgh", "")
	for n := 2; n < len(names); n++ {
		for groups := 2; groups <= 64; groups += 1 + groups/12 {
			seats := Plan([][]string{{"b"}}, names[:n], groups)
			checkBalance(t, seats, names[:n])
			if seats[0][0] != "b" {
				t.Fatalf("group 0 has the seats %v", seats[0])
			}
			checkBalance(t, Plan(seats, names[:n], groups+3), names[:n])
			for _, nodes := range [][]string{names[:n+1], names[1:n]} {
				next, moves := Plan(seats, nodes, groups), 0
				checkBalance(t, next, nodes)
				for g := range next {
					moves += len(slices.DeleteFunc(next[g], func(name string) bool { return slices.Contains(seats[g], name) }))
				}
				if share := Voters*groups/n + 1; moves > share*3/2+2 {
					t.Errorf("%d groups from %d to %d nodes: %d moves for a share of %d", groups, n, len(nodes), moves, share)
				}
			}
		}
	}
}
