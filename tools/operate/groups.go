package operate

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// warnOfMissingGroups says that an answer lacks some raft groups, unless the previous warning has said the same.
func (a *api) warnOfMissingGroups(response *http.Response) {
	missing := response.Header.Get("X-Millrace-Missing-Groups")
	if missing == "" || a.warnings == nil || response.StatusCode == http.StatusServiceUnavailable { // that error names them
		return
	}
	if previous := a.missing.Swap(missing); previous != missing {
		noun := "group"
		if strings.Contains(missing, ",") {
			noun = "groups"
		}
		fmt.Fprintf(a.warnings, "warning: the result is incomplete: %s %s did not answer; see 'millrace cluster status'\n", noun, terminal.Safe(missing))
	}
}

// shownHosts is how many of a group's virtual hosts the placement names.
const shownHosts = 3

var placementTable = []column{
	number("GROUP", "group"), text("LEADER", "leader"),
	{title: "REPLICAS", of: func(g object) string {
		var names []string
		for _, m := range g.objects("members") {
			name := m.text("name")
			switch state := memberState(m); {
			case !m.flag("up") && state != "unreachable": // a node without a replica may not know its id
				name += " (down)"
			case g.text("leader") == "" && m.text("role") == "joining":
				name += " (no copy)"
			case state != "up" && g.text("leader") != "": // without a leader, no node is behind
				name += " (" + state + ")"
			case m.text("role") == "learner":
				name += " (learner)"
			}
			names = append(names, name)
		}
		return strings.Join(names, ", ")
	}},
	{title: "VIRTUAL HOSTS", of: func(g object) string {
		all, _ := g.at("vhosts").([]any)
		names := text("", "names").of(object{"names": all[:min(len(all), shownHosts)]})
		if len(all) > shownHosts {
			names += fmt.Sprintf(" and %d more", len(all)-shownHosts)
		}
		return names
	}},
	{title: "STATE", of: func(g object) string {
		switch {
		case g.text("leader") == "":
			return "no leader"
		case g.number("may_fail") < 1:
			return "no redundancy"
		}
		return "ok"
	}},
}

// printPlacement prints the raft groups of a cluster that has several, and returns notes about them.
func printPlacement(out io.Writer, groups []object) (notes string, err error) {
	if len(groups) == 0 {
		return "", nil
	}
	for _, g := range groups {
		if waiting := g.text("waiting"); waiting != "" {
			notes += terminal.Safe(fmt.Sprintf("Group %.0f: %s.", g.number("group"), strings.TrimSuffix(waiting, "."))) + "\n"
		}
	}
	fmt.Fprintln(out)
	return notes, print(out, false, groups, placementTable...)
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
func ifKnown(title, path string) column {
	c := number(title, path)
	of := c.of
	c.of = func(v object) string {
		if v.at(path) == nil && v.at("group") != nil {
			return ""
		}
		return of(v)
	}
	return c
}
