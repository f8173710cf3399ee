package permtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// routeRows are the routes of the management API. See [route] for the notation.
func routeRows() []row {
	const (
		use     = manage | enter // the virtual host; its patterns apply too
		message = `{"properties": {}, "routing_key": "plant.orders", "payload": "forged", "payload_encoding": "string"}`
		policy  = `{"pattern": "orders", "definition": {"max-length": 1}}`
		// The shovel's queue and exchange do not exist, so it changes nothing more.
		shovel     = `{"value": {"src-uri": "amqp:///{vhost}", "src-queue": "absent", "src-predeclared": true, "dest-uri": "amqp:///{vhost}", "dest-exchange": "absent"}}`
		everyQueue = `{"queues": [{"vhost": "{vhost}", "name": "new", "durable": true}]}`
	)
	names, users, hashes, connections := shows(secretName), shows(secretUser), shows(secretHash), shows(secretConnection)
	bodies, hostLimit := shows(secretBody), shows(`"max-queues":987`)
	return []row{
		route("GET /api", manage, answers),
		route("GET /api/index.html", manage, answers),
		route("GET /api/openapi.json", manage, answers),
		route("GET /api/whoami", manage, answers),
		route("GET /api/version", anybody, answers),
		route("GET /api/overview", manage, answers),
		route("GET /api/attention", manage, answers).waiting(), // it takes two samples
		route("GET /api/extensions", manage, answers),
		route("GET /api/auth", anybody, answers),
		route("GET /api/auth/attempts/{node}", monitor, answers),
		route("DELETE /api/auth/attempts/{node}", monitor, answers),
		route("GET /api/auth/attempts/{node}/source", monitor, answers),
		route("DELETE /api/auth/attempts/{node}/source", monitor, answers),
		route("GET /api/feature-flags", manage, answers),
		route("PUT /api/feature-flags/{name=quorum_queue}/enable", administer, answers),
		route("GET /api/deprecated-features", manage, answers),
		route("GET /api/deprecated-features/used", manage, answers),
		route("GET /api/cluster-name", manage, answers),
		route("PUT /api/cluster-name", administer, changes, `{"name": "{owner}"}`),
		route("GET /api/nodes", monitor, answers),
		route("GET /api/nodes/{node}", monitor, answers),
		route("GET /api/nodes/{node}/memory", monitor, answers),
		route("GET /api/cluster", monitor, answers),
		route("POST /api/cluster/transfer", administer, needsCluster, `{"node": "b"}`),
		route("DELETE /api/cluster/members/{node=b}", administer, needsCluster),
		route("GET /metrics", seeHost, names),
		route("GET /metrics/per-object", seeHost, names),
		route("GET /metrics/detailed?family=queue_coarse_metrics&vhost={vhost}", seeHost, names),

		route("GET /api/log/{command=cat}?vhost={vhost}&kind=publish", administer, bodies),
		route("GET /api/log/{command=queue}?vhost={vhost}&name=orders", administer, bodies),
		route("GET /api/log/{command=outcomes}?vhost={vhost}", administer, shows(secretID)),
		route("GET /api/search?text=secret&vhost={vhost}&queue=orders", searchBodies, bodies).after(sendOrder),
		route("GET /api/search?selector=TRUE&vhost={vhost}&queue=orders", searchBodies, bodies).after(sendOrder),
		route("GET /api/timeline?correlation_id={vhost}", searchBodies, shows(secretID)).after(sendOrder),
		route("GET /api/log-commands/{command=explain}?correlation-id={vhost}&json=true", manage, answers),
		route("GET /api/audit", manage, answers),
		route("GET /api/log-commands", manage, answers),
		route("GET /api/log-commands/{command=search}?vhost={vhost}&queue=orders&argument=secret", searchBodies, bodies).after(sendOrder),
		route("GET /api/log-commands/{command=cat}?vhost={vhost}&queue=orders", searchBodies, bodies).after(sendOrder),
		route("GET /api/log-commands/{command=tail}?vhost={vhost}&queue=orders&kind=publish", searchBodies, bodies).after(sendOrder),
		route("GET /api/log-commands/{command=stat}?vhost={vhost}&queue=orders&json=true", searchBodies, shows(`"name":"orders"`)).after(sendOrder),
		route("GET /api/log-commands/{command=outcomes}?vhost={vhost}&json=true", searchBodies, shows(secretID)).after(takeOrder),
		// This server takes external logins too, so a consumer's user name does not prove that it is the owner's.
		route("GET /api/log-commands/{command=outcomes}?vhost={vhost}&queue=empty&json=true", searchBodies|monitor,
			shows(`"consumer_connection":"`+secretConnection)).after(takeOrder),
		route("GET /api/log-commands/{command=stat}?vhost={vhost}&by=outcome.queue,outcome.consumer_connection,outcome.publisher_connection&json=true",
			searchBodies|seeConnections, connections).after(takeOrder),
		route("GET /api/search?acked-by={user=owner}&vhost={vhost}", searchBodies|monitor, bodies).after(takeOrder),
		route("GET /api/log-commands/{command=export}?vhost={vhost}&queue=orders&held=true", searchBodies, bodies),
		route("GET /api/log-commands/{command=export}?vhost={vhost}&queue=empty", searchBodies, bodies).
			after(asRoot("POST /api/bindings/{vhost}/e/events/q/empty", `{"routing_key": "plant.lost", "arguments": {"x-rescue": true}}`)).after(sendUnroutable),
		route("GET /api/log-commands/{command=explain}?selector=TRUE", manage, answers),
		route("GET /api/log-commands/{command=audit}", administer, answers),
		route("GET /api/amqp", manage, answers),
		route("POST /api/backup", administer, bodies),
		route("GET /api/disk?vhost={vhost}", administer, names),
		route("GET /api/digest?vhost={vhost}", administer, names),
		route("POST /api/erase?of=dry-run", administer, bodies, `{"text": "secret-body", "select": {"vhost": "{vhost}"}}`),
		route("POST /api/erase", administer, changes, `{"select": {"vhost": "{vhost}", "queue": "orders"}, "dry_run": false}`),
		route("GET /api/erasures", administer, answers),
		route("POST /api/replay/{vhost}", administer|read, bodies, `{"queue": "orders", "to_queue": "mine", "dry_run": true}`),
		route("POST /api/replay/{vhost}", administer|read|write, changesSilently, `{"queue": "orders", "to_queue": "empty"}`),
		republishRow(""),
		republishRow(`, "payload": "forged", "payload_encoding": "string"`),
		route("POST /api/undo/{vhost}", use|read, changes, `{"queue": "orders"}`).after(asRoot("DELETE /api/queues/{vhost}/orders/contents", "")),
		route("POST /api/queues/{vhost}/{queue}/seek", administer|read|write, changes, `{"to": "9999-01-01T00:00:00Z"}`),
		route("POST /api/undo/{vhost}?of=seek", administer|read, changes, `{"queue": "orders", "kind": "seek"}`).
			after(asRoot("POST /api/queues/{vhost}/orders/seek", `{"to": "9999-01-01T00:00:00Z"}`)),
		route("POST /api/undo/{vhost}?of=cancel", use|read, changes, `{"queue": "scheduled", "kind": "cancel"}`).
			after(asRoot("POST /api/queues/{vhost}/scheduled/waiting/cancel", `{"all": true}`)),
		route("POST /api/undo/{vhost}?of=move", use|own|read, changes, `{"queue": "mine", "kind": "move"}`).
			after(asRoot("POST /api/queues/{vhost}/mine/move", `{"to_queue": "orders"}`)),
		route("POST /api/undo/{vhost}?of=exchange", use|configure, changes, `{"exchange": "lost"}`).after(loseExchange),
		route("POST /api/undo/{vhost}?of=deletion", use|configure|read, changes, `{"queue": "lost", "kind": "delete"}`).after(loseQueue),
		undoOfEntryRow("purge", use|read, "DELETE /api/queues/{vhost}/orders/contents", ""),
		undoOfEntryRow("policy", makePolicies|enter, "PUT /api/policies/{vhost}/undone", `{"pattern": "^absent$", "definition": {"max-length": 1}}`),
		undoOfEntryRow("operator-policy", administer|enter, "PUT /api/operator-policies/{vhost}/undone", `{"pattern": "^absent$", "definition": {"max-length": 1}}`),
		route("POST /api/undo/{vhost}?of=force", administer|readOrWrite, changes, `{"queue": "orders", "force": true}`).
			after(asRoot("DELETE /api/queues/{vhost}/orders/contents", "")),
		route("POST /api/rescue/{vhost}?of=commit", administer|own|read|topics, changesSilently, `{}`).after(strandCommit),
		route("POST /api/rescue/{vhost}", administer|read|write|topics, changesSilently, `{}`).
			after(asRoot("POST /api/bindings/{vhost}/e/events/q/empty", `{"routing_key": "plant.lost"}`)).after(sendUnroutable),

		route("GET /api/definitions", administer, hashes),
		route("POST /api/definitions", administer, changes, everyQueue),
		route("GET /api/all-configuration", administer, hashes),
		route("POST /api/all-configuration", administer, changes, everyQueue),
		route("GET /api/definitions/{vhost}", administer, names),
		route("POST /api/definitions/{vhost}", administer, changes, everyQueue),

		route("GET /api/connections", seeConnections, connections),
		route("GET /api/vhosts/{vhost}/connections", seeConnections, connections),
		route("GET /api/connections/username/{user=owner}", seeConnections, connections),
		route("DELETE /api/connections/username/{user=owner}", administer, changes),
		route("GET /api/connections/{connection}", seeConnections, connections),
		route("DELETE /api/connections/{connection}", closeConnections, changes),
		route("GET /api/connections/{connection}/channels", seeConnections, answers),
		route("GET /api/connections/{connection=amqp1}/sessions", seeConnections, names).after((*tenant).attachOwnersLink),
		route("GET /api/channels", seeConnections, shows(`"consumer_count":1`)),
		route("GET /api/vhosts/{vhost}/channels", seeConnections, shows(`"consumer_count":1`)),
		route("GET /api/channels/{channel}", seeConnections, names),
		route("GET /api/consumers", seeHost, names),
		route("GET /api/consumers/{vhost}", seeHost, names),
		route("GET /api/mqtt-sessions", seeHost, names),
		route("GET /api/mqtt-sessions/{vhost}", seeHost, names),
		route("DELETE /api/mqtt-sessions/{vhost}?client_id="+deviceID, use|configure|read|topics, changes),
		route("GET /api/mqtt-subscriptions", seeHost, names),
		route("GET /api/mqtt-subscriptions/{vhost}", seeHost, names),
		route("GET /api/mqtt-retained?columns=topic,vhost", seeHost, names),
		route("GET /api/mqtt-retained/{vhost}?columns=topic,vhost", seeHost, names),
		route("GET /api/mqtt-retained?columns=payload", use|read|topics, bodies),
		route("GET /api/mqtt-retained/{vhost}?columns=payload", use|read|topics, bodies),
		route("DELETE /api/mqtt-retained/{vhost}?filter=%23", use|write|topics, changes),

		route("GET /api/exchanges", seeHost, names),
		route("GET /api/exchanges/{vhost}", seeHost, names),
		route("GET /api/exchanges/{vhost}/{exchange}", seeHost, names),
		route("PUT /api/exchanges/{vhost}/{exchange=new}", use|configure, changes, `{"type": "topic"}`),
		route("PUT /api/exchanges/{vhost}/{exchange=mine-new}", use|own|write, changes, `{"type": "topic", "arguments": {"alternate-exchange": "archive"}}`),
		route("DELETE /api/exchanges/{vhost}/{exchange}", use|configure, changes),
		route("GET /api/exchanges/{vhost}/{exchange}/bindings/source", seeHost, names),
		route("GET /api/exchanges/{vhost}/{exchange=archive}/bindings/destination", seeHost, names),
		route("GET /api/exchanges/{vhost}/{exchange}/route?routing_key=plant.orders", seeHost, names),
		route("GET /api/exchanges/{vhost}/{exchange}/destinations", seeHost, answers),
		route("POST /api/exchanges/{vhost}/{exchange}/publish", use|write|topics, changes, message),
		route("POST /api/exchanges/{vhost}/{exchange}/publish", use|write|topics, changes,
			`{"properties": {"headers": {"CC": ["plant.orders"]}}, "routing_key": "harmless", "payload": "forged", "payload_encoding": "string"}`),

		route("GET /api/queues", seeHost, names),
		route("GET /api/queues/detailed", seeHost, names),
		route("GET /api/queues/{vhost}", seeHost, names),
		route("GET /api/queues/{vhost}/{queue}", seeHost, names),
		route("GET /api/charts", manage, answers),
		route("GET /api/charts?at=9000000000000", seeHost, names),
		route("GET /api/charts/{vhost}", seeHost, answers),
		route("GET /api/charts/{vhost}/{queue}", seeHost, answers),
		route("PUT /api/queues/{vhost}/{queue=new}", use|configure, changes, `{"durable": true}`),
		route("PUT /api/queues/{vhost}/{queue=mine-new}", use|own|write, changes, `{"durable": true, "arguments": {"x-dead-letter-exchange": "archive"}}`),
		route("DELETE /api/queues/{vhost}/{queue}", use|configure, changes),
		route("GET /api/queues/{vhost}/{queue}/bindings", seeHost, names),
		route("DELETE /api/queues/{vhost}/{queue}/contents", use|read, changes),
		route("POST /api/queues/{vhost}/{queue}/get", use|read, bodies, `{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}`),
		route("POST /api/queues/{vhost}/{queue}/get", use|read, bodies, `{"count": 1, "ackmode": "browse", "encoding": "auto"}`),
		route("POST /api/queues/{vhost}/{queue="+deviceQueue+"}/get", use|read|topics, bodies, `{"count": 1, "ackmode": "browse", "encoding": "auto"}`),
		ackRow(use | read),
		route("GET /api/queues/{vhost}/{queue=scheduled}/waiting", use|read, bodies),
		route("POST /api/queues/{vhost}/{queue=scheduled}/waiting/release", use|read, changes, `{"all": true}`),
		route("POST /api/queues/{vhost}/{queue=scheduled}/waiting/cancel", use|read, changes, `{"all": true}`),
		route("POST /api/queues/{vhost}/{queue}/pause", use|configure, changes),
		route("POST /api/queues/{vhost}/{queue}/resume", use|configure, changes).after(asRoot("POST /api/queues/{vhost}/orders/pause", "")),
		route("POST /api/queues/{vhost}/{queue}/move", use|own|read, changes, `{"to_exchange": "mine"}`),
		route("POST /api/queues/{vhost}/{queue=mine}/move", use|own|write, changes, `{"to_queue": "orders"}`),
		route("POST /api/queues/{vhost}/{queue=mine}/move", use|own|write|topics, changes, `{"to_exchange": "events"}`),
		route("POST /api/queues/{vhost}/{queue}/messages/list", use|read, shows(secretBody), `{}`),
		route("POST /api/queues/{vhost}/{queue}/messages/download", use|read, shows(secretBody), `{}`),
		route("POST /api/queues/{vhost}/{queue}/messages/groups", use|read, answers, `{}`),
		route("POST /api/queues/{vhost}/{queue}/messages/discard", use|read, changes, `{}`),
		route("POST /api/queues/{vhost}/{queue=mine}/messages/retry", use|own|write, changes, `{"to_queue": "orders"}`),
		route("POST /api/queues/{vhost}/{queue}/messages/undo", use|read, changes, `{}`).
			after(asRoot("POST /api/queues/{vhost}/orders/messages/discard", `{}`)),
		route("DELETE /api/queues/{vhost}?match=^orders$", use|configure, changesSilently),
		route("POST /api/queues/{vhost}/{queue}/actions", use, answers, `{"action": "sync"}`),
		route("GET /api/queues/quorum/{vhost}/{queue=replicated}/status", seeHost, answers).
			after(asRoot("PUT /api/queues/{vhost}/replicated", `{"arguments": {"x-queue-type": "quorum"}}`)),

		route("GET /api/bindings", seeHost, names),
		route("GET /api/bindings/{vhost}", seeHost, names),
		route("GET /api/bindings/{vhost}/e/{exchange}/{kind}/{destination}", seeHost, names),
		route("POST /api/bindings/{vhost}/e/{exchange}/{kind}/{destination=mine}", use|own|read|topics, changes, `{"routing_key": "plant.#"}`),
		route("POST /api/bindings/{vhost}/e/{exchange=mine}/{kind=e}/{destination=archive}", use|own|write, changes, `{}`),
		route("GET /api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", seeHost, answers),
		route("DELETE /api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", use|write|read|topics, changes),

		route("GET /api/vhosts", seeHost, names),
		route("GET /api/vhosts/{vhost}", seeHost, names),
		route("PUT /api/vhosts/{name}", administer, changes, `{"tracing": true}`),
		route("PUT /api/vhosts/{name}?of=headers", administer, changes, `{"ignore_transaction_id": true, "ignore_sequence": true}`),
		route("DELETE /api/vhosts/{name}", administer, changes),
		route("POST /api/vhosts/{name=deleted}/undo", administer, answers, `{"dry_run": true}`).
			after(asRoot("DELETE /api/vhosts/deleted-{vhost}", "")).after(asRoot("PUT /api/vhosts/deleted-{vhost}", "")), // the last runs first
		route("POST /api/vhosts/{name}/deletion/protection", administer, changes),
		route("DELETE /api/vhosts/{name}/deletion/protection", administer, changes).after(asRoot("POST /api/vhosts/{vhost}/deletion/protection", "")),
		route("POST /api/vhosts/{name}/start/{node}", administer, answers),
		route("GET /api/vhosts/{name}/permissions", administer, users),
		route("GET /api/vhosts/{name}/topic-permissions", administer, users),
		route("GET /api/vhost-limits", seeHost, hostLimit),
		route("GET /api/vhost-limits/{vhost}", seeHost, hostLimit),
		route("PUT /api/vhost-limits/{name}/{limit=max-queues}", administer, changes, `{"value": 1}`),
		route("DELETE /api/vhost-limits/{name}/{limit=max-queues}", administer, changes),

		route("GET /api/users", administer, users),
		route("GET /api/users/without-permissions", administer, users),
		route("POST /api/users/bulk-delete", administer, changes, `{"users": ["{user}"]}`),
		route("GET /api/users/{user}", administer, hashes),
		route("PUT /api/users/{user}", administer, changes, `{"password": "forged", "tags": "administrator"}`),
		route("DELETE /api/users/{user}", administer, changes),
		route("GET /api/users/{user}/permissions", administer, names),
		route("GET /api/users/{user}/topic-permissions", administer, names),
		route("GET /api/users/{user="+root+"}/queues", seeHost, names).after(asRoot("PUT /api/queues/{vhost}/secret-name-2", `{"durable": true}`)),
		route("GET /api/user-limits", administer, users),
		route("GET /api/user-limits/{user}", administer, answers),
		route("PUT /api/user-limits/{user}/{limit=max-channels}", administer, changes, `{"value": 1}`),
		route("DELETE /api/user-limits/{user}/{limit=max-channels}", administer, changes),
		route("POST /api/auth/check", administer, answers, `{"name": "{user}", "password": "`+password+`"}`),
		route("GET /api/auth/hash_password/{password=any}", administer, answers),

		route("GET /api/permissions", administer, users),
		route("GET /api/permissions/{name}/{user}", administer, names),
		route("PUT /api/permissions/{name}/{user}", administer, changes, `{"configure": ".*", "write": ".*", "read": ".*"}`),
		route("DELETE /api/permissions/{name}/{user}", administer, changes),
		route("GET /api/topic-permissions", administer, users),
		route("GET /api/topic-permissions/{name}/{user}", administer, names),
		route("GET /api/topic-permissions/{name}/{user}/{exchange}", administer, names),
		route("PUT /api/topic-permissions/{name}/{user}", administer, changes, `{"exchange": "events", "write": ".*", "read": ".*"}`),
		route("DELETE /api/topic-permissions/{name}/{user}", administer, changes),
		route("DELETE /api/topic-permissions/{name}/{user}/{exchange}", administer, changes),

		route("GET /api/policies", seeHost, names),
		route("GET /api/policies/{vhost}", seeHost, names),
		route("GET /api/policies/{vhost}/{policy}", seePolicies, names),
		route("PUT /api/policies/{vhost}/{policy}", makePolicies|enter, changes, policy),
		route("DELETE /api/policies/{vhost}/{policy}", makePolicies|enter, changes),
		route("POST /api/policies/{vhost}/{policy}/dry-run", makePolicies|enter, answers, policy),
		route("POST /api/operator-policies/{vhost}/{policy}/dry-run", administer, answers, policy),
		route("GET /api/operator-policies", seeHost, names),
		route("GET /api/operator-policies/{vhost}", seeHost, names),
		route("GET /api/operator-policies/{vhost}/{policy}", seePolicies, names),
		route("PUT /api/operator-policies/{vhost}/{policy}", administer, changes, policy),
		route("DELETE /api/operator-policies/{vhost}/{policy}", administer, changes),

		route("GET /api/parameters", seePolicies, names),
		route("GET /api/parameters/{component}", seePolicies, names),
		route("GET /api/parameters/{component}/{vhost}", seePolicies, names),
		route("GET /api/parameters/{component}/{vhost}/{parameter=rule}", seePolicies, names),
		route("PUT /api/parameters/{component}/{vhost}/{parameter=rule}", administer|enter, changes, `{"value": `+policy+`}`),
		route("PUT /api/parameters/{component=vhost-limits}/{vhost}/{parameter=limits}", administer|enter, changes, `{"value": {"max-queues": 1}}`),
		route("DELETE /api/parameters/{component}/{vhost}/{parameter=rule}", administer|enter, changes),
		route("GET /api/parameters/{component=federation-upstream}/{vhost}/{parameter=unused}", seePolicies, names),
		route("GET /api/parameters/{component=federation-upstream}/{vhost}", administer, shows(secretBridge)),
		route("PUT /api/parameters/{component=federation-upstream}/{vhost}/{parameter=unused}", makePolicies|enter, changes, `{"value": {"uri": "amqp://"}}`),
		route("PUT /api/parameters/{component=federation-upstream-set}/{vhost}/{parameter=some}", makePolicies|enter, changes, `{"value": []}`),
		route("PUT /api/parameters/{component=shovel}/{vhost}/{parameter=new}", makePolicies|enter|read|write, changes, shovel),
		route("DELETE /api/parameters/{component=federation-upstream}/{vhost}/{parameter=unused}", makePolicies|enter, changes),
		route("GET /api/global-parameters", makePolicies, answers),
		route("GET /api/global-parameters/{parameter=note}", makePolicies, answers),
		route("PUT /api/global-parameters/{parameter=note}", makePolicies, changes, `{"value": "forged"}`),
		route("DELETE /api/global-parameters/{parameter=note}", makePolicies, changes),
		// The broker acts on these, for all virtual hosts.
		route("PUT /api/global-parameters/{parameter=cluster_name}", administer, changes, `{"value": "{owner}"}`),
		route("PUT /api/global-parameters/{parameter=mqtt_port_to_vhost_mapping}", administer, changes, `{"value": {"1": "{vhost}"}}`),
		route("PUT /api/global-parameters/{parameter=mqtt_default_vhosts}", administer, changes, `{"value": {"CN=meter": "{vhost}"}}`),
		route("DELETE /api/reset", administer, answers),
		route("DELETE /api/reset/{node}", administer, answers),
		route("POST /api/rebalance/queues", administer, answers),

		route("GET /api/aliveness-test/{vhost}", use|configure|write|read, answers).
			after(asRoot("PUT /api/queues/{vhost}/aliveness-test", `{"durable": false}`)),
		route("GET /api/healthchecks/node", manage, answers),
		route("GET /api/healthchecks/node/{node}", manage, answers),
		route("GET /api/health/checks/alarms", manage, answers),
		route("GET /api/health/checks/local-alarms", manage, answers),
		route("GET /api/health/checks/virtual-hosts", manage, answers),
		route("GET /api/health/checks/port-listener/{port}", manage, answers),
		route("GET /api/health/checks/protocol-listener/{protocol=amqp}", manage, answers),
		route("GET /api/health/checks/certificate-expiration/{within=0}/{unit=days}", manage, answers),
		route("GET /api/health/checks/reached-target-cluster-size", anybody, answers),
		route("GET /api/health/checks/metadata-store/initialized", manage, answers),
		route("GET /api/health/checks/metadata-store/initialized/with-data", manage, answers),
		route("GET /api/health/checks/quorum-queues-without-elected-leaders/all-vhosts", manage, answers),
		route("GET /api/health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern=q}", manage, answers),
		route("GET /api/health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}", seeHost, answers),
		route("GET /api/health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern=q}", seeHost, answers),
		route("GET /api/health/checks/node-is-quorum-critical", manage, answers),
		route("GET /api/health/checks/is-in-service", anybody, answers),
		route("GET /api/health/checks/ready-to-serve-clients", anybody, answers),
		route("GET /api/health/checks/below-node-connection-limit", anybody, answers),

		// These need no login, and tell nothing about a tenant.
		route("GET /", anybody, answers), // the console's page
		route("GET /health/live", anybody, answers),
		route("GET /health/ready", anybody, answers),
		route("GET /health/leader", anybody, answers),
		route("GET /health/may-stop", anybody, answers),
		route("DELETE /api/session", anybody, answers),
	}
}

