package metrics

import (
	"runtime"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/monitor"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// protocol is how RabbitMQ's metrics name AMQP 0-9-1.
const protocol = "amqp091"

func truth(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// published is a counter of what clients have published.
func published(read func(*broker.Published) uint64) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(float64(read(&s.counts.Published)), "protocol", protocol)}
	}
}

// logins is a counter of logins, by protocol.
func logins(read func(broker.LoginCount) uint64) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		if !slices.ContainsFunc(s.logins, func(c broker.LoginCount) bool { return c.Protocol == protocol }) {
			all = append(all, series(0, "protocol", protocol))
		}
		for _, c := range s.logins {
			all = append(all, series(float64(read(c)), "protocol", c.Protocol))
		}
		return all
	}
}

// byType is a counter of what has happened in queues.
func byType(read func(*queue.Totals) uint64) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric {
		return []*dto.Metric{
			series(float64(read(&s.counts.Queues.Classic)), "protocol", protocol, "queue_type", "rabbit_classic_queue"),
			series(float64(read(&s.counts.Queues.Quorum)), "protocol", protocol, "queue_type", "rabbit_quorum_queue"),
			series(float64(read(&s.counts.Queues.Stream)), "protocol", protocol, "queue_type", "rabbit_stream_queue"),
		}
	}
}

// inQueues is such a counter for queues of all types together.
func inQueues(read func(*queue.Totals) uint64) func(*scrape) []*dto.Metric {
	return number(func(s *scrape) float64 {
		return float64(read(&s.counts.Queues.Classic) + read(&s.counts.Queues.Quorum) + read(&s.counts.Queues.Stream))
	})
}

// died is a counter of messages that their queues gave up.
func died(cause queue.Cause) func(*scrape) []*dto.Metric {
	return func(s *scrape) (all []*dto.Metric) {
		for _, of := range []struct {
			name   string
			totals *queue.Totals
		}{{"rabbit_classic_queue", &s.counts.Queues.Classic}, {"rabbit_quorum_queue", &s.counts.Queues.Quorum}} {
			for fate, name := range []string{queue.Dropped: "disabled", queue.SentOnce: "at_most_once", queue.SentSurely: "at_least_once"} {
				all = append(all, series(float64(of.totals.Died[cause][fate]), "queue_type", of.name, "dead_letter_strategy", name))
			}
		}
		return all
	}
}

