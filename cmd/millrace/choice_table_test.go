package main_test

// A use is how a command uses its broker.
type use int

const (
	changes       use = iota // changes a running broker
	previews                 // would change a running broker, but not with these arguments
	queries                  // only reads from a running broker
	sendsNothing             // chooses a broker like queries, but ends before its first request
	sends                    // publishes messages from elsewhere
	readsLog                 // reads a log, in a folder or at a URL
	replays                  // reads a log, and publishes to the same broker
	backsUp                  // copies a broker's files
	readsFolder              // reads a data folder, and cannot use a URL
	changesFolder            // changes a data folder, and cannot use a URL
	noBroker                 // uses none
	ownBroker                // starts its own; it is not run
)

// commandUses has a line for every command, with the arguments for TestEveryCommandUsesTheChosenBroker after a colon.
var commandUses = map[use][]string{
	changes: {
		"binding add: amq.direct q", "binding delete: amq.direct q",
		"bridge add shovel: new --from-queue q --to-queue sink", "bridge add upstream: new amqp://upstream.invalid",
		"bridge add mqtt: new mqtt://far.invalid t", "bridge delete: b", "bridge restart: b", "bridge resume",
		"cluster remove: n", "cluster transfer", "connection close: --user guest", "definitions import: $DEFINITIONS",
		"erase: body --yes", "exchange declare: x", "exchange delete: x", "limits clear: max-queues --vhost old", "limits set: max-queues 1 --vhost old",
		"mqtt delete-retained: t", "mqtt delete-session: s", "permission clear: guest", "permission set: guest",
		"offset set: q n 0", "offset delete: q n", "offset forget-publishers: q --keep 0",
		"policy delete: p", "policy set: p ^q max-length=1",
		"queue cancel: q --all", "queue declare: q", "queue delete: q", "queue get: q", "queue move: q sink", "queue retry: q --yes --to sink", "queue discard: q --yes",
		"queue pause: q",
		"queue publish: q body", "queue purge: q", "queue release: q --all", "queue resume: q", "queue seek: q --to 1m --yes",
		"rescue: --yes", "undo: --queue q --yes", "topic-permission clear: guest", "topic-permission set: guest amq.topic a b",
		"transaction commit: --record 1", "transaction rollback: --record 1",
		"user add: ann", "user delete: guest", "user password: guest", "user tags: guest monitoring",
		"vhost add: v", "vhost delete: old", "vhost ignore-header: old x-sequence", "vhost use-header: old x-sequence",
		"vhost trace: old",

		"rabbitmqadmin declare: queue name=q", "rabbitmqadmin import: $DEFINITIONS", "rabbitmqadmin delete: queue name=q",
		"rabbitmqctl update_vhost_metadata: old", "rabbitmqctl set_permissions_globally: guest a b c",
		"rabbitmqctl enable_vhost_deletion_protection: old", "rabbitmqctl disable_vhost_deletion_protection: old",
		"rabbitmqctl add_user: ann p", "rabbitmqctl add_vhost: v", "rabbitmqctl change_password: guest p",
		"rabbitmqctl clear_global_parameter: g", "rabbitmqctl clear_operator_policy: p", "rabbitmqctl clear_parameter: shovel b",
		"rabbitmqctl clear_password: guest", "rabbitmqctl clear_permissions: guest", "rabbitmqctl clear_policy: p",
		"rabbitmqctl clear_topic_permissions: guest", "rabbitmqctl clear_user_limits: guest", "rabbitmqctl clear_vhost_limits",
		"rabbitmqctl close_all_connections", "rabbitmqctl close_all_user_connections: guest", "rabbitmqctl close_connection: c",
		"rabbitmqctl delete_queue: q", "rabbitmqctl delete_shovel: b", "rabbitmqctl delete_user: guest", "rabbitmqctl delete_vhost: old",
		"rabbitmqctl enable_feature_flag: quorum_queue", "rabbitmqctl forget_cluster_node: n", "rabbitmqctl import_definitions: $DEFINITIONS",
		"rabbitmqctl purge_queue: q", "rabbitmqctl restart_federation_link: l", "rabbitmqctl restart_shovel: b",
		"rabbitmqctl set_cluster_name: c", "rabbitmqctl set_global_parameter: g 1", "rabbitmqctl set_operator_policy: p ^q {}",
		"rabbitmqctl set_parameter: shovel b {}", "rabbitmqctl set_permissions: guest a b c", "rabbitmqctl set_policy: p ^q {}",
		"rabbitmqctl set_topic_permissions: guest amq.topic a b", `rabbitmqctl set_user_limits: guest {"max-connections":1}`,
		"rabbitmqctl set_user_tags: guest", `rabbitmqctl set_vhost_limits: {"max-queues":1}`, "rabbitmqctl set_vhost_tags: old t",
		"rabbitmqctl trace_off", "rabbitmqctl trace_on",
	},
	previews: {
		"erase: body", "mqtt delete-session: s --dry-run", "queue delete: --match q", "queue seek: q --to 1m", "rescue", "undo: --queue q",
		"rabbitmqctl restart_vhost", "rabbitmqctl shutdown", "rabbitmqctl stop", "rabbitmq-plugins enable: rabbitmq_management",
	},
	queries: {
		"attention", "binding ls", "bridge ls", "cluster status", "connection ls", "connection show: c", "consumer ls", "definitions export",
		"exchange ls", "health", "limits ls", "mqtt get-retained: t", "mqtt retained", "mqtt sessions", "mqtt subscriptions", "offset ls: q",
		"permission ls", "policy ls", "queue browse: q", "queue messages: q", "queue groups: q", "queue download: q",
		"queue ls", "queue show: q", "queue waiting: q", "status", "topic-permission ls",
		"transaction ls", "transaction show: --record 1", "user ls", "vhost ls",

		"rabbitmq-plugins disable: p", "rabbitmq-plugins list", "rabbitmqadmin list: users", "rabbitmqadmin export", "rabbitmqctl list_deprecated_features",
		"rabbitmqctl alarms", "rabbitmqctl authenticate_user: guest guest", "rabbitmqctl await_online_nodes: 1",
		"rabbitmqctl await_online_quorum_plus_one", "rabbitmqctl await_startup: --timeout 0.001", "rabbitmqctl check_alarms",
		"rabbitmqctl check_certificate_expiration", "rabbitmqctl check_if_node_is_quorum_critical", "rabbitmqctl check_local_alarms",
		"rabbitmqctl check_port_connectivity", "rabbitmqctl check_port_listener: 1", "rabbitmqctl check_protocol_listener: amqp",
		"rabbitmqctl check_running", "rabbitmqctl check_virtual_hosts", "rabbitmqctl cluster_status", "rabbitmqctl erlang_version",
		"rabbitmqctl export_definitions", "rabbitmqctl federation_status", "rabbitmqctl is_booting", "rabbitmqctl is_running",
		"rabbitmqctl list_bindings", "rabbitmqctl list_channels", "rabbitmqctl list_connections", "rabbitmqctl list_consumers",
		"rabbitmqctl list_exchanges", "rabbitmqctl list_feature_flags", "rabbitmqctl list_global_parameters",
		"rabbitmqctl list_operator_policies", "rabbitmqctl list_parameters", "rabbitmqctl list_permissions", "rabbitmqctl list_policies",
		"rabbitmqctl list_queues", "rabbitmqctl list_topic_permissions", "rabbitmqctl list_user_limits",
		"rabbitmqctl list_user_permissions: guest", "rabbitmqctl list_user_topic_permissions: guest", "rabbitmqctl list_users",
		"rabbitmqctl list_vhost_limits", "rabbitmqctl list_vhosts", "rabbitmqctl listeners", "rabbitmqctl memory_breakdown",
		"rabbitmqctl node_health_check", "rabbitmqctl ping", "rabbitmqctl quorum_status: q", "rabbitmqctl report", "rabbitmqctl rotate_logs",
		"rabbitmqctl server_version", "rabbitmqctl shovel_status", "rabbitmqctl status", "rabbitmqctl version",
		"rabbitmqctl wait: --timeout 0.001",
	},
	sendsNothing: {
		"top", "rabbitmq-plugins is_enabled: rabbitmq_management", "rabbitmqctl hash_password: p", "rabbitmqctl list_hashes",
		"rabbitmqctl list_unresponsive_queues", "rabbitmqctl log_location", "rabbitmqctl start_app", "rabbitmqctl reset",
		"rabbitmqctl force_reset",
	},
	sends: {
		"file send: files $DEFINITIONS", "file receive: files received", "file clean: kept",
		"log import: $ARCHIVE --to-queue sink", "replay: --archive $ARCHIVE --to-queue sink --flat-out --yes",
		"replay: --from-url $AMQP --from-queue q --to-queue sink", "move: sink --from-url $AMQPold --declare",
	},
	readsLog: {
		"audit", "log cat: --queue q", "log explain: --selector JMSPriority>=0", "log export: --queue q -o -", "log outcomes: --queue q", "log search: body --queue q", "log stat: --queue q", "log tail",
		"log bindings", "log ls: --quick", "log queue: q",
	},
	replays:       {"replay: --queue q --to-queue sink --flat-out"},
	backsUp:       {"backup: -"},
	readsFolder:   {"log verify"},
	changesFolder: {"cluster recover", "log compact", "log rebuild-index", "log verify: --repair", "restore: -"},
	noBroker: {
		"bench list", "bench merge: x", "cluster secret", "completion: bash", "context add: x nonsense", "context delete: x", "context ls", "context use: x",
		"definitions mosquitto", "man", "target init", "target take-over", "version",
		"rabbitmqctl add_member", "rabbitmqctl delete_member", "rabbitmqctl drain", "rabbitmqctl eval", "rabbitmqctl force_boot",
		"rabbitmqctl grow", "rabbitmqctl join_cluster", "rabbitmqctl peek", "rabbitmqctl post_upgrade", "rabbitmqctl rebalance",
		"rabbitmqctl revive", "rabbitmqctl set_log_level", "rabbitmqctl shrink",
		"rabbitmqctl reconcile_vhosts", "rabbitmqctl remove_classic_queue_mirroring_from_policies",
		"rabbitmqctl set_disk_free_limit: 1", "rabbitmqctl set_vm_memory_high_watermark: 1", "rabbitmqctl stop_app",
	},
	ownBroker: {"bench", "bench limit", "bench run", "serve"},
}
