package placement

import (
	"cmp"
	"slices"
)

// Voters is how many nodes keep a group, if there are that many.
const Voters = 3

// Plan returns the seats of each group, with its preferred leader first. It changes little of current, which has the same form.
//
// The nodes differ by at most one in their numbers of seats and of preferred leaders. That also holds without group 0, which is often idle.
// Group 0 keeps its seats and its preferred leader, if they are among the nodes.
func Plan(current [][]string, nodes []string, groups int) [][]string {
	nodes = slices.Sorted(slices.Values(nodes))
	seats, load := make([][]string, max(groups, len(current))), make(map[string]int)
	for g := range current {
		seats[g] = slices.DeleteFunc(slices.Clone(current[g]), func(name string) bool { return !slices.Contains(nodes, name) })
		for _, name := range seats[g] {
			load[name] += min(g, 1)
		}
	}
	voters := min(Voters, len(nodes))
	// emptiest returns the node with the least excess among those without a seat in a group. Ties rotate, to mix the groups' nodes.
	emptiest := func(g int, quota map[string]int) string {
		free := slices.Concat(nodes[g%len(nodes):], nodes[:g%len(nodes)])
		free = slices.DeleteFunc(free, func(name string) bool { return slices.Contains(seats[g], name) })
		return slices.MinFunc(free, func(a, b string) int { return cmp.Compare(load[a]-quota[a], load[b]-quota[b]) })
	}
	for len(seats[0]) < voters {
		seats[0] = append(seats[0], emptiest(0, nil))
	}
	quota := quotas(nodes, seats[0], load, voters*(len(seats)-1))
	for g := 1; g < len(seats); g++ {
		for len(seats[g]) < voters {
			name := emptiest(g, quota)
			seats[g] = append(seats[g], name)
			load[name]++
		}
	}
	for _, from := range nodes {
		for ; load[from] > quota[from]; load[from]-- {
			to := slices.MinFunc(nodes, func(a, b string) int { return cmp.Compare(load[a]-quota[a], load[b]-quota[b]) })
			g := cheapestMove(current, seats, from, to)
			seats[g][slices.Index(seats[g], from)] = to
			load[to]++
		}
	}
	for shiftLeader(seats, nodes) {
	}
	return seats
}

// quotas shares out the seats of the groups above 0. The remainder goes last to the nodes of group 0, and never to its leader.
func quotas(nodes, first []string, load map[string]int, total int) map[string]int {
	rank := func(name string) int { return []int{0, 2, 1, 1}[slices.Index(first, name)+1] }
	order := slices.Clone(nodes)
	slices.SortStableFunc(order, func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(load[b], load[a])) })
	quota := make(map[string]int)
	for i, name := range order {
		if quota[name] = total / len(nodes); i < total%len(nodes) {
			quota[name]++
		}
	}
	return quota
}

// cheapestMove returns the group in which a seat should pass between two nodes. There is one, because from has more seats than to.
func cheapestMove(current, seats [][]string, from, to string) (best int) {
	least := 0
	for g := 1; g < len(seats); g++ {
		if !slices.Contains(seats[g], from) || slices.Contains(seats[g], to) {
			continue
		}
		cost := 0 // for a seat that is only planned
		if g < len(current) && slices.Contains(current[g], from) {
			if cost = 1; !slices.Equal(current[g], seats[g]) {
				cost = 2
			}
		}
		if best == 0 || cost < least {
			best, least = g, cost
		}
	}
	return best
}

// shiftLeader passes one preference from a node with too many to a node with too few, along a shortest chain of groups. It returns false
// if there is no such chain. Group 0 counts half, so its leader is the last to get one more.
func shiftLeader(seats [][]string, nodes []string) bool {
	weight := map[string]int{seats[0][0]: 1}
	for _, group := range seats[1:] {
		weight[group[0]] += 2
	}
	for _, start := range nodes {
		through := map[string]int{start: 0} // the group by which a node was reached
		for queue := []string{start}; len(queue) > 0; queue = queue[1:] {
			if at := queue[0]; weight[start] > weight[at]+2 {
				for at != start {
					group := seats[through[at]]
					i := slices.Index(group, at)
					group[0], group[i], at = at, group[0], group[0]
				}
				return true
			}
			for g := 1; g < len(seats); g++ {
				for _, name := range seats[g] {
					if _, seen := through[name]; !seen && seats[g][0] == queue[0] {
						through[name], queue = g, append(queue, name)
					}
				}
			}
		}
	}
	return false
}