// brokerMetrics have RabbitMQ's names and labels: its dashboards work unchanged.
var brokerMetrics = []metric{
	{heading{"", "rabbitmq_identity_info", "The node and its cluster; RabbitMQ's dashboards join everything with it.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(1, "rabbitmq_node", s.nodeName, "rabbitmq_cluster", s.cluster,
			"rabbitmq_cluster_permanent_id", s.clusterID, "rabbitmq_endpoint", s.endpoint)}
	}},
	{heading{"", "rabbitmq_build_info", "Versions. rabbitmq_version is whose behaviour tools may expect.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(1, "rabbitmq_version", monitor.RabbitMQVersion, "product_name", "Millrace", "product_version", s.version,
			"prometheus_plugin_version", s.version, "prometheus_client_version", s.version, "erlang_version", runtime.Version())}
	}},
	{heading{"node_metrics", "rabbitmq_erlang_uptime_seconds", "Time since the broker started.", gauge}, number(func(s *scrape) float64 { return s.uptime.Seconds() })},

	{heading{"", "rabbitmq_queue_messages_ready", "Messages that wait for a consumer.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Ready) })},
	{heading{"", "rabbitmq_queue_messages_unacked", "Messages that consumers hold.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Unsettled) })},
	{heading{"", "rabbitmq_queue_messages", "Messages in queues, unacked ones included.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Ready + s.queues.Unsettled) })},
	{heading{"", "rabbitmq_queue_messages_bytes", "Size of the bodies of messages in queues.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Bytes) })},
	{heading{"", "rabbitmq_connections", "Open connections.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Connections) })},
	{heading{"", "rabbitmq_channels", "Open channels.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Channels) })},
	{heading{"", "rabbitmq_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_queues", "Queues.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Queues) })},

	{heading{"", "rabbitmq_global_publishers", "Open channels that have published.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(float64(s.publishers), "protocol", protocol)}
	}},
	{heading{"", "rabbitmq_global_consumers", "Consumers.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(float64(s.queues.Consumers), "protocol", protocol)}
	}},
	{heading{"", "rabbitmq_global_messages_received_total", "Messages that clients have published.", counter}, published(func(p *broker.Published) uint64 { return p.Messages })},
	{heading{"", "rabbitmq_global_messages_received_confirm_total", "Messages published on channels that confirm.", counter}, published(func(p *broker.Published) uint64 { return p.Awaited })},
	{heading{"", "rabbitmq_global_messages_routed_total", "Messages routed to queues, counted once for each queue.", counter}, published(func(p *broker.Published) uint64 { return p.Routed })},
	{heading{"", "rabbitmq_global_messages_confirmed_total", "Messages confirmed to publishers.", counter}, published(func(p *broker.Published) uint64 { return p.Confirmed })},
	{heading{"", "rabbitmq_global_messages_unroutable_dropped_total", "Messages that reached no queue and were dropped.", counter}, published(func(p *broker.Published) uint64 { return p.Dropped })},
	{heading{"", "rabbitmq_global_messages_unroutable_returned_total", "Mandatory messages that reached no queue and were returned.", counter}, published(func(p *broker.Published) uint64 { return p.Returned })},
	{heading{"", "rabbitmq_message_size_bytes", "Size of the bodies of published messages.", histogram}, func(s *scrape) []*dto.Metric {
		sizes := &s.counts.Sizes
		return []*dto.Metric{buckets(sizes.Counts[:], func(i int) float64 { return float64(broker.SizeLimits[i]) }, float64(sizes.Bytes), "protocol", protocol)}
	}},

	{heading{"", "rabbitmq_global_messages_delivered_total", "Messages delivered to consumers and by basic.get.", counter}, byType(func(t *queue.Totals) uint64 {
		return t.Delivered + t.DeliveredSettled + t.Got + t.GotSettled
	})},
	{heading{"", "rabbitmq_global_messages_delivered_consume_manual_ack_total", "Messages delivered to consumers that acknowledge.", counter}, byType(func(t *queue.Totals) uint64 { return t.Delivered })},
	{heading{"", "rabbitmq_global_messages_delivered_consume_auto_ack_total", "Messages delivered to consumers that do not acknowledge.", counter}, byType(func(t *queue.Totals) uint64 { return t.DeliveredSettled })},
	{heading{"", "rabbitmq_global_messages_delivered_get_manual_ack_total", "Messages delivered by basic.get, to be acknowledged.", counter}, byType(func(t *queue.Totals) uint64 { return t.Got })},
	{heading{"", "rabbitmq_global_messages_delivered_get_auto_ack_total", "Messages delivered by basic.get without acknowledgement.", counter}, byType(func(t *queue.Totals) uint64 { return t.GotSettled })},
	{heading{"", "rabbitmq_global_messages_get_empty_total", "Calls of basic.get that found the queue empty.", counter}, byType(func(t *queue.Totals) uint64 { return t.GotNothing })},
	{heading{"", "rabbitmq_global_messages_redelivered_total", "Deliveries of messages that had been delivered before.", counter}, byType(func(t *queue.Totals) uint64 { return t.Redelivered })},
	{heading{"", "rabbitmq_global_messages_acknowledged_total", "Messages acknowledged by consumers.", counter}, byType(func(t *queue.Totals) uint64 { return t.Acked })},

	{heading{"", "rabbitmq_global_messages_dead_lettered_maxlen_total", "Messages that a full queue gave up.", counter}, died(queue.CauseMaxLength)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_expired_total", "Messages that expired.", counter}, died(queue.CauseExpired)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_rejected_total", "Messages that consumers rejected without requeuing.", counter}, died(queue.CauseRejected)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_delivery_limit_total", "Messages returned more often than the delivery limit allows.", counter}, died(queue.CauseDeliveryLimit)},
	{heading{"", "rabbitmq_global_messages_dead_lettered_confirmed_total", "Dead letters that had to reach another queue and did.", counter}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{
			series(float64(s.counts.Queues.Classic.Relieved), "queue_type", "rabbit_classic_queue", "dead_letter_strategy", "at_least_once"),
			series(float64(s.counts.Queues.Quorum.Relieved), "queue_type", "rabbit_quorum_queue", "dead_letter_strategy", "at_least_once"),
		}
	}},

	// Older dashboards look for the sums of what /metrics/per-object has of channels and queues.
	{heading{"", "rabbitmq_queue_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_channel_consumers", "Consumers.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Consumers) })},
	{heading{"", "rabbitmq_channel_messages_unacked", "Messages that consumers hold.", gauge}, number(func(s *scrape) float64 { return float64(s.queues.Unsettled) })},
	{heading{"", "rabbitmq_channel_messages_published_total", "Messages that clients have published.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Messages) })},
	{heading{"", "rabbitmq_channel_messages_confirmed_total", "Messages confirmed to publishers.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Confirmed) })},
	{heading{"", "rabbitmq_channel_messages_unroutable_dropped_total", "Messages that reached no queue and were dropped.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Dropped) })},
	{heading{"", "rabbitmq_channel_messages_unroutable_returned_total", "Mandatory messages that reached no queue and were returned.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Returned) })},
	{heading{"", "rabbitmq_queue_messages_published_total", "Messages routed to queues, counted once for each queue.", counter}, number(func(s *scrape) float64 { return float64(s.counts.Routed) })},
	{heading{"", "rabbitmq_channel_messages_delivered_ack_total", "Messages delivered to consumers that acknowledge.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.Delivered })},
	{heading{"", "rabbitmq_channel_messages_delivered_total", "Messages delivered to consumers that do not acknowledge.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.DeliveredSettled })},
	{heading{"", "rabbitmq_channel_get_ack_total", "Messages delivered by basic.get, to be acknowledged.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.Got })},
	{heading{"", "rabbitmq_channel_get_total", "Messages delivered by basic.get without acknowledgement.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.GotSettled })},
	{heading{"", "rabbitmq_channel_get_empty_total", "Calls of basic.get that found the queue empty.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.GotNothing })},
	{heading{"", "rabbitmq_channel_messages_redelivered_total", "Deliveries of messages that had been delivered before.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.Redelivered })},
	{heading{"", "rabbitmq_channel_messages_acked_total", "Messages acknowledged by consumers.", counter}, inQueues(func(t *queue.Totals) uint64 { return t.Acked })},

	{heading{"connection_churn_metrics", "rabbitmq_connections_opened_total", "Connections opened.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ConnectionsOpened) })},
	{heading{"connection_churn_metrics", "rabbitmq_connections_closed_total", "Connections closed.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ConnectionsClosed) })},
	{heading{"connection_churn_metrics", "rabbitmq_channels_opened_total", "Channels opened.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ChannelsOpened) })},
	{heading{"connection_churn_metrics", "rabbitmq_channels_closed_total", "Channels closed.", counter}, number(func(s *scrape) float64 { return float64(s.churn.ChannelsClosed) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_declared_total", "The same as rabbitmq_queues_created_total.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesCreated) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_created_total", "Queues created.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesCreated) })},
	{heading{"connection_churn_metrics", "rabbitmq_queues_deleted_total", "Queues deleted.", counter}, number(func(s *scrape) float64 { return float64(s.churn.QueuesDeleted) })},

	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_total", "Logins, refused ones included.", counter}, logins(broker.LoginCount.Attempted)},
	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_succeeded_total", "Logins that succeeded.", counter}, logins(func(c broker.LoginCount) uint64 { return c.Succeeded })},
	{heading{"auth_attempt_metrics", "rabbitmq_auth_attempts_failed_total", "Logins that were refused.", counter}, logins(func(c broker.LoginCount) uint64 { return c.Failed })},

	{heading{"node_coarse_metrics", "rabbitmq_process_resident_memory_bytes", "Memory that the broker holds, by which the memory alarm goes.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Memory) })},
	{heading{"node_metrics", "rabbitmq_resident_memory_limit_bytes", "Memory above which publishers are blocked.", gauge}, number(func(s *scrape) float64 { return float64(s.node.MemoryLimit) })},
	{heading{"node_coarse_metrics", "rabbitmq_disk_space_available_bytes", "Free disk space.", gauge}, number(func(s *scrape) float64 { return float64(s.node.DiskFree) })},
	{heading{"node_metrics", "rabbitmq_disk_space_available_limit_bytes", "Free disk space below which publishers are blocked.", gauge}, number(func(s *scrape) float64 { return float64(s.node.DiskFreeLimit) })},
	{heading{"node_coarse_metrics", "rabbitmq_process_open_fds", "Open file descriptors.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Files) })},
	{heading{"node_metrics", "rabbitmq_process_max_fds", "File descriptors that the process may open.", gauge}, number(func(s *scrape) float64 { return float64(s.node.FileLimit) })},
	{heading{"node_coarse_metrics", "rabbitmq_process_open_tcp_sockets", "Connections of AMQP clients.", gauge}, number(func(s *scrape) float64 { return float64(s.node.Connections) })},
	{heading{"node_metrics", "rabbitmq_process_max_tcp_sockets", "Sockets that the process may open.", gauge}, number(func(s *scrape) float64 { return float64(s.node.FileLimit) })},
	{heading{"", "rabbitmq_alarms_memory_used_watermark", "1 while publishers are blocked because memory is low.", gauge}, number(func(s *scrape) float64 { return truth(s.node.Alarms&alarm.Memory != 0) })},
	{heading{"", "rabbitmq_alarms_free_disk_space_watermark", "1 while publishers are blocked because disk space is low.", gauge}, number(func(s *scrape) float64 { return truth(s.node.Alarms&alarm.Disk != 0) })},
	{heading{"", "rabbitmq_alarms_file_descriptor_limit", "1 while no file descriptor is left.", gauge}, number(func(s *scrape) float64 {
		return truth(s.node.FileLimit > 0 && s.node.Files >= s.node.FileLimit)
	})},
	{heading{"", "rabbitmq_unreachable_cluster_peers_count", "Other members of the cluster that do not answer.", gauge}, number(unreachablePeers)},
}