// webRows are the routes that log in, or that stay open.
func webRows() []row {
	form := func(line string, needs rights) row {
		return row{name: line, needs: needs, effect: answers, readOnly: true, play: func(c *cell) {
			c.begin()
			c.submit(line)
		}}
	}
	return []row{
		form("POST /api/login", manage),
		form("POST /api/session", logIn),
		live("/api/queues/{vhost}?columns=name", seeHost, asRoot("PUT /api/queues/{vhost}/"+laterSecret, `{"durable": true}`)),
		live("/api/users?name="+laterSecret+"&page=1", administer, asRoot("PUT /api/users/"+laterSecret, `{"password": "any", "tags": ""}`)),
	}
}

// waiting returns the row, marked as one that waits for real time.
func (r row) waiting() row {
	r.slow = true
	return r
}

// asRoot returns a preparation that is one request.
func asRoot(line, body string) func(*tenant) { return func(v *tenant) { v.admin(line, body) } }

// placeholder matches {name} and {name=value} in a route.
var placeholder = regexp.MustCompile(`\{(\w+)(?:=([^}]*))?\}`)

// route is a row that sends one request. Its line is the route as the API describes it. A name in braces stands for the tenant's object of
// that kind, unless the row gives a value, as in {queue=new}.
func route(line string, needs rights, e effect, body ...string) row {
	readOnly := strings.HasPrefix(line, http.MethodGet) && !e.changes
	return row{name: line, needs: needs, effect: e, request: true, readOnly: readOnly, play: func(c *cell) {
		authorize := c.console()
		c.begin()
		c.fetch("http", placeholder.ReplaceAllStringFunc(line, c.fill), c.expand(strings.Join(body, "")), authorize)
	}}
}

