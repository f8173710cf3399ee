package metrics

import (
	"runtime"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// protocols are RabbitMQ's values for the label protocol.
var protocols = [queue.Protocols]string{
	queue.AMQP091: "amqp091", queue.MQTT310: "mqtt310", queue.MQTT311: "mqtt311", queue.MQTT50: "mqtt50",
	queue.AMQP10: "amqp10", queue.AMQP010: "amqp010", queue.StreamProtocol: "stream", queue.STOMP: "stomp",
}

func truth(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// byProtocol is a metric with a series for each protocol.
func byProtocol(read func(*scrape, queue.Protocol) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for p := range queue.Protocols {
			all = append(all, series(read(s, p), "protocol", protocols[p]))
		}
		return all
	}
}

// published is a counter of publishes, by protocol.
func published(read func(*broker.Published) uint64) func(*scrape) []*dto.Metric {
	return byProtocol(func(s *scrape, p queue.Protocol) float64 { return float64(read(&s.counts.ByProtocol[p])) })
}

func messageSizes(s *scrape) (all []*dto.Metric) {
	for p := range queue.Protocols {
		sizes := &s.counts.ByProtocol[p].Sizes
		limit := func(i int) float64 { return float64(broker.SizeLimits[i]) }
		all = append(all, buckets(sizes.Counts[:], limit, float64(sizes.Bytes), "protocol", protocols[p]))
	}
	return all
}

// logins is a counter of logins, by protocol. AMQP has a series before its first login.
func logins(read func(broker.LoginCount) uint64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		amqp := protocols[queue.AMQP091]
		if !slices.ContainsFunc(s.logins, func(c broker.LoginCount) bool { return c.Protocol == amqp }) {
			all = append(all, series(0, "protocol", amqp))
		}
		for _, c := range s.logins {
			all = append(all, series(float64(read(c)), "protocol", c.Protocol))
		}
		return all
	}
}

// delivered is a counter of deliveries or acks, by protocol and queue type.
func delivered(read func(*queue.Counts) uint64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for p := range queue.Protocols {
			add := func(t *queue.Totals, name string) {
				all = append(all, series(float64(read(&t.ByProtocol[p])), "protocol", protocols[p], "queue_type", queueType(name)))
			}
			if p != queue.StreamProtocol {
				add(&s.counts.Queues.Classic, "classic")
				add(&s.counts.Queues.Quorum, "quorum")
			}
			if p.IsAMQP() || p == queue.StreamProtocol || p == queue.STOMP {
				add(&s.counts.Queues.Stream, "stream")
			}
		}
		return all
	}
}

// queueType returns RabbitMQ's value for the label queue_type.
func queueType(name string) string { return "rabbit_" + name + "_queue" }

// deadLettered is a counter of the messages that queues have dropped or dead-lettered for one cause.
func deadLettered(cause queue.Cause) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		add := func(t *queue.Totals, name string) {
			for fate, strategy := range []string{queue.Dropped: "disabled", queue.SentOnce: "at_most_once", queue.SentSurely: "at_least_once"} {
				all = append(all, series(float64(t.Died[cause][fate]), "queue_type", queueType(name), "dead_letter_strategy", strategy))
			}
		}
		add(&s.counts.Queues.Classic, "classic")
		add(&s.counts.Queues.Quorum, "quorum")
		return all
	}
}

// removed counts the messages that have left queues of any type, by cause.
func removed(s *scrape) (all []*dto.Metric) {
	of := &s.counts.Queues
	sum := of.Classic.Removed
	sum.Add(&of.Quorum.Removed)
	sum.Add(&of.Stream.Removed)
	for cause, n := range sum.All {
		all = append(all, series(float64(n), "cause", cause))
	}
	return all
}

