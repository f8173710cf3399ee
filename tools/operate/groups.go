package operate

import (
	"fmt"
	"io"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// shownHosts is how many of a group's virtual hosts the placement names.
const shownHosts = 3

var placementTable = []column[api.GroupStatus]{
	right("GROUP", func(g api.GroupStatus) int { return g.Group }),
	left("LEADER", func(g api.GroupStatus) string { return g.Leader }),
	{title: "REPLICAS", of: func(g api.GroupStatus) string {
		var names []string
		for _, m := range g.Members {
			name := m.Name
			switch state := memberState(m); {
			case !m.Up && state != "unreachable": // a node without a replica may not know its id
				name += " (down)"
			case g.Leader == "" && m.Role == api.RoleJoining:
				name += " (no copy)"
			case state != "up" && g.Leader != "": // without a leader, no node is behind
				name += " (" + state + ")"
			case m.Role == api.RoleLearner:
				name += " (learner)"
			}
			names = append(names, name)
		}
		return strings.Join(names, ", ")
	}},
	{title: "VIRTUAL HOSTS", of: func(g api.GroupStatus) string {
		more := len(g.VHosts) - shownHosts
		return strings.Join(g.VHosts[:min(len(g.VHosts), shownHosts)], ", ") + onlyIf(more > 0, fmt.Sprintf(" and %d more", more))
	}},
	{title: "STATE", of: func(g api.GroupStatus) string {
		switch {
		case g.Leader == "":
			return "no leader"
		case isStalled(g):
			return "cannot commit"
		case g.MayFail < 1:
			return "no redundancy"
		}
		return "ok"
	}},
}

func isStalled(g api.GroupStatus) bool { return api.WhyStalled(g.Members) != "" }

// printPlacement prints the raft groups of a cluster that has several, and returns notes about them.
func printPlacement(out io.Writer, groups []api.GroupStatus) (notes string, err error) {
	if len(groups) == 0 {
		return "", nil
	}
	for _, g := range groups {
		if waiting := g.Waiting; waiting != "" {
			notes += terminal.Safe(fmt.Sprintf("Group %d: %s.", g.Group, strings.TrimSuffix(waiting, "."))) + "\n"
		}
	}
	fmt.Fprintln(out)
	return notes, printTable(out, groups, placementTable...)
}

// groupRedundancy is redundancy for a cluster with several groups, which fail one by one.
func groupRedundancy(mayFail int, t terminal.Terminal) string {
	switch {
	case mayFail < 0:
		return t.Paint(terminal.Red, "The virtual hosts of a group without a leader are unavailable.")
	case mayFail == 0:
		return t.Paint(terminal.Red, "No redundancy: one more node failure may stop a group.")
	}
	return redundancy(mayFail, t)
}

// ifKnown leaves a count empty for a virtual host whose group has not answered.
func ifKnown(title, path string) column[object] {
	return right(title, func(v object) string {
		return onlyIf(v.at(path) != nil || v.at("group") == nil, number(title, path).of(v))
	})
}