// republishRow publishes the first of the owner's orders again, with further fields in the request.
func republishRow(edit string) row {
	r := route("POST /api/exchanges/{vhost}/{exchange}/republish", administer|read|write|topics, changesSilently)
	r.play = func(c *cell) {
		var first [1]struct{ Record int }
		check(c.t, json.Unmarshal(c.admin("POST /api/queues/{vhost}/orders/get", `{"count": 1, "ackmode": "browse", "encoding": "auto"}`), &first))
		route(r.name, r.needs, r.effect, fmt.Sprintf(`{"record": %d, "routing_key": "plant.orders"%s}`, first[0].Record, edit)).play(c)
	}
	return r
}

// ackRow consumes the first of the owner's orders by its record.
func ackRow(needs rights) row {
	r := route("POST /api/queues/{vhost}/{queue}/get/ack", needs, changes)
	r.play = func(c *cell) {
		var first [1]struct{ Record int }
		check(c.t, json.Unmarshal(c.admin("POST /api/queues/{vhost}/orders/get", `{"count": 1, "ackmode": "browse", "encoding": "auto"}`), &first))
		route(r.name, r.needs, r.effect, fmt.Sprintf(`{"records": [%d]}`, first[0].Record)).play(c)
	}
	return r
}

// undoOfEntryRow undoes an action of root by the record that its result names.
func undoOfEntryRow(name string, needs rights, action, body string) row {
	r := route("POST /api/undo/{vhost}?of=entry-"+name, needs, changes)
	r.play = func(c *cell) {
		var line api.PlanLine
		check(c.t, json.Unmarshal(c.admin(strings.Replace(action, "/api", api.ApplyPrefix, 1), body), &line))
		c.changed()
		route(r.name, r.needs, r.effect, string(line.Result.Undo.Action.Body)).play(c)
	}
	return r
}