// deliveryCounters are counted for each queue and each channel. The name follows rabbitmq_queue_ or rabbitmq_channel_.
var deliveryCounters = []struct {
	name, help string
	read       func(*queue.Counts) uint64
}{
	{"messages_delivered_ack_total", "Messages delivered to consumers with manual acks.", func(n *queue.Counts) uint64 { return n.Delivered }},
	{"messages_delivered_total", "Messages delivered to consumers with automatic acks.", func(n *queue.Counts) uint64 { return n.DeliveredSettled }},
	{"get_ack_total", "Messages fetched by basic.get with manual acks.", func(n *queue.Counts) uint64 { return n.Got }},
	{"get_total", "Messages fetched by basic.get with automatic acks.", func(n *queue.Counts) uint64 { return n.GotSettled }},
	{"get_empty_total", "basic.get calls that found the queue empty.", func(n *queue.Counts) uint64 { return n.GotNothing }},
	{"messages_redelivered_total", "Messages redelivered.", func(n *queue.Counts) uint64 { return n.Redelivered }},
	{"messages_acked_total", "Messages acknowledged by consumers.", func(n *queue.Counts) uint64 { return n.Acked }},
}

// deliveryTotals are the deliveryCounters of the whole broker.
func deliveryTotals(prefix string) (all []metric) {
	for _, c := range deliveryCounters {
		all = append(all, metric{heading{"", prefix + c.name, c.help, counter}, number(func(s *scrape) float64 {
			t := &s.counts.Queues
			return float64(c.read(&t.Classic.Counts) + c.read(&t.Quorum.Counts) + c.read(&t.Stream.Counts))
		})})
	}
	return all
}

// brokerMetrics have RabbitMQ's names and labels, so its dashboards work unchanged.
var brokerMetrics = slices.Concat(
	identityMetrics, globalMetrics, objectTotals, deliveryTotals("rabbitmq_queue_"), deliveryTotals("rabbitmq_channel_"), nodeMetrics,
)

// identityMetrics are on every page.
var identityMetrics = []metric{
	{heading{"", "rabbitmq_identity_info", "Names of the node and its cluster.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(1, "rabbitmq_node", s.nodeName, "rabbitmq_cluster", s.cluster,
			"rabbitmq_cluster_permanent_id", s.clusterID, "rabbitmq_endpoint", s.endpoint)}
	}},
	{heading{"", "rabbitmq_build_info", "Millrace's version, and the RabbitMQ version that it is compatible with.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(1, "rabbitmq_version", monitor.RabbitMQVersion, "product_name", "Millrace", "product_version", s.version,
			"prometheus_plugin_version", s.version, "prometheus_client_version", s.version, "erlang_version", runtime.Version())}
	}},
}

