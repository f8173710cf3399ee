package contract

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// noWayBack lists, by reason, the commands and the POST routes below /api that have no row. An entry also covers all that is below it.
var noWayBack = map[string][]string{
	"it only reads": {
		"attention", "audit", "backup", "completion", "consumer", "health", "help", "man", "status", "top", "version", "binding ls",
		"log bindings", "log cat", "log explain", "log ls", "log outcomes", "log queue", "log search", "log stat", "log tail",
		"queue browse", "queue download", "queue get", "queue groups", "queue ls", "queue messages", "queue show", "queue waiting",
		"/policies", "/operator-policies",
		"/backup", "/queues/*/*/get", "/queues/*/*/messages/list", "/queues/*/*/messages/groups", "/queues/*/*/messages/download",
	},
	"it adds no message to a queue": {
		"cluster", "connection", "context", "definitions", "erase", "exchange", "limits", "mqtt", "offset", "permission", "policy", "serve", "target",
		"topic-permission", "user", "vhost", "binding delete", "log compact", "log rebuild-index", "log verify",
		"queue cancel", "queue declare", "queue delete", "queue discard", "queue pause", "queue purge", "queue release", "queue resume",
		"/all-configuration", "/auth", "/cluster", "/definitions", "/erase", "/login", "/rebalance", "/users", "/vhosts",
		"/queues/*/*/actions", "/queues/*/*/messages/discard", "/queues/*/*/pause", "/queues/*/*/resume",
		"/queues/*/*/waiting/cancel", "/queues/*/*/waiting/release",
	},
	"it publishes new messages":                    {"bench", "queue publish", "transaction", "/exchanges/*/*/publish", "/transactions"},
	"it carries messages or files between brokers": {"bridge", "file", "move", "/bridges"},
	"it sends the one record that the user names":  {"/exchanges/*/*/republish"},
	"it replaces the whole data folder":            {"restore"},
}

func hasReason(subject string) bool {
	for _, entries := range noWayBack {
		if slices.ContainsFunc(entries, func(entry string) bool { return strings.HasPrefix(subject+"/", entry+"/") }) {
			return true
		}
	}
	return false
}

// hasRow reports whether a line of a row begins with a regular expression.
func hasRow(pattern string) bool {
	begins := regexp.MustCompile("^" + pattern + "[ ?]").MatchString
	return slices.ContainsFunc(waysBack, func(w wayBack) bool { return begins(w.prepare) || begins(w.dryRun) || begins(w.run) })
}

func TestEveryCommandHasAWayBackOrAReason(t *testing.T) {
	for _, name := range uncoveredCommands(t, func(name string) bool { return hasRow(name) != hasReason(name) }) {
		t.Errorf("'millrace %s' needs either a row in waysBack or an entry in noWayBack", name)
	}
}

func TestEveryRouteHasAWayBackOrAReason(t *testing.T) {
	for path, methods := range describedRoutes(t) {
		entry := pathParameter.ReplaceAllString(strings.TrimPrefix(path, "/api"), "*")
		if methods["post"] != nil && hasRow("POST "+pathParameter.ReplaceAllString(path, "[^/ ]+")) == hasReason(entry) {
			t.Errorf("POST %s needs either a row in waysBack or an entry in noWayBack", path)
		}
	}
}