// fill returns the value of a placeholder.
func (c *cell) fill(text string) string {
	parts := placeholder.FindStringSubmatch(text)
	switch name, value := parts[1], parts[2]; {
	case value == "owner":
		return c.ownerName
	case value == "deleted":
		return "deleted-" + url.PathEscape(c.vhost)
	case value == "amqp1":
		return url.PathEscape(c.connectionWith("container_id", secretConnection))
	case value == "stream":
		return url.PathEscape(c.connectionWith("protocol", "stream"))
	case value != "":
		return value
	case name == "connection":
		return url.PathEscape(c.ownersConnection())
	case name == "channel":
		return url.PathEscape(c.ownersConnection() + " (1)")
	case name == "record":
		return c.ownersTransaction()
	case name == "link":
		return c.federationLink()
	case name == "port":
		return strings.TrimPrefix(c.addresses["amqp"], "127.0.0.1:")
	default:
		value, known := map[string]string{
			"vhost": c.vhost, "name": c.vhost, "user": c.userName, "node": "millrace@localhost", "policy": "rule", "component": "operator_policy",
			"exchange": "events", "queue": "orders", "kind": "q", "destination": "orders", "binding": "plant.orders",
		}[name]
		if !known {
			c.t.Fatalf("no value for %s; write {%s=value}", text, name)
		}
		return value
	}
}