// globalMetrics are by protocol or queue type.
var globalMetrics = []metric{
	{heading{"", "rabbitmq_global_publishers", "Open channels, AMQP 1.0 sessions and MQTT connections that have published.", gauge}, byProtocol(func(s *scrape, p queue.Protocol) float64 { return float64(s.clients.Publishers[p]) })},
	{heading{"", "rabbitmq_global_consumers", "Consumers.", gauge}, byProtocol(func(s *scrape, p queue.Protocol) float64 { return float64(s.clients.Consumers[p]) })},
	{heading{"", "rabbitmq_global_messages_received_total", "Messages published.", counter}, published(func(p *broker.Published) uint64 { return p.Messages })},
	{heading{"", "rabbitmq_global_messages_received_confirm_total", "Messages published with publisher confirms.", counter}, published(func(p *broker.Published) uint64 { return p.Awaited })},
	{heading{"", "rabbitmq_global_messages_routed_total", "Messages routed to queues, counted once per queue.", counter}, published(func(p *broker.Published) uint64 { return p.Routed })},
	{heading{"", "rabbitmq_global_messages_confirmed_total", "Messages confirmed to publishers.", counter}, published(func(p *broker.Published) uint64 { return p.Confirmed })},
	{heading{"", "rabbitmq_global_messages_unroutable_dropped_total", "Unroutable messages dropped.", counter}, published(func(p *broker.Published) uint64 { return p.Dropped })},
	{heading{"", "rabbitmq_global_messages_unroutable_returned_total", "Unroutable mandatory messages returned to publishers.", counter}, published(func(p *broker.Published) uint64 { return p.Returned })},
	{heading{"", "rabbitmq_message_size_bytes", "Body size of published messages.", histogram}, messageSizes},

	{heading{"", "rabbitmq_global_messages_delivered_total", "Messages delivered to consumers or fetched by basic.get.", counter}, delivered(func(n *queue.Counts) uint64 {
		return n.Delivered + n.DeliveredSettled + n.Got + n.GotSettled
	})},
	{heading{"", "rabbitmq_global_messages_delivered_consume_manual_ack_total", "Messages delivered to consumers with manual acks.", counter}, delivered(func(n *queue.Counts) uint64 { return n.Delivered })},
	{heading{"", "rabbitmq_global_messages_delivered_consume_auto_ack_total", "Messages delivered to consumers with automatic acks.", counter}, delivered(func(n *queue.Counts) uint64 { return n.DeliveredSettled })},
	{heading{"", "rabbitmq_global_messages_delivered_get_manual_ack_total", "Messages fetched by basic.get with manual acks.", counter}, delivered(func(n *queue.Counts) uint64 { return n.Got })},
	{heading{"", "rabbitmq_global_messages_delivered_get_auto_ack_total", "Messages fetched by basic.get with automatic acks.", counter}, delivered(func(n *queue.Counts) uint64 { return n.GotSettled })},
	{heading{"", "rabbitmq_global_messages_get_empty_total", "basic.get calls that found the queue empty.", counter}, delivered(func(n *queue.Counts) uint64 { return n.GotNothing })},
	{heading{"", "rabbitmq_global_messages_redelivered_total", "Messages redelivered.", counter}, delivered(func(n *queue.Counts) uint64 { return n.Redelivered })},
	{heading{"", "rabbitmq_global_messages_acknowledged_total", "Messages acknowledged by consumers.", counter}, delivered(func(n *queue.Counts) uint64 { return n.Acked })},

	{heading{"", "rabbitmq_global_messages_dead_lettered_maxlen_total", "Messages dropped or dead-lettered because of a length limit.", counter}, deadLettered(queue.CauseMaxLength)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_expired_total", "Messages dropped or dead-lettered because they expired.", counter}, deadLettered(queue.CauseExpired)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_rejected_total", "Messages dropped or dead-lettered because a consumer rejected them.", counter}, deadLettered(queue.CauseRejected)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_delivery_limit_total", "Messages dropped or dead-lettered because of a delivery limit.", counter}, deadLettered(queue.CauseDeliveryLimit)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_confirmed_total", "At-least-once dead letters that a target queue has accepted.", counter}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{
			series(float64(s.counts.Queues.Classic.Relieved), "queue_type", queueType("classic"), "dead_letter_strategy", "at_least_once"),
			series(float64(s.counts.Queues.Quorum.Relieved), "queue_type", queueType("quorum"), "dead_letter_strategy", "at_least_once"),
		}
	}},
}

