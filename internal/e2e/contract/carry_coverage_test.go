package contract

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// noWayAcross says why a command that belongs to a carrier has no row.
var noWayAcross = map[string]string{
	"bridge delete":  "it carries nothing",
	"bridge ls":      "it carries nothing",
	"bridge restart": "it starts a bridge that has a row",
	"bridge resume":  "it starts bridges that have rows",
	"file clean":     "it carries nothing",
}

// Every other command has its reason in noWayBack, so a new one cannot escape both tables.
func TestEveryCarrierHasAWayAcrossOrAReason(t *testing.T) {
	ways, listed := waysAcross(), regexp.MustCompile(`(?m)^  ([a-z][a-z-]*)  +\S`)
	var visit func(name string)
	visit = func(name string) {
		if slices.ContainsFunc(ways, func(w wayAcross) bool { return w.command == name }) != (noWayAcross[name] != "") {
			return
		}
		children := listed.FindAllStringSubmatch(brokertest.Run(t, strings.Fields(name+" --help")...).Stdout, -1)
		if len(children) == 0 {
			t.Errorf("'millrace %s' needs either a row in waysAcross or an entry in noWayAcross", name)
		}
		for _, child := range children {
			visit(name + " " + child[1])
		}
	}
	carriers := noWayBack["it carries messages or files between brokers"]
	if len(carriers) == 0 {
		t.Fatal("noWayBack lists no carrier")
	}
	for _, name := range carriers {
		if !strings.HasPrefix(name, "/") {
			visit(name)
		}
	}
}
