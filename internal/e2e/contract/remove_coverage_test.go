package contract

import (
	"slices"
	"strings"
	"testing"
)

// notRemoving lists, by reason, the commands and the changing routes below /api that have no row in removals. A command covers its subcommands,
// a route without a method covers all that is below it, and one with a method only itself and its dry run.
var notRemoving = map[string][]string{
	"it removes no message": {
		"attention", "audit", "backup", "bench", "binding", "bridge", "cluster", "completion", "connection", "consumer", "context", "file", "health", "help",
		"limits", "man", "offset", "permission", "replay", "rescue", "serve", "status", "top", "topic-permission", "undo", "user", "version",
		"definitions export", "definitions mosquitto", "exchange declare", "exchange ls", "policy ls",
		"mqtt get-retained", "mqtt retained", "mqtt sessions", "mqtt subscriptions", "vhost add", "vhost ignore-header", "vhost ls", "vhost trace",
		"vhost use-header",
		"log bindings", "log cat", "log explain", "log export", "log import", "log ls", "log outcomes", "log queue", "log rebuild-index", "log search", "log stat", "log tail",
		"queue browse", "queue declare", "queue download", "queue groups", "queue ls", "queue messages", "queue pause", "queue publish", "queue release",
		"queue resume", "queue show", "queue waiting",
		"/auth", "/backup", "/bindings", "/bridges", "/cluster", "/cluster-name", "/connections", "/feature-flags", "/federation-links", "/global-parameters", "/login",
		"/permissions", "/rebalance", "/replay", "/rescue", "/reset", "/shovels", "/stream/connections", "/stream-offsets", "/stream-sequences",
		"/topic-permissions", "/undo", "/user-limits", "/users", "/vhost-limits", "/vhosts/*/deletion", "/vhosts/*/start", "/vhosts/*/undo", "PUT /vhosts/*",
		"PUT /exchanges/*/*", "/exchanges/*/*/publish", "/exchanges/*/*/republish", "PUT /stream/super-streams/*/*",
		"PUT /queues/*/*", "/queues/*/*/actions", "/queues/*/*/pause", "/queues/*/*/resume", "/queues/*/*/waiting/release",
		"/queues/*/*/messages/download", "/queues/*/*/messages/groups", "/queues/*/*/messages/list", "/queues/*/*/messages/undo",
		"/policies/*/*/dry-run", "/operator-policies/*/*/dry-run",
	},
	"it has no undo, and the table \"erase\" of its own": {"erase", "/erase"},
	"it puts the messages elsewhere":                     {"move", "queue move", "queue retry", "/queues/*/*/move", "/queues/*/*/messages/retry"},
	"it acts as a consumer or publisher":                 {"queue get", "transaction", "/queues/*/*/get", "/transactions"},
	"it only says whose a backup is":                     {"target"},
	"it changes a stopped broker's files":                {"log compact", "log verify", "restore"},
	"it deletes queues as the row \"deletion\" does":     {"DELETE /stream/super-streams/*/*"},
}

// isExempt reports whether notRemoving covers a command, or a route with its method.
func isExempt(subject string) bool {
	_, path, _ := strings.Cut(subject, " ")
	covers := func(entry string) bool {
		return entry == subject || strings.HasPrefix(entry, "/") && strings.HasPrefix(path+"/", entry+"/")
	}
	for _, entries := range notRemoving {
		if slices.ContainsFunc(entries, covers) {
			return true
		}
	}
	return false
}

func TestEveryCommandThatRemovesHasARow(t *testing.T) {
	for _, name := range uncoveredCommands(t, func(name string) bool {
		return isExempt(name) || slices.ContainsFunc(removals, func(r removal) bool { return strings.Contains(name, " ") && strings.HasPrefix(r.run, name+" ") })
	}) {
		t.Errorf("'millrace %s' needs a row in removals or an entry in notRemoving", name)
	}
}

func TestEveryRouteThatRemovesHasARow(t *testing.T) {
	for path, methods := range describedRoutes(t) {
		for method := range methods {
			route := strings.ToUpper(method) + " " + pathParameter.ReplaceAllString(strings.TrimPrefix(path, "/api"), "*")
			hasRow := slices.ContainsFunc(removals, func(r removal) bool { return slices.Contains(r.routes, strings.TrimSuffix(route, "/dry-run")) })
			if method != "get" && !hasRow && !isExempt(route) {
				t.Errorf("%s needs a row in removals or an entry in notRemoving", route)
			}
		}
	}
}