// objectTotals count objects, or add up the metrics that /metrics/per-object has for each of them.
var objectTotals = []metric{
	{heading{"", "rabbitmq_connections", "Open connections.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Connections) })},
	{heading{"", "rabbitmq_channels", "Open channels.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Channels) })},
	{heading{"", "rabbitmq_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_queues", "Queues.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Queues) })},

	{heading{"", "rabbitmq_queue_messages_ready", "Ready messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Ready) })},
	{heading{"", "rabbitmq_queue_messages_unacked", "Unacked messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Unsettled) })},
	{heading{"", "rabbitmq_queue_messages", "Ready, unacked and waiting messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Messages) })},
	{heading{"", "millrace_messages_scheduled", "Messages that are not due yet.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Waiting.Scheduled) })},
	{heading{"", "millrace_messages_retrying", "Messages that are waiting for a retry.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Waiting.Retrying) })},
	{heading{"", "millrace_messages_parked", "Messages that were parked after their last retry.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Waiting.Parked) })},
	{heading{"", "millrace_blocked_groups", "Message groups that are waiting for a retry.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Waiting.BlockedGroups) })},
	{heading{"", "rabbitmq_queue_messages_bytes", "Body size of all messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Bytes) })},
	{heading{"", "rabbitmq_queue_messages_ready_bytes", "Body size of ready messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.ReadyBytes) })},
	{heading{"", "rabbitmq_queue_messages_unacked_bytes", "Body size of unacked messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Bytes - s.queues.ReadyBytes - s.queues.Waiting.Bytes) })},
	{heading{"", lagName, lagHelp, gauge}, number(func(s *scrape) float64 { return float64(s.queues.ConsumerLag) })},
	{heading{"", "rabbitmq_queue_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_queue_consumer_utilisation", "Sum of the consumer capacity of all queues.", gauge}, number(func(s *scrape) float64 { return s.queues.Capacity })},
	{heading{"", "rabbitmq_queue_process_memory_bytes", "Estimated memory of queues.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Memory) })},
	{heading{"", "rabbitmq_queue_messages_published_total", "Messages routed to queues, counted once per queue.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Routed) })},
	{heading{"", "rabbitmq_queue_exchange_messages_published_total", "Messages routed to queues, counted once per queue.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Routed) })},

	{heading{"", "rabbitmq_exchange_messages_published_total", "Messages published.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Messages) })},
	{heading{"", "rabbitmq_exchange_messages_confirmed_total", "Messages confirmed to publishers.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Confirmed) })},
	{heading{"", "rabbitmq_exchange_messages_unroutable_dropped_total", "Unroutable messages dropped.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Dropped) })},
	{heading{"", "rabbitmq_exchange_messages_unroutable_returned_total", "Unroutable mandatory messages returned to publishers.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Returned) })},

	{heading{"", "rabbitmq_connection_incoming_bytes_total", "Bytes received.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Traffic.Received) })},
	{heading{"", "rabbitmq_connection_outgoing_bytes_total", "Bytes sent.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Traffic.Sent) })},
	{heading{"", "rabbitmq_connection_incoming_packets_total", "Socket reads.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Traffic.Reads) })},
	{heading{"", "rabbitmq_connection_outgoing_packets_total", "Socket writes.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Traffic.Writes) })},
	{heading{"", "rabbitmq_connection_channels", "Open channels.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Channels) })},

	{heading{"", "rabbitmq_channel_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_channel_messages_unacked", "Unacked messages.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Unsettled) })},
	{heading{"", "rabbitmq_channel_messages_unconfirmed", "Published messages not yet confirmed.", gauge}, number(func(s *scrape) float64 { return float64(s.channels.Unconfirmed) })},
	{heading{"", "rabbitmq_channel_messages_uncommitted", "Messages published in open transactions.", gauge}, number(func(s *scrape) float64 { return float64(s.channels.Uncommitted) })},
	{heading{"", "rabbitmq_channel_acks_uncommitted", "Acks in open transactions.", gauge}, number(func(s *scrape) float64 { return float64(s.channels.UncommittedAcks) })},
	{heading{"", "rabbitmq_consumer_prefetch", "Sum of the per-consumer prefetch limits of all channels.", gauge}, number(func(s *scrape) float64 { return float64(s.channels.Prefetch) })},
	{heading{"", "rabbitmq_channel_prefetch", "Sum of the global prefetch limits of all channels.", gauge}, number(func(s *scrape) float64 { return float64(s.channels.SharedPrefetch) })},
	{heading{"", "rabbitmq_channel_messages_published_total", "Messages published.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Messages) })},
	{heading{"", "rabbitmq_channel_messages_confirmed_total", "Messages confirmed to publishers.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Confirmed) })},
	{heading{"", "rabbitmq_channel_messages_unroutable_dropped_total", "Unroutable messages dropped.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Dropped) })},
	{heading{"", "rabbitmq_channel_messages_unroutable_returned_total", "Unroutable mandatory messages returned to publishers.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Returned) })},
}

// nodeMetrics describe the process, its limits and its logins.
var nodeMetrics = []metric{
	{heading{"node_metrics", "rabbitmq_erlang_uptime_seconds", "Time since the broker started.", gauge}, number(func(s *scrape) float64 { return s.uptime.Seconds() })},

	{heading{"connection_churn_metrics", "rabbitmq_connections_opened_total", "Connections opened.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ConnectionsOpened) })},
	{heading{"connection_churn_metrics", "rabbitmq_connections_closed_total", "Connections closed.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ConnectionsClosed) })},
	{heading{"connection_churn_metrics", "rabbitmq_channels_opened_total", "Channels opened.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ChannelsOpened) })},
	{heading{"connection_churn_metrics", "rabbitmq_channels_closed_total", "Channels closed.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ChannelsClosed) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_declared_total", "Same as rabbitmq_queues_created_total.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesCreated) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_created_total", "Queues created.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesCreated) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_deleted_total", "Queues deleted.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesDeleted) })},

	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_total", "Login attempts.", counter}, logins(broker.LoginCount.Attempted)},
	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_succeeded_total", "Successful logins.", counter}, logins(func(c broker.LoginCount) uint64 { return c.Succeeded })},
	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_failed_total", "Failed logins.", counter}, logins(func(c broker.LoginCount) uint64 { return c.Failed })},

	{heading{"node_coarse_metrics", "rabbitmq_process_resident_memory_bytes", "Memory used, as counted for the memory alarm.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Memory) })},
	{heading{"node_metrics", "rabbitmq_resident_memory_limit_bytes", "Memory above which publishers are blocked.", gauge}, number(func(s *scrape) float64 { return float64(s.node.MemoryLimit) })},
	{heading{"node_coarse_metrics", "rabbitmq_disk_space_available_bytes", "Free disk space.", gauge}, number(func(s *scrape) float64 { return float64(s.node.DiskFree) })},
	{heading{"node_metrics", "rabbitmq_disk_space_available_limit_bytes", "Free disk space below which publishers are blocked.", gauge}, number(func(s *scrape) float64 { return float64(s.node.DiskFreeLimit) })},
	{heading{"node_coarse_metrics", "rabbitmq_process_open_fds", "Open file descriptors.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Files) })},
	{heading{"node_metrics", "rabbitmq_process_max_fds", "File descriptor limit.", gauge}, number(func(s *scrape) float64 { return float64(s.node.FileLimit) })},
	{heading{"", "millrace_process_mappings", "Memory mappings of the process.", gauge}, number(func(*scrape) float64 { return float64(monitor.CountMappings().Used) })},
	{heading{"", "millrace_process_max_mappings", "Memory mapping limit, vm.max_map_count; 0 if unknown.", gauge}, number(func(*scrape) float64 { return float64(monitor.CountMappings().Limit) })},
	{heading{"node_coarse_metrics", "rabbitmq_process_open_tcp_sockets", "Open client connections.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Connections) })},
	{heading{"node_metrics", "rabbitmq_process_max_tcp_sockets", "Socket limit.", gauge}, number(func(s *scrape) float64 { return float64(s.node.FileLimit) })},
	{heading{"", "rabbitmq_alarms_memory_used_watermark", "1 while the memory alarm blocks publishers.", gauge}, number(func(s *scrape) float64 { return truth(s.node.Alarms&alarm.Memory != 0) })},
	{heading{"", "rabbitmq_alarms_free_disk_space_watermark", "1 while the disk alarm blocks publishers.", gauge}, number(func(s *scrape) float64 { return truth(s.node.Alarms&alarm.Disk != 0) })},
	{heading{"", "rabbitmq_alarms_file_descriptor_limit", "1 while all file descriptors are in use.", gauge}, number(func(s *scrape) float64 {
		return truth(s.node.FileLimit > 0 && s.node.Files >= s.node.FileLimit)
	})},
	{heading{"", "rabbitmq_unreachable_cluster_peers_count", "Cluster peers that do not respond.", gauge}, number(unreachablePeers)},
}
