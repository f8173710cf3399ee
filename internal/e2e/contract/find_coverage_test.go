package contract

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// notFinding lists, by reason, the commands and routes that seem to select by content, but have no row in finders.
var notFinding = map[string][]string{
	"it takes files with the bodies to send":    {"bench"},
	"it is how the commands with --url are run": {"GET /api/log-commands/*"},
}

func isNotFinding(subject string) bool {
	for _, entries := range notFinding {
		if slices.Contains(entries, subject) {
			return true
		}
	}
	return false
}

func TestEveryFilterOfACommandHasARow(t *testing.T) {
	filter := regexp.MustCompile(`(?m)^ +(?:-\w, )?--(selector|body|body-regexp|where|text) `)
	for _, name := range uncoveredCommands(t, isNotFinding) {
		for _, found := range filter.FindAllStringSubmatch(brokertest.Run(t, append(strings.Fields(name), "--help")...).Stdout, -1) {
			if !slices.ContainsFunc(finders, func(f finder) bool { return f.name() == name && slices.Contains(f.filters, found[1]) }) {
				t.Errorf("'millrace %s --%s' needs a row in finders or an entry in notFinding", name, found[1])
			}
		}
	}
}

func TestEveryRouteWithAFilterHasARow(t *testing.T) {
	filter := regexp.MustCompile(`\b(selector|select|a filter|body text|millrace log)\b`)
	for path, methods := range describedRoutes(t) {
		for method, description := range methods {
			route := strings.ToUpper(method) + " " + pathParameter.ReplaceAllString(path, "*")
			hasRow := slices.ContainsFunc(finders, func(f finder) bool { return f.name() == route })
			if filter.MatchString(fmt.Sprint(description)) && !hasRow && !isNotFinding(route) {
				t.Errorf("%s needs a row in finders or an entry in notFinding", route)
			}
		}
	}
}
