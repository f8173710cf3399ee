package admin

import (
	"net/http"
	"strings"
)

// endpoint is one thing to ask for.
type endpoint struct {
	method string
	path   string // what stands in braces is a name
	need   need
	about  string // for the description at /api/openapi.json
	serve  func(*request) (any, error)
}

// route is an endpoint with its path taken apart.
type route struct {
	endpoint
	segments []string
}

const (
	get    = http.MethodGet
	put    = http.MethodPut
	post   = http.MethodPost
	remove = http.MethodDelete
)

// routes are those of all endpoints. Of two that match a path the first counts.
func routes() []route {
	var all []route
	for _, e := range endpoints() {
		all = append(all, route{e, strings.Split(strings.Trim(e.path, "/"), "/")})
	}
	return all
}

// endpoints are all that there is to ask for.
func endpoints() []endpoint {
	return []endpoint{
		{get, "/api", management, "This page", reference},
		{get, "/api/index.html", management, "This page", reference},
		{get, "/api/openapi.json", management, "This description, for programs", openAPI},
		{get, "/api/whoami", management, "The user who asks", whoami},
		{get, "/api/version", management, "The version", version},
		{get, "/api/overview", management, "Totals and rates of everything that the user may see", overview},
		{get, "/api/attention", management, "What needs attention, and what to do", attention},
		{get, "/api/charts", management, "History of depth and rates: age in seconds; or at, a time in ms, for the deepest queues then", hostChart},
		{get, "/api/charts/{vhost}", inside, "The same for one virtual host", hostChart},
		{get, "/api/charts/{vhost}/{queue}", inside, "History of a queue's depth and rates: age in seconds", queueChart},
		{get, "/api/live", management, "Server-sent events: the answer to each get=/api/…, sent again whenever it changes", live},
		{get, "/api/search", management, "Find messages by id, correlation id, header value or body text, newest first, as JSON lines with progress: text; vhost, queue, since, from, to, partial, limit", searchMessages},
		{get, "/api/log/{command}", administrator, "What 'millrace log' prints with --json: cat, tail, stat, explain, queue or ls, and its flags", readLog},
		{get, "/api/digest", administrator, "A summary of the durable state, and the record for which it holds; 503 while the log keeps growing", digest},
		{post, "/api/replay/{vhost}", administrator, "Publish messages of the log again: queue and at, or select; to_queue, or to_exchange and routing_key, or to_origin; missing, rate, dry_run", replayMessages},
		{post, "/api/undo/{vhost}", administrator, "Reverse a purge, a queue's deletion or a series of rejections: record, or queue and kind; force, dry_run", undo},
		{post, "/api/rescue/{vhost}", administrator, "Give unroutable messages to the queues that they reach now: exchange, routing_key, force, dry_run", rescue},
		{get, "/api/extensions", management, "Extensions of the web pages", emptyList},
		{get, "/api/auth", management, "How to log in", authentication},
		{post, loginPath, management, "Log in with a form: username, password", loggedIn},
		{get, "/api/auth/attempts/{node}", monitoring, "How many logins there were, by protocol", listLogins},
		{remove, "/api/auth/attempts/{node}", monitoring, "Count logins anew", resetLogins},
		{get, "/api/auth/attempts/{node}/source", monitoring, "How many logins there were, by address and user: the latest 1,000 of these", listLoginSources},
		{remove, "/api/auth/attempts/{node}/source", monitoring, "Count logins anew", resetLogins},
		{get, "/api/feature-flags", administrator, "RabbitMQ's feature flags, all enabled", featureFlags},
		{put, "/api/feature-flags/{name}/enable", administrator, "Nothing: all are enabled", nothing},
		{get, "/api/deprecated-features", administrator, "None", emptyList},
		{get, "/api/deprecated-features/used", administrator, "None", emptyList},
		{get, "/api/cluster-name", management, "The name that clients are told", showClusterName},
		{put, "/api/cluster-name", administrator, "Name the cluster: name", putClusterName},
		{get, "/api/nodes", monitoring, "The members of the cluster, the leader first; or the single node", nodes},
		{get, nodePath, monitoring, "A node", node},
		{get, "/api/nodes/{node}/memory", monitoring, "The memory of the leader, or of the single node", nodeMemory},
		{get, "/api/cluster", monitoring, "This node's view of its cluster: members, roles, lag, and how many nodes may fail", showCluster},
		{post, "/api/cluster/transfer", administrator, "Hand leadership over: node, or else the best voter", transferLeadership},
		{remove, memberPath, administrator, "Remove a node from the cluster", removeMember},

		{get, "/metrics", management, "Metrics for Prometheus; without the tag monitoring, only those of the user's virtual hosts", metrics},
		{get, "/metrics/per-object", management, "The same with a series for each queue, exchange, channel and connection", metrics},
		{get, "/metrics/detailed", management, "Those of some groups: family, vhost, queue", metrics},

		{get, "/api/definitions", administrator, "Everything that is declared, for another broker", exportAll},
		{post, "/api/definitions", administrator, "Declare what a file of definitions has", importAll},
		{get, "/api/all-configuration", administrator, "The same as /api/definitions", exportAll},
		{post, "/api/all-configuration", administrator, "The same as /api/definitions", importAll},
		{get, "/api/definitions/{vhost}", administrator, "Everything that is declared in a virtual host", exportHost},
		{post, "/api/definitions/{vhost}", administrator, "Declare what a file has, in this virtual host", importHost},

		{get, "/api/connections", management, "Connections", listConnections},
		{get, "/api/vhosts/{vhost}/connections", inside, "Connections to a virtual host", listConnections},
		{get, "/api/connections/username/{user}", management, "Connections of a user", listConnections},
		{remove, "/api/connections/username/{user}", administrator, "Close the connections of a user", closeConnections},
		{get, "/api/connections/{connection}", management, "A connection", showConnection},
		{remove, "/api/connections/{connection}", management, "Close a connection, as its user or an administrator; the client is told the header X-Reason", closeConnection},
		{get, "/api/connections/{connection}/channels", management, "Channels of a connection", listChannels},
		{get, "/api/channels", management, "Channels", listChannels},
		{get, "/api/vhosts/{vhost}/channels", inside, "Channels in a virtual host", listChannels},
		{get, "/api/channels/{channel}", management, "A channel", showChannel},
		{get, "/api/consumers", management, "Consumers", listConsumers},
		{get, "/api/consumers/{vhost}", inside, "Consumers in a virtual host", listConsumers},
		{get, "/api/mqtt-sessions", management, "List MQTT sessions, connected or offline", listMQTTSessions},
		{get, "/api/mqtt-sessions/{vhost}", inside, "List the MQTT sessions of a virtual host", listMQTTSessions},
		{remove, "/api/mqtt-sessions/{vhost}", inside, "Delete MQTT sessions: client_id or prefix; dry_run=true only counts them", deleteMQTTSessions},
		{get, "/api/mqtt-subscriptions", management, "List MQTT subscriptions", listMQTTSubscriptions},
		{get, "/api/mqtt-subscriptions/{vhost}", inside, "List the MQTT subscriptions of a virtual host", listMQTTSubscriptions},
		{get, "/api/mqtt-retained", management, "List retained messages: topic, truncate (payload bytes, default 1024)", listMQTTRetained},
		{get, "/api/mqtt-retained/{vhost}", inside, "List the retained messages of a virtual host: topic, truncate (payload bytes, default 1024)", listMQTTRetained},
		{remove, "/api/mqtt-retained/{vhost}", inside, "Delete retained messages: filter (or topic) or prefix; dry_run=true only counts them", deleteMQTTRetained},

		{get, "/api/exchanges", management, "Exchanges", listExchanges},
		{get, "/api/exchanges/{vhost}", inside, "Exchanges of a virtual host", listExchanges},
		{get, "/api/exchanges/{vhost}/{exchange}", inside, "An exchange", showExchange},
		{put, "/api/exchanges/{vhost}/{exchange}", inside, "Declare an exchange: type, durable, auto_delete, internal, arguments", declareExchange},
		{remove, "/api/exchanges/{vhost}/{exchange}", inside, "Delete an exchange; with if-unused=true only without bindings", deleteExchange},
		{get, "/api/exchanges/{vhost}/{exchange}/bindings/source", inside, "Bindings from an exchange", bindingsFrom},
		{get, "/api/exchanges/{vhost}/{exchange}/bindings/destination", inside, "Bindings to an exchange", bindingsToExchange},
		{get, "/api/exchanges/{vhost}/{exchange}/route", inside, "Where a message would go, and why: routing_key, headers as JSON", explainRoute},
		{get, "/api/exchanges/{vhost}/{exchange}/destinations", inside, "How many messages a second go from the exchange to each queue; counted while somebody asks", showDestinations},
		{post, "/api/exchanges/{vhost}/{exchange}/publish", inside, "Publish a message: properties, routing_key, payload, payload_encoding", publish},

		{get, "/api/queues", management, "Queues", listQueues},
		{get, "/api/queues/detailed", management, "Queues", listQueues},
		{get, "/api/queues/{vhost}", inside, "Queues of a virtual host", listQueues},
		{get, "/api/queues/{vhost}/{queue}", inside, "A queue, with its consumers and its oldest message", showQueue},
		{put, "/api/queues/{vhost}/{queue}", inside, "Declare a queue: durable, auto_delete, arguments", declareQueue},
		{remove, "/api/queues/{vhost}/{queue}", inside, "Delete a queue; if-empty=true and if-unused=true set conditions", deleteQueue},
		{get, "/api/queues/{vhost}/{queue}/bindings", inside, "Bindings to a queue", bindingsToQueue},
		{remove, "/api/queues/{vhost}/{queue}/contents", inside, "Purge a queue", purgeQueue},
		{post, "/api/queues/{vhost}/{queue}/get", inside, "Take messages: count, ackmode, encoding, truncate", getMessages},
		{post, "/api/queues/{vhost}/{queue}/pause", inside, "Have consumers get nothing until the queue is resumed", pauseQueue},
		{post, "/api/queues/{vhost}/{queue}/resume", inside, "Have consumers get messages again", resumeQueue},
		{post, "/api/queues/{vhost}/{queue}/move", inside, "Move messages: to_queue, or to_exchange and routing_key, or to_origin; count", moveMessages},
		{post, "/api/queues/{vhost}/{queue}/actions", inside, "Nothing: queues are always in sync", nothing},

		{get, "/api/bindings", management, "Bindings", listBindings},
		{get, "/api/bindings/{vhost}", inside, "Bindings of a virtual host", listBindings},
		{get, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}", inside, "Bindings between the two; kind is q for a queue, e for an exchange", bindingsBetween},
		{post, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}", inside, "Bind: routing_key, arguments", bind},
		{get, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", inside, "A binding, by its properties_key", showBinding},
		{remove, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", inside, "Unbind", unbind},

		{get, "/api/vhosts", management, "Virtual hosts", listHosts},
		{get, "/api/vhosts/{vhost}", inside, "A virtual host", showHost},
		{put, "/api/vhosts/{name}", administrator, "Create or describe a virtual host: description, tags, default_queue_type, tracing", putHost},
		{remove, "/api/vhosts/{name}", administrator, "Delete a virtual host with everything in it", deleteHost},
		{post, "/api/vhosts/{name}/deletion/protection", administrator, "Protect a virtual host from deletion", protectHost},
		{remove, "/api/vhosts/{name}/deletion/protection", administrator, "Lift the protection", unprotectHost},
		{get, "/api/vhosts/{name}/permissions", administrator, "Permissions in a virtual host", listPermissions},
		{get, "/api/vhosts/{name}/topic-permissions", administrator, "Topic permissions in a virtual host", listTopicPermissions},
		{get, "/api/vhost-limits", management, "Limits of virtual hosts", listHostLimits},
		{get, "/api/vhost-limits/{vhost}", inside, "Limits of a virtual host", listHostLimits},
		{put, "/api/vhost-limits/{name}/{limit}", administrator, "Set max-connections or max-queues: value", setHostLimit},
		{remove, "/api/vhost-limits/{name}/{limit}", administrator, "Take a limit away", clearHostLimit},

		{get, "/api/users", administrator, "Users", listUsers},
		{get, "/api/users/without-permissions", administrator, "Users who may enter no virtual host", listUsers},
		{post, "/api/users/bulk-delete", administrator, "Delete users: a list of names", deleteUsers},
		{get, "/api/users/{user}", administrator, "A user", showUser},
		{put, "/api/users/{user}", administrator, "Create or change a user: password or password_hash, tags", putUser},
		{remove, "/api/users/{user}", administrator, "Delete a user", deleteUser},
		{get, "/api/users/{user}/permissions", administrator, "Permissions of a user", listPermissions},
		{get, "/api/users/{user}/topic-permissions", administrator, "Topic permissions of a user", listTopicPermissions},
		{get, "/api/user-limits", administrator, "Limits of users", listUserLimits},
		{get, "/api/user-limits/{user}", administrator, "Limits of a user", listUserLimits},
		{put, "/api/user-limits/{user}/{limit}", administrator, "Set a limit, such as max-connections: value", setUserLimit},
		{remove, "/api/user-limits/{user}/{limit}", administrator, "Take a limit away", clearUserLimit},
		{post, "/api/auth/check", administrator, "Check a user's password: name, password", checkPassword},
		{get, "/api/auth/hash_password/{password}", administrator, "A password's hash, for definitions", hashPassword},

		{get, "/api/permissions", administrator, "Permissions", listPermissions},
		{get, "/api/permissions/{name}/{user}", administrator, "A permission", showPermission},
		{put, "/api/permissions/{name}/{user}", administrator, "Permit a user: configure, write, read, as regular expressions", putPermission},
		{remove, "/api/permissions/{name}/{user}", administrator, "Shut a user out of a virtual host", clearPermission},
		{get, "/api/topic-permissions", administrator, "Topic permissions", listTopicPermissions},
		{get, "/api/topic-permissions/{name}/{user}", administrator, "Topic permissions of a user in a virtual host", listTopicPermissions},
		{put, "/api/topic-permissions/{name}/{user}", administrator, "Restrict topics: exchange, write, read", putTopicPermission},
		{remove, "/api/topic-permissions/{name}/{user}", administrator, "End the restrictions", clearTopicPermissions},
		{remove, "/api/topic-permissions/{name}/{user}/{exchange}", administrator, "End the restriction in one exchange", clearTopicPermissions},

		{get, "/api/policies", policymaker, "Policies", listPolicies},
		{get, "/api/policies/{vhost}", policymaker, "Policies of a virtual host", listPolicies},
		{get, "/api/policies/{vhost}/{policy}", policymaker, "A policy", showPolicy},
		{put, "/api/policies/{vhost}/{policy}", policymaker, "Set a policy: pattern, definition, priority, apply-to", putPolicy},
		{remove, "/api/policies/{vhost}/{policy}", policymaker, "Delete a policy", deletePolicy},
		{get, "/api/operator-policies", policymaker, "Operator policies", listOperatorPolicies},
		{get, "/api/operator-policies/{vhost}", policymaker, "Operator policies of a virtual host", listOperatorPolicies},
		{get, "/api/operator-policies/{vhost}/{policy}", policymaker, "An operator policy", showOperatorPolicy},
		{put, "/api/operator-policies/{vhost}/{policy}", administrator, "Set an operator policy", putOperatorPolicy},
		{remove, "/api/operator-policies/{vhost}/{policy}", administrator, "Delete an operator policy", deleteOperatorPolicy},

		{get, "/api/parameters", policymaker, "Parameters of components: vhost-limits and operator_policy", listParameters},
		{get, "/api/parameters/{component}", policymaker, "Parameters of a component", listParameters},
		{get, "/api/parameters/{component}/{vhost}", policymaker, "Parameters of a component in a virtual host", listParameters},
		{get, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, "A parameter", showParameter},
		{put, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, "Set a parameter: value", putParameter},
		{remove, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, "Delete a parameter", clearParameter},
		{get, "/api/global-parameters", policymaker, "What operators keep in the broker, and the name of the cluster", listGlobalParameters},
		{get, "/api/global-parameters/{parameter}", policymaker, "A global parameter", showGlobalParameter},
		{put, "/api/global-parameters/{parameter}", policymaker, "Set a global parameter: value, anything of JSON", putGlobalParameter},
		{remove, "/api/global-parameters/{parameter}", policymaker, "Delete a global parameter", clearGlobalParameter},
		{get, "/api/shovels", monitoring, "There are none", emptyList},
		{get, "/api/shovels/{vhost}", monitoring, "There are none", emptyList},
		{get, "/api/federation-links", monitoring, "There are none", emptyList},
		{get, "/api/federation-links/{vhost}", monitoring, "There are none", emptyList},
		{post, "/api/rebalance/queues", administrator, "Nothing: one node leads all queues", nothing},

		{get, "/api/aliveness-test/{vhost}", inside, "Publish a message to the queue aliveness-test and take it", aliveness},
		{get, "/api/healthchecks/node", management, "The same as /api/health/checks/local-alarms", checkLocalAlarms},
		{get, "/api/healthchecks/node/{node}", management, "The same", checkLocalAlarms},
		{get, "/api/health/checks/alarms", management, "503 while an alarm is active on any node", checkAlarms},
		{get, "/api/health/checks/local-alarms", management, "503 while an alarm is active on this node", checkLocalAlarms},
		{get, "/api/health/checks/virtual-hosts", management, "The same as /api/health/checks/is-in-service", checkReady},
		{get, "/api/health/checks/port-listener/{port}", management, "503 unless clients can come to this port", checkPort},
		{get, "/api/health/checks/protocol-listener/{protocol}", management, "503 unless there is a listener for this protocol", checkProtocol},
		{get, "/api/health/checks/certificate-expiration/{within}/{unit}", management, "503 if a certificate expires within so many days, weeks, months or years", checkCertificates},
		{get, "/api/health/checks/node-is-quorum-critical", management, "503 if the cluster would lose its majority without this node; 200 on a single node", checkQuorumCritical},
		{get, "/api/health/checks/is-in-service", management, "503 unless this node is ready to serve clients", checkReady},
		{get, "/api/health/checks/ready-to-serve-clients", management, "The same", checkReady},
		{get, "/api/health/checks/below-node-connection-limit", management, "503 if no more connections are accepted", checkConnectionLimit},
	}
}

// match reports whether a path is the endpoint's, and what stands for its names.
func (e *route) match(path []string) (names map[string]string, ok bool) {
	if len(path) != len(e.segments) {
		return nil, false
	}
	for i, s := range e.segments {
		if !strings.HasPrefix(s, "{") && s != path[i] {
			return nil, false
		}
	}
	names = make(map[string]string, 2)
	for i, s := range e.segments {
		if strings.HasPrefix(s, "{") {
			names[s[1:len(s)-1]] = path[i]
		}
	}
	return names, true
}
