package contract

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notRemoving lists, by reason, the commands and the changing routes below /api that have no row in removals. A command covers its subcommands,
// a route without a method covers all that is below it, and one with a method only itself.
var notRemoving = map[string][]string{
	"it takes nothing away": {
		"attention", "audit", "backup", "binding add", "binding ls", "bridge ls", "bridge show", "bridge restart", "bridge resume", "cluster secret", "cluster status", "cluster transfer",
		"completion", "connection ls", "connection show", "consumer", "context", "health", "help", "limits ls", "man", "offset ls", "permission ls", "serve", "status", "top",
		"topic-permission ls", "transaction ls", "transaction show", "user add", "user check", "user ls", "version",
		"definitions export", "definitions mosquitto", "exchange declare", "exchange ls", "policy ls",
		"mqtt get-retained", "mqtt retained", "mqtt sessions", "mqtt subscriptions", "vhost add", "vhost ls",
		"log bindings", "log cat", "log explain", "log export", "log ls", "log outcomes", "log queue", "log rebuild-index", "log search", "log stat", "log tail",
		"queue browse", "queue declare", "queue download", "queue groups", "queue ls", "queue messages", "queue pause", "queue resume", "queue show", "queue waiting",
		"/auth", "/backup", "/bridges", "/cluster/transfer", "/cluster-name", "/feature-flags", "/federation-links", "/login", "/rebalance", "/reset",
		"/shovels/vhost/*/*/restart", "/vhosts/*/start", "POST /vhosts/*/deletion/protection", "POST /bindings/*/e/*/*/*",
		"PUT /exchanges/*/*", "PUT /stream/super-streams/*/*", "PUT /queues/*/*", "/queues/*/*/actions", "/queues/*/*/pause", "/queues/*/*/resume",
		"/queues/*/*/messages/download", "/queues/*/*/messages/groups", "/queues/*/*/messages/list",
	},
	"it reads a password, and is otherwise as 'user tags'": {"user password"},
	"it is a dry run": {
		"/policies/*/*/dry-run", "/operator-policies/*/*/dry-run", "/queues/*/*/move/dry-run", "/queues/*/*/waiting/release/dry-run", "/queues/*/*/waiting/cancel/dry-run",
	},
	"it acts as a consumer or publisher":                         {"bench", "file", "queue get", "queue publish", "/queues/*/*/get", "/exchanges/*/*/publish"},
	"it is a client of any broker, and has a table of its own":   {"move", "replay", "log import"},
	"it only says whose a backup is":                             {"target"},
	"it changes a stopped broker's files":                        {"cluster recover", "log compact", "log verify", "restore"},
	"it takes a node from the cluster that the table would need": {"cluster remove", "DELETE /cluster/members/*"},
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
	rows := removals()
	for _, name := range uncoveredCommands(t, func(name string) bool {
		return isExempt(name) || slices.ContainsFunc(rows, func(r removal) bool { return name != "" && commandOf(r.command) == name })
	}) {
		t.Errorf("'millrace %s' needs a row in removals or an entry in notRemoving", name)
	}
}

// commandOf returns the one or two words that name the command of a line.
func commandOf(line string) string {
	return regexp.MustCompile(`^[a-z-]+( [a-z][a-z-]*)?`).FindString(line)
}

func TestEveryRouteThatRemovesHasARow(t *testing.T) {
	rows := removals()
	for path, methods := range describedRoutes(t) {
		for method := range methods {
			route := strings.ToUpper(method) + " " + pathParameter.ReplaceAllString(strings.TrimPrefix(path, "/api"), "*")
			request := regexp.MustCompile("^" + strings.ToUpper(method) + " " + pathParameter.ReplaceAllString(path, "[^/ ?]+") + "([ ?]|$)")
			if method != "get" && !isExempt(route) && !slices.ContainsFunc(rows, func(r removal) bool { return request.MatchString(r.action) }) {
				t.Errorf("%s needs a row in removals or an entry in notRemoving", route)
			}
		}
	}
}
