package admin

import (
	"net/http"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/backupstream"
)

// endpoint is one method on one path.
type endpoint struct {
	method string
	path   string // braces mark a name
	need   need
	scope  scope
	about  string // the summary in /api/openapi.json
	serve  func(*request) (any, error)
}

// route is an endpoint with its path split into segments.
type route struct {
	endpoint
	segments []string
	action   action // nil unless the endpoint has plans
}

const (
	get    = http.MethodGet
	put    = http.MethodPut
	post   = http.MethodPost
	remove = http.MethodDelete
)

const (
	hostsPath    = "/api/vhosts"
	hostPath     = "/api/vhosts/{vhost}"
	leadersCheck = "/api/health/checks/quorum-queues-without-elected-leaders"
)

// routes returns all endpoints. If two match a path, the first wins.
func routes() []route {
	var all []route
	actions := actions()
	for _, e := range endpoints() {
		all = append(all, route{guarded(e), strings.Split(strings.Trim(e.path, "/"), "/"), actions[e.method+" "+e.path]})
	}
	return all
}

// endpoints lists the whole API.
func endpoints() []endpoint {
	return []endpoint{
		{get, "/api", management, ofAny, "List all endpoints", reference},
		{get, "/api/index.html", management, ofAny, "List all endpoints", reference},
		{get, "/api/openapi.json", management, ofAny, "Describe the API in OpenAPI format", openAPI},
		{get, "/api/whoami", management, ofAny, "Show the current user", whoami},
		{get, "/api/version", public, ofAny, "Show the RabbitMQ version that the broker is compatible with", version},
		{get, "/api/overview", management, gathered(mergeOverview), "Show totals and rates for everything the user may see", overview},
		{get, "/api/attention", management, gathered(mergeAttention), "List problems that need attention, with advice", attention},
		{get, "/api/live", management, ofAny, "Stream the response to each get=/api/… as a server-sent event whenever it changes", live},
		{get, "/api/charts", management, merged(mergeCharts), "Show the history of depth and rates: age in seconds; or at, a time in ms, for the deepest queues then", hostChart},
		{get, "/api/charts/{vhost}", inside, ofShards(mergeCharts), "Show the history of a virtual host", hostChart},
		{get, "/api/charts/{vhost}/{queue}", inside, ofHost, "Show the history of a queue's depth and rates: age in seconds", queueChart},
		{get, "/api/search", management, scope{atLog, mergeSearch}, "Find messages by id, correlation id, header value or body text, newest first, as JSON lines with progress: text, selector, acked-by or rejected-by; vhost, queue, since, from, to, partial, decode-as, limit, group, resume", searchMessages},
		{get, "/api/timeline", management, gathered(mergeTimelines), "Show what happened to the messages that have one id, oldest first: correlation_id or trace_id; since, from, to", showTimeline},
		{get, "/api/audit", management, ofLog, "List the newest 100 changes of the audit trail; only the user's own, except for an administrator: by, vhost, name, since, before, group", showAudit},
		{get, "/api/log/{command}", administrator, ofLog, "Run 'millrace log' with --json: cat, tail, stat, outcomes, explain, queue or ls; its flags and group are the parameters", readLog},
		{get, "/api/log-commands", management, ofAny, "List the raft groups whose logs the user can read", showLogGroups},
		{get, "/api/log-commands/{command}", management, ofLog, "Run a command for 'millrace log --url', on the queues that the user may read: search, explain, cat, tail, stat, outcomes or export; for administrators also audit, ls, queue or bindings", callLogCommand},
		{get, "/api/amqp", management, ofNode, "List the node's AMQP ports; as a WebSocket, carry AMQP for 'millrace replay --url'", showAMQPPorts},
		{get, "/api/disk", administrator, ofLog, "Show what takes the log's disk space, and why each file stays: group", showDisk},
		{get, "/api/digest", administrator, ofLog, "Show a digest of the durable state and its record number: group; 503 while the log keeps growing", digest},
		{post, backupstream.Path, administrator, ofNode, "Stream a backup of all groups to 'millrace backup'", sendBackup},
		{post, "/api/replay/{vhost}", administrator, ofHost, "Replay messages from the log: queue and at, or select; to_queue, or to_exchange and routing_key, or to_origin; missing, rate, after, resumes, dry_run", replayMessages},
		{post, "/api/undo/{vhost}", inside, ofHost, "Undo a purge, a deletion, the change of a policy or another loss: record, exchange, policy with operator and time, or queue and kind; up_to, include_finished, force, dry_run", serveUndo},
		{post, api.ErasePath, administrator, scope{atLog, mergeErase}, "Erase messages and their copies from all nodes, for good: text, select, count, include_guesses; dry_run, which is the default; group", erase},
		{get, api.ErasuresPath, administrator, scope{atLog, mergeErasures}, "List the unfinished erasures, with what still has their bytes: group", listErasures},
		{post, "/api/rescue/{vhost}", administrator, ofHost, "Route unroutable messages again with the current bindings: exchange, routing_key, from, select, force, dry_run", serveRestore(rescue)},
		{get, "/api/extensions", management, ofAny, "List the scripts by which tools recognize the shovel and federation plugins", extensions},
		{get, "/api/auth", public, ofAny, "Show the login method", authentication},
		{post, loginPath, management, ofAny, "Log in with a form: username, password", loggedIn},
		{get, "/api/auth/attempts/{node}", monitoring, gathered(mergeLogins), "Count login attempts by protocol", listLogins},
		{remove, "/api/auth/attempts/{node}", monitoring, everywhere, "Reset the login counts", resetLogins},
		{get, "/api/auth/attempts/{node}/source", monitoring, gathered(mergeLogins), "Count login attempts by address and user, for the latest 1,000 sources", listLoginSources},
		{remove, "/api/auth/attempts/{node}/source", monitoring, everywhere, "Reset the login counts", resetLogins},
		{get, "/api/feature-flags", management, ofAny, "List RabbitMQ's feature flags; all are enabled", featureFlags},
		{put, "/api/feature-flags/{name}/enable", administrator, ofAny, "Enable a feature flag; has no effect", enableFeatureFlag},
		{get, "/api/deprecated-features", management, ofAny, "List deprecated features; always empty", emptyList},
		{get, "/api/deprecated-features/used", management, ofAny, "List deprecated features in use; always empty", emptyList},
		{get, "/api/cluster-name", management, ofAny, "Show the cluster name", showClusterName},
		{put, "/api/cluster-name", administrator, ofDirectory, "Set the cluster name: name", withBody(putClusterName)},
		{get, "/api/nodes", monitoring, gathered(mergeNodes), "List nodes, the leader first", nodes},
		{get, nodePath, monitoring, gathered(mergeNodes), "Show a node; memory=true adds its memory breakdown", node},
		{get, memoryPath, monitoring, merged(findNodeMemory), "Show the memory breakdown of a node", nodeMemory},
		{get, "/api/cluster", monitoring, ofNode, "Show this node's view of the cluster: members, roles, lag and redundancy", showCluster},
		{post, "/api/cluster/transfer", administrator, ofGroup, "Transfer leadership: node, by default the best voter; group, by default 0", withBody(transferLeadership)},
		{remove, memberPath, administrator, ofDirectory, "Remove a node from the cluster", removeMember},

		{get, "/metrics", management, ofNode, "Get Prometheus metrics; without the monitoring tag, only for the user's virtual hosts", metrics},
		{get, "/metrics/per-object", management, ofNode, "Get Prometheus metrics for each queue, exchange, channel and connection", metrics},
		{get, "/metrics/detailed", management, ofNode, "Get selected Prometheus metrics: family, vhost, queue", metrics},

		{get, "/api/definitions", administrator, merged(mergeExport), "Export all definitions", exportAll},
		{post, "/api/definitions", administrator, ofDirectory, "Import definitions", importAll},
		{get, "/api/all-configuration", administrator, merged(mergeExport), "Same as /api/definitions", exportAll},
		{post, "/api/all-configuration", administrator, ofDirectory, "Same as /api/definitions", importAll},
		{get, "/api/definitions/{vhost}", administrator, ofShards(mergeHostExport), "Export the definitions of a virtual host", exportHost},
		{post, "/api/definitions/{vhost}", administrator, ofDirectory, "Import definitions into a virtual host", importHost},

		{get, "/api/connections", management, listed, "List connections", listConnections},
		{get, "/api/vhosts/{vhost}/connections", inside, listedInHost, "List the connections to a virtual host", listConnections},
		{get, "/api/connections/username/{user}", management, listed, "List a user's connections", listConnections},
		{remove, "/api/connections/username/{user}", administrator, everywhere, "Close a user's connections", closeConnections},
		{get, "/api/connections/{connection}", management, located, "Show a connection", showConnection},
		{remove, "/api/connections/{connection}", management, located, "Close a connection, as its user or an administrator; the client receives the X-Reason header", closeConnection},
		{get, "/api/connections/{connection}/channels", management, located, "List the channels of a connection", listChannels},
		{get, "/api/connections/{connection}/sessions", management, located, "List the sessions of an AMQP 1.0 connection, with their links", listSessions},
		{get, "/api/channels", management, listed, "List channels", listChannels},
		{get, "/api/vhosts/{vhost}/channels", inside, listedInHost, "List the channels in a virtual host", listChannels},
		{get, "/api/channels/{channel}", management, located, "Show a channel", showChannel},
		{get, "/api/consumers", management, listed, "List consumers", listConsumers},
		{get, "/api/consumers/{vhost}", inside, listedInHost, "List the consumers in a virtual host", listConsumers},

		{get, "/api/stream/connections", management, listed, "List the connections of the stream protocol", listStreamConnections},
		{get, "/api/stream/connections/{vhost}", inside, listedInHost, "List the stream connections to a virtual host", listStreamConnections},
		{get, "/api/stream/connections/{vhost}/{connection}", inside, ofShards(findInGroups), "Show a stream connection", showConnection},
		{remove, "/api/stream/connections/{vhost}/{connection}", inside, ofShards(findInGroups), "Close a stream connection, as its user or an administrator", closeConnection},
		{get, "/api/stream/connections/{vhost}/{connection}/publishers", inside, listedInHost, "List the publishers of a stream connection", listStreamPublishers},
		{get, "/api/stream/connections/{vhost}/{connection}/consumers", inside, listedInHost, "List the consumers of a stream connection", listStreamConsumers},
		{get, "/api/stream/publishers", management, listed, "List stream publishers", listStreamPublishers},
		{get, "/api/stream/publishers/{vhost}", inside, listedInHost, "List the stream publishers in a virtual host", listStreamPublishers},
		{get, "/api/stream/publishers/{vhost}/{queue}", inside, ofHost, "List the publishers of a stream", listStreamPublishers},
		{get, "/api/stream/consumers", management, listed, "List stream consumers, with their lag", listStreamConsumers},
		{get, "/api/stream/consumers/{vhost}", inside, listedInHost, "List the stream consumers in a virtual host", listStreamConsumers},
		{put, "/api/stream/super-streams/{vhost}/{exchange}", inside, ofHost, "Create a super stream: partitions or binding-keys, arguments", createSuperStream},
		{remove, "/api/stream/super-streams/{vhost}/{exchange}", inside, ofHost, "Delete a super stream with its partitions", deleteSuperStream},
		{get, "/api/stream/{vhost}/{queue}/tracking", inside, ofHost, "Show a stream's stored offsets and publisher sequences", showTracking},
		{get, "/api/stream-offsets/{vhost}/{queue}", inside, ofHost, "List a stream's stored offsets, with their lag", listOffsets},
		{put, "/api/stream-offsets/{vhost}/{queue}", inside, ofHost, "Set a stored offset: name, offset, protocol", setOffset},
		{remove, "/api/stream-offsets/{vhost}/{queue}", inside, ofHost, "Delete stored offsets: name or prefix, expired, protocol, dry_run", answerOfAction(removeOffsets)},
		{remove, "/api/stream-sequences/{vhost}/{queue}", inside, ofHost, "Forget the named publishers that were silent for longest: keep, dry_run", answerOfAction(removePublishers)},
		{get, "/api/mqtt-sessions", management, listed, "List MQTT sessions, connected or offline", listMQTTSessions},
		{get, "/api/mqtt-sessions/{vhost}", inside, ofHost, "List the MQTT sessions of a virtual host", listMQTTSessions},
		{remove, "/api/mqtt-sessions/{vhost}", inside, ofHost, "Delete MQTT sessions: client_id or prefix; dry_run=true only counts them", answerOfAction(deleteMQTTSessions)},
		{get, "/api/mqtt-subscriptions", management, listed, "List MQTT subscriptions", listMQTTSubscriptions},
		{get, "/api/mqtt-subscriptions/{vhost}", inside, ofHost, "List the MQTT subscriptions of a virtual host", listMQTTSubscriptions},
		{get, "/api/mqtt-retained", management, listed, "List retained messages: topic, decode_as, truncate (payload bytes, default 1024)", listMQTTRetained},
		{get, "/api/mqtt-retained/{vhost}", inside, ofHost, "List the retained messages of a virtual host: topic, decode_as, truncate (payload bytes, default 1024)", listMQTTRetained},
		{remove, "/api/mqtt-retained/{vhost}", inside, ofHost, "Delete retained messages: filter (a topic or a topic filter) or prefix; dry_run=true only counts them", answerOfAction(deleteMQTTRetained)},

		{get, "/api/transactions", management, merged(mergeTransactions), "List prepared transactions, oldest first: id, prefix, user, kind, state, after, count", listTransactions},
		{get, "/api/transactions/{vhost}", inside, ofHost, "List the prepared transactions of a virtual host: id, prefix, user, kind, state, after, count", listTransactions},
		{get, "/api/transactions/{vhost}/{record}", inside, ofHost, "Show a prepared transaction, with its queues", showTransaction},
		{post, "/api/transactions/{vhost}/unchecked/release", administrator, ofHost, "Commit all transactional messages that have no check queue", answerOfAction(releaseUnchecked)},
		{post, "/api/transactions/{vhost}/{record}/commit", administrator, ofHost, "Commit a prepared transaction; 409 if it has been rolled back", answerOfAction(commitTransaction)},
		{post, "/api/transactions/{vhost}/{record}/rollback", administrator, ofHost, "Roll back a prepared transaction; 409 if it has been committed", answerOfAction(rollBackTransaction)},

		{get, "/api/exchanges", management, listed, "List exchanges", listExchanges},
		{get, "/api/exchanges/{vhost}", inside, ofHost, "List the exchanges in a virtual host", listExchanges},
		{get, "/api/exchanges/{vhost}/{exchange}", inside, ofHost, "Show an exchange", showExchange},
		{put, "/api/exchanges/{vhost}/{exchange}", inside, ofHost, "Declare an exchange: type, durable, auto_delete, internal, arguments", declareExchange},
		{remove, "/api/exchanges/{vhost}/{exchange}", inside, ofHost, "Delete an exchange; if-unused=true fails if it has bindings", deleteExchange},
		{get, "/api/exchanges/{vhost}/{exchange}/bindings/source", inside, listedInHost, "List the bindings from an exchange", bindingsFrom},
		{get, "/api/exchanges/{vhost}/{exchange}/bindings/destination", inside, ofHost, "List the bindings to an exchange", bindingsToExchange},
		{get, "/api/exchanges/{vhost}/{exchange}/route", inside, ofHost, "Explain how a message would be routed: routing_key, payload, and headers and properties as JSON", explainRoute},
		{get, "/api/exchanges/{vhost}/{exchange}/destinations", inside, ofHost, "Show the message rate from an exchange to each queue; measured only while it is polled", showDestinations},
		{post, "/api/exchanges/{vhost}/{exchange}/publish", inside, ofHost, "Publish a message: properties, routing_key, payload, payload_encoding", publish},
		{post, "/api/exchanges/{vhost}/{exchange}/republish", administrator, ofHost, "Publish a message of the log again: record; to edit it, routing_key, properties, remove_properties, remove_headers, payload, payload_encoding", answerOfAction(republishMessage)},

		{get, "/api/queues", management, listed, "List queues", listQueues},
		{get, "/api/queues/detailed", management, listed, "Same as /api/queues", listQueues},
		{get, "/api/queues/{vhost}", inside, listedInHost, "List the queues in a virtual host", listQueues},
		{get, "/api/queues/{vhost}/{queue}", inside, ofHost, "Show a queue, with its consumers and the age of its oldest message", showQueue},
		{put, "/api/queues/{vhost}/{queue}", inside, ofHost, "Declare a queue: durable, auto_delete, arguments", declareQueue},
		{remove, "/api/queues/{vhost}/{queue}", inside, ofHost, "Delete a queue; if-empty=true fails if it has messages, if-unused=true if it has consumers", deleteQueue},
		{get, "/api/queues/{vhost}/{queue}/bindings", inside, ofHost, "List the bindings to a queue", bindingsToQueue},
		{remove, "/api/queues/{vhost}", inside, ofHost, "Delete the queues whose names match a regular expression: match, if-empty, if-unused", atOnce(deleteMatches)},
		{remove, "/api/queues/{vhost}/{queue}/contents", inside, ofHost, "Purge a queue; with the parameter count=true, answer with the number of messages", purgeQueue},
		{post, "/api/queues/{vhost}/{queue}/get", inside, ofHost, "Get or browse messages: count, ackmode, encoding, truncate, decode_as, with_records", getMessages},
		{post, "/api/queues/{vhost}/{queue}/get/ack", inside, ofHost, "Consume ready messages that a get has requeued: records", ackMessages},
		{post, "/api/queues/{vhost}/{queue}/seek", administrator, ofHost, "Move a queue backwards or forwards to a time: to, to_text, dry_run", serveRestore(seekQueue)},
		{get, "/api/queues/{vhost}/{queue}/waiting", inside, ofHost, "List scheduled, retrying and parked messages: state, message_id or record, after, count, truncate, decode_as", listWaiting},
		{post, "/api/queues/{vhost}/{queue}/waiting/release", inside, ofHost, "Make waiting messages ready now: message_ids, records or all; state, up_to", answerOfAction(releaseWaiting)},
		{post, "/api/queues/{vhost}/{queue}/waiting/release/dry-run", inside, ofHost, "Predict a release with the same fields, and change nothing", answerOfAction(releaseWaiting)},
		{post, "/api/queues/{vhost}/{queue}/waiting/cancel", inside, ofHost, "Delete waiting messages: message_ids, records or all; state, up_to", answerOfAction(cancelWaiting)},
		{post, "/api/queues/{vhost}/{queue}/waiting/cancel/dry-run", inside, ofHost, "Predict a cancel with the same fields, and change nothing", answerOfAction(cancelWaiting)},
		{post, "/api/queues/{vhost}/{queue}/pause", inside, ofHost, "Pause deliveries until the queue is resumed", pauseQueue},
		{post, "/api/queues/{vhost}/{queue}/resume", inside, ofHost, "Resume deliveries", resumeQueue},
		{post, "/api/queues/{vhost}/{queue}/move", inside, ofHost, "Move messages: to_queue, or to_exchange and routing_key, or to_origin; count, up_to", answerOfAction(moveMessages)},
		{post, "/api/queues/{vhost}/{queue}/move/dry-run", inside, ofHost, "Predict a move with the same fields, and change nothing", answerOfAction(moveMessages)},
		{post, "/api/queues/{vhost}/{queue}/messages/list", inside, ofHost, "Page through messages in log order: a filter, from, count, truncate, decode_as", listMessages},
		{post, "/api/queues/{vhost}/{queue}/messages/groups", inside, ofHost, "Count messages by cause of death, source queue and a header: a filter", groupMessages},
		{post, "/api/queues/{vhost}/{queue}/messages/download", inside, ofHost, "Send whole messages, and note that in the audit trail: a filter", downloadMessages},
		{post, "/api/queues/{vhost}/{queue}/messages/retry", inside, ofHost, "Return dead letters to their source queues: a filter, to_queue, edit, limit, rate, dry_run", scanHandler(newRetry)},
		{post, "/api/queues/{vhost}/{queue}/messages/discard", inside, ofHost, "Delete messages: a filter, dry_run", scanHandler(newDiscard)},
		{post, "/api/queues/{vhost}/{queue}/messages/undo", inside, ofHost, "Undo a loss of a queue: record, kind, up_to, include_finished, dry_run", serveRestore(undoInQueue)},
		{post, "/api/queues/{vhost}/{queue}/actions", inside, ofHost, "Sync a queue; has no effect", queueAction},
		{get, "/api/queues/quorum/{vhost}/{queue}/status", inside, ofHost, "List the replicas of a quorum queue, which are the nodes of the cluster or of its group", quorumStatus},

		{get, "/api/bindings", management, listed, "List bindings", listBindings},
		{get, "/api/bindings/{vhost}", inside, listedInHost, "List the bindings in a virtual host", listBindings},
		{get, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}", inside, ofHost, "List the bindings from an exchange to a queue (kind q) or an exchange (kind e)", bindingsBetween},
		{post, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}", inside, ofHost, "Create a binding: routing_key, arguments", bind},
		{get, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", inside, ofHost, "Show a binding by its properties_key", showBinding},
		{remove, "/api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}", inside, ofHost, "Delete a binding by its properties_key", unbind},

		{get, hostsPath, management, listed, "List virtual hosts", listHosts},
		{get, hostPath, inside, ofHost, "Show a virtual host", showHost},
		{put, "/api/vhosts/{name}", administrator, ofDirectory, "Create or update a virtual host: description, tags, default_queue_type, tracing, ignore_transaction_id, ignore_sequence, group or shards", withBody(putHost)},
		{remove, "/api/vhosts/{name}", administrator, ofDirectory, "Delete a virtual host and everything in it", deleteHost},
		{post, "/api/vhosts/{name}/undo", administrator, ofLog, "Bring back a deleted virtual host with its definitions and messages: record, dry_run", serveHostUndo},
		{post, "/api/vhosts/{name}/deletion/protection", administrator, ofDirectory, "Protect a virtual host from deletion", protectHost},
		{remove, "/api/vhosts/{name}/deletion/protection", administrator, ofDirectory, "Remove the deletion protection of a virtual host", unprotectHost},
		{post, "/api/vhosts/{name}/start/{node}", administrator, ofAny, "Start a virtual host; has no effect, because it always runs", startHost},
		{get, "/api/vhosts/{name}/permissions", administrator, ofAny, "List the permissions in a virtual host", listPermissions},
		{get, "/api/vhosts/{name}/topic-permissions", administrator, ofAny, "List the topic permissions in a virtual host", listTopicPermissions},
		{get, "/api/vhost-limits", management, ofAny, "List virtual host limits", listHostLimits},
		{get, "/api/vhost-limits/{vhost}", inside, ofAny, "List the limits of a virtual host", listHostLimits},
		{put, "/api/vhost-limits/{name}/{limit}", administrator, ofDirectory, "Set a virtual host limit, such as max-queues: value", setHostLimit},
		{remove, "/api/vhost-limits/{name}/{limit}", administrator, ofDirectory, "Clear a virtual host limit", clearHostLimit},

		{get, "/api/users", administrator, ofAny, "List users", listUsers},
		{get, "/api/users/without-permissions", administrator, ofAny, "List users without access to any virtual host", listUsers},
		{post, "/api/users/bulk-delete", administrator, ofDirectory, "Delete several users: users", deleteUsers},
		{get, "/api/users/{user}", administrator, ofAny, "Show a user", showUser},
		{put, "/api/users/{user}", administrator, ofDirectory, "Create or update a user: password or password_hash, tags, permissions, limits", withBody(putUser)},
		{remove, "/api/users/{user}", administrator, ofDirectory, "Delete a user", deleteUser},
		{get, "/api/users/{user}/permissions", administrator, ofAny, "List a user's permissions", listPermissions},
		{get, "/api/users/{user}/topic-permissions", administrator, ofAny, "List a user's topic permissions", listTopicPermissions},
		{get, "/api/users/{user}/queues", management, listed, "List the queues that a user has declared", listQueues},
		{get, "/api/user-limits", management, ofAny, "List user limits; only administrators see those of other users", listUserLimits},
		{get, "/api/user-limits/{user}", management, ofAny, "List a user's limits; only administrators see those of other users", listUserLimits},
		{put, "/api/user-limits/{user}/{limit}", administrator, ofDirectory, "Set a user limit, such as max-connections: value", setUserLimit},
		{remove, "/api/user-limits/{user}/{limit}", administrator, ofDirectory, "Clear a user limit", clearUserLimit},
		{post, "/api/auth/check", administrator, ofAny, "Check a user's password: name, password", withBody(checkPassword)},
		{get, "/api/auth/hash_password/{password}", administrator, ofAny, "Hash a password for a definitions file", hashPassword},

		{get, "/api/permissions", administrator, ofAny, "List permissions", listPermissions},
		{get, "/api/permissions/{name}/{user}", administrator, ofAny, "Show a user's permissions in a virtual host", showPermission},
		{put, "/api/permissions/{name}/{user}", administrator, ofDirectory, "Set permissions: configure, write and read, as regular expressions", withBody(putPermission)},
		{remove, "/api/permissions/{name}/{user}", administrator, ofDirectory, "Revoke a user's access to a virtual host", clearPermission},
		{get, "/api/topic-permissions", administrator, ofAny, "List topic permissions", listTopicPermissions},
		{get, "/api/topic-permissions/{name}/{user}", administrator, ofAny, "List a user's topic permissions in a virtual host", listTopicPermissions},
		{get, "/api/topic-permissions/{name}/{user}/{exchange}", administrator, ofAny, "List a user's topic permissions in a virtual host; as in RabbitMQ, for all exchanges", listTopicPermissions},
		{put, "/api/topic-permissions/{name}/{user}", administrator, ofDirectory, "Set topic permissions: exchange, write, read", withBody(putTopicPermission)},
		{remove, "/api/topic-permissions/{name}/{user}", administrator, ofDirectory, "Clear a user's topic permissions in a virtual host", clearTopicPermissions},
		{remove, "/api/topic-permissions/{name}/{user}/{exchange}", administrator, ofDirectory, "Clear a user's topic permissions for one exchange", clearTopicPermissions},

		{get, "/api/policies", management, listed, "List policies", listPolicies},
		{get, "/api/policies/{vhost}", inside, ofHost, "List the policies in a virtual host", listPolicies},
		{get, "/api/policies/{vhost}/{policy}", policymaker, ofHost, "Show a policy", showPolicy},
		{put, "/api/policies/{vhost}/{policy}", policymaker, ofHost, "Set a policy: pattern, definition, priority, apply-to", putPolicy},
		{remove, "/api/policies/{vhost}/{policy}", policymaker, ofHost, "Delete a policy", deletePolicy},
		{post, "/api/policies/{vhost}/{policy}/dry-run", policymaker, ofShards(mergePolicyLosses), "List the queues that would lose messages: the fields of a PUT, or delete; with lists further policies, each with name and operator", predictPolicy},
		{get, "/api/operator-policies", management, listed, "List operator policies", listOperatorPolicies},
		{get, "/api/operator-policies/{vhost}", inside, ofHost, "List the operator policies in a virtual host", listOperatorPolicies},
		{get, "/api/operator-policies/{vhost}/{policy}", policymaker, ofHost, "Show an operator policy", showOperatorPolicy},
		{put, "/api/operator-policies/{vhost}/{policy}", administrator, ofHost, "Set an operator policy", putOperatorPolicy},
		{remove, "/api/operator-policies/{vhost}/{policy}", administrator, ofHost, "Delete an operator policy", deleteOperatorPolicy},
		{post, "/api/operator-policies/{vhost}/{policy}/dry-run", administrator, ofShards(mergePolicyLosses), "List the queues that would lose messages: the fields of a PUT, or delete; with lists further policies, each with name and operator", predictOperatorPolicy},

		{get, "/api/parameters", policymaker, listed, "List runtime parameters; the components are shovel, federation-upstream, federation-upstream-set, vhost-limits and operator_policy", listParameters},
		{get, "/api/parameters/{component}", policymaker, listed, "List the parameters of a component", listParameters},
		{get, "/api/parameters/{component}/{vhost}", policymaker, ofHost, "List the parameters of a component in a virtual host", listParameters},
		{get, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, ofHost, "Show a parameter", showParameter},
		{put, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, ofHost, "Set a parameter: value", putParameter},
		{remove, "/api/parameters/{component}/{vhost}/{parameter}", policymaker, ofHost, "Delete a parameter; for an upstream, ?policies=true includes the policies that were created with it", clearParameter},
		{get, "/api/global-parameters", policymaker, ofAny, "List global parameters", listGlobalParameters},
		{get, "/api/global-parameters/{parameter}", policymaker, ofAny, "Show a global parameter", showGlobalParameter},
		{put, "/api/global-parameters/{parameter}", policymaker, ofDirectory, "Set a global parameter: value, any JSON", putGlobalParameter},
		{remove, "/api/global-parameters/{parameter}", policymaker, ofDirectory, "Delete a global parameter", clearGlobalParameter},

		{get, "/api/bridges", bridging, listed, "List shovels, federation links and unused upstreams, with state, cause, rate and backlog", listBridges},
		{get, "/api/bridges/{vhost}", bridging, ofHost, "List the bridges of a virtual host", listBridges},
		{post, "/api/bridges/{vhost}/{kind}/{bridge}/restart", bridging, ofHost, "Restart a shovel (kind shovel) or all links of an upstream (kind upstream)", restartBridge},
		{post, "/api/bridges/resume", administrator, merged(resumeInGroups), "Start the bridges that a restore has paused", resumeBridges},
		{get, "/api/shovels", monitoring, listed, "List shovels and their states", listShovels},
		{get, "/api/shovels/{vhost}", monitoring, ofHost, "List the shovels of a virtual host", listShovels},
		{get, "/api/shovels/vhost/{vhost}/{parameter}", monitoring, ofHost, "Show a shovel's state and its definition, without passwords", showShovel},
		{remove, "/api/shovels/vhost/{vhost}/{parameter}", policymaker, ofHost, "Delete a shovel", deleteShovel},
		{remove, "/api/shovels/vhost/{vhost}/{parameter}/restart", bridging, ofHost, "Restart a shovel", restartShovel},
		{get, "/api/federation-links", monitoring, listed, "List federation links and their states", listFederationLinks},
		{get, "/api/federation-links/{vhost}", monitoring, ofHost, "List the federation links of a virtual host", listFederationLinks},
		{get, "/api/federation-links/state/down", monitoring, listed, "List the federation links that are down", listFederationLinks},
		{get, "/api/federation-links/{vhost}/state/down", monitoring, ofHost, "List the federation links of a virtual host that are down", listFederationLinks},
		{remove, "/api/federation-links/vhost/{vhost}/{link}/{node}/restart", bridging, ofHost, "Restart a federation link by its id", restartFederationLink},

		{post, "/api/rebalance/queues", administrator, ofAny, "Rebalance queue leaders; has no effect, because one node leads all queues", nothing},
		{remove, "/api/reset", administrator, ofAny, "Reset the statistics database; has no effect", nothing},
		{remove, "/api/reset/{node}", administrator, ofAny, "Reset the statistics database; has no effect", nothing},

		{get, "/api/aliveness-test/{vhost}", inside, ofHost, "Publish a message to the queue aliveness-test and consume it", aliveness},
		{get, "/api/healthchecks/node", management, ofNode, "Same as /api/health/checks/local-alarms", checkLocalAlarms},
		{get, "/api/healthchecks/node/{node}", management, ofNode, "Same as /api/health/checks/local-alarms", checkLocalAlarms},
		{get, "/api/health/checks/alarms", management, gathered(mergeAlarms), "503 while an alarm is active on any node", checkAlarms},
		{get, "/api/health/checks/local-alarms", management, ofNode, "503 while an alarm is active on this node", checkLocalAlarms},
		{get, "/api/health/checks/virtual-hosts", management, ofNode, "503 unless this node is ready, and all groups have a leader", checkHosts},
		{get, "/api/health/checks/port-listener/{port}", management, ofNode, "503 unless the node listens on this port", checkPort},
		{get, "/api/health/checks/protocol-listener/{protocol}", management, ofNode, "503 unless the node has a listener for each of these comma-separated protocols", checkProtocol},
		{get, "/api/health/checks/certificate-expiration/{within}/{unit}", management, ofNode, "503 if a certificate expires within this many days, weeks, months or years", checkCertificates},
		{get, "/api/health/checks/node-is-quorum-critical", management, ofNode, "503 if the cluster would lose its majority without this node; 200 on a single node", checkQuorumCritical},
		{get, "/api/health/checks/is-in-service", public, ofNode, "503 unless this node is ready to serve clients", checkReady},
		{get, "/api/health/checks/ready-to-serve-clients", public, ofNode, "Same as /api/health/checks/is-in-service", checkReady},
		{get, "/api/health/checks/below-node-connection-limit", public, gathered(mergeChecks), "503 if the connection limit is reached", checkConnectionLimit},
		{get, "/api/health/checks/reached-target-cluster-size", public, ofNode, "503 until all nodes have joined the cluster", checkClusterSize},
		{get, "/api/health/checks/metadata-store/initialized", management, ofNode, "Same as /api/health/checks/is-in-service", checkReady},
		{get, "/api/health/checks/metadata-store/initialized/with-data", management, ofNode, "Same as /api/health/checks/is-in-service", checkReady},
		{get, leadersCheck + "/all-vhosts", management, ofNode, "503 while the cluster, or one of its groups, has no leader", checkLeaders},
		{get, leadersCheck + "/all-vhosts/pattern/{pattern}", management, ofNode, "503 while the cluster has no leader", checkLeaders},
		{get, leadersCheck + "/vhost/{vhost}", inside, ofHost, "503 while the cluster has no leader", checkLeaders},
		{get, leadersCheck + "/vhost/{vhost}/pattern/{pattern}", inside, ofHost, "503 while the cluster has no leader", checkLeaders},
	}
}

// match reports whether a path is the endpoint's, and returns the names in it.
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
