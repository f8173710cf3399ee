package contract

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// uncoveredCommands returns the commands that are not covered, neither by themselves nor with a parent.
func uncoveredCommands(t *testing.T, covered func(name string) bool) (names []string) {
	listed := regexp.MustCompile(`(?m)^  ([a-z][a-z-]*)  +\S`)
	var visit func(words []string)
	visit = func(words []string) {
		name := strings.Join(words, " ")
		if covered(name) {
			return
		}
		children := listed.FindAllStringSubmatch(brokertest.Run(t, append(words, "--help")...).Stdout, -1)
		if len(children) == 0 {
			names = append(names, name)
		}
		for _, child := range children {
			visit(append(words, child[1]))
		}
	}
	visit(nil)
	return names
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// describedRoutes returns the methods of each path of the API.
func describedRoutes(t *testing.T) map[string]map[string]any {
	c := startNode(t).newCell(t)
	var description struct{ Paths map[string]map[string]any }
	c.Must(json.Unmarshal([]byte(c.must("GET /api/openapi.json")), &description))
	if len(description.Paths) == 0 {
		t.Fatal("the API describes no route")
	}
	return description.Paths
}