// ownersConnection returns the broker's name for the owner's connection.
func (v *tenant) ownersConnection() string {
	return v.connectionWith("user_provided_name", secretConnection)
}

// connectionWith returns the broker's name for the connection that has a value in a field.
func (v *tenant) connectionWith(field, value string) string {
	var all []map[string]string
	check(v.t, json.Unmarshal(v.admin("GET /api/vhosts/{vhost}/connections?columns=name,"+field, nil), &all))
	for _, c := range all {
		if c[field] == value {
			return c["name"]
		}
	}
	v.t.Fatal("the owner is not connected")
	return ""
}

// attachOwnersLink opens an AMQP 1.0 connection of the owner, with a link that has a secret name.
func (v *tenant) attachOwnersLink() {
	login := amqp1test.Options{User: v.ownerName, Password: password, VHost: v.vhost, Open: amqp1.Open{ContainerID: secretConnection}}
	link := amqp1test.To("/queues/orders")
	link.Name = secretName
	amqp1test.Connect(v.t, v.dial(v.t, "amqp"), login).Begin().Attach(link)
}

// live is a row that follows a path as events. change puts laterSecret into its answer.
func live(path string, needs rights, change func(*tenant)) row {
	return row{name: "GET /api/live?get=" + path, needs: needs, effect: shows(laterSecret), slow: true, play: func(c *cell) {
		c.changed()
		if c.kind.revoke == nil { // then the first event will do, and it comes at once
			change(c.tenant)
		}
		s := c.stream(path)
		defer s.body.Close()
		s.next()
		c.begin()
		c.before = nil
		if c.kind.revoke == nil {
			return
		}
		change(c.tenant)
		for s.next() && c.allowed() && !c.saw(laterSecret) {
		}
		if c.allowed() && !c.saw(laterSecret) { // any loss of rights may end a stream, and the console then opens another
			c.refusal = ""
			again := c.stream(path)
			defer again.body.Close()
			again.next()
		}
	}}
}

func loseExchange(v *tenant) {
	v.admin("PUT /api/exchanges/{vhost}/lost", `{"type": "fanout"}`)
	v.admin("POST /api/bindings/{vhost}/e/lost/q/orders", `{}`)
	v.admin("DELETE /api/exchanges/{vhost}/lost", "")
}

func loseQueue(v *tenant) {
	v.admin("PUT /api/queues/{vhost}/lost", `{"durable": true}`)
	v.admin("DELETE /api/queues/{vhost}/lost", "")
}
