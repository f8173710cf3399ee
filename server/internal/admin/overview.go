package admin

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

const (
	nodeName        = broker.NodeName
	rabbitmqVersion = monitor.RabbitMQVersion
)

func whoami(r *request) (any, error) {
	return object{"name": r.user.Name, "tags": listOf(r.user.Tags)}, nil
}

// listOf makes a list that is [] in JSON when it is empty.
func listOf[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

func version(*request) (any, error) { return rabbitmqVersion, nil }

func emptyList(*request) (any, error) { return []object{}, nil }

func nothing(*request) (any, error) { return done{}, nil }

func authentication(*request) (any, error) { return object{"oauth_enabled": false}, nil }

func featureFlags(*request) (any, error) {
	all := []object{}
	for _, name := range []string{
		"classic_mirrored_queue_version", "classic_queue_type_delivery_support", "detailed_queues_endpoint", "direct_exchange_routing_v2",
		"drop_unroutable_metric", "empty_basic_get_metric", "feature_flags_v2", "implicit_default_bindings", "listener_records_in_ets",
		"maintenance_mode_status", "message_containers", "quorum_queue", "quorum_queue_non_voters", "restart_streams", "stream_queue",
		"tracking_records_in_ets", "user_limits", "virtual_host_metadata",
	} {
		all = append(all, object{"name": name, "state": "enabled", "stability": "required", "desc": "", "doc_url": "", "provided_by": "rabbit"})
	}
	return all, nil
}

func exchangeTypes() []object {
	var all []object
	for _, name := range router.Types() {
		all = append(all, object{"name": name, "description": "", "enabled": true})
	}
	return all
}

func overview(r *request) (any, error) {
	t := r.api.Monitor.Totals(r.maySee)
	o := object{
		"management_version": rabbitmqVersion, "rabbitmq_version": rabbitmqVersion, "product_name": "Millrace", "product_version": r.api.Version,
		"cluster_name": r.api.Broker.Access().ClusterName(), "erlang_version": "0", "erlang_full_version": "none; " + runtime.Version(), "rates_mode": "basic",
		"sample_retention_policies": object{"global": []int{}, "basic": []int{}, "detailed": []int{}},
		"exchange_types":            exchangeTypes(), "message_stats": r.messageStats(&t), "queue_totals": r.queueTotals(lengths, &t),
		"statistics_db_event_queue": 0, "node": nodeName, "disable_stats": false, "enable_queue_totals": false,
		"is_op_policy_updating_enabled": true,
	}
	connections, channels := r.api.Broker.CountConnected()
	if !r.user.MayMonitor() {
		connections, channels = 0, 0
		for _, c := range r.api.Monitor.Connections() {
			if r.seesConnection(&c) {
				connections++
				channels += c.Channels
			}
		}
	}
	o["object_totals"] = object{
		"connections": connections, "channels": channels, "queues": t.Now.Queues, "exchanges": t.Now.Exchanges, "consumers": t.Now.Consumers,
	}
	if r.user.MayMonitor() {
		o["churn_rates"] = churnRates(r.api.Broker.Churn())
		o["listeners"], o["contexts"] = r.listeners()
	}
	return o, nil
}

// churnRates counts what has been opened and closed in all virtual hosts together.
func churnRates(churn broker.Churn) object {
	rates := object{}
	for name, n := range map[string]uint64{
		"connection_created": churn.ConnectionsOpened, "connection_closed": churn.ConnectionsClosed, "channel_created": churn.ChannelsOpened,
		"channel_closed": churn.ChannelsClosed, "queue_declared": churn.QueuesCreated, "queue_created": churn.QueuesCreated, "queue_deleted": churn.QueuesDeleted,
	} {
		counted(rates, name, n, n, 0)
	}
	return rates
}

func (r *request) listeners() (listeners, contexts []object) {
	listeners, contexts = []object{}, []object{}
	for _, l := range r.api.Listeners() {
		host, port, _ := net.SplitHostPort(l.Address.String())
		n, _ := strconv.Atoi(port)
		secure := l.Protocol == "amqp/ssl" || l.Protocol == "https"
		listeners = append(listeners, object{
			"node": nodeName, "protocol": l.Protocol, "ip_address": host, "port": n, "tls": secure, "socket_opts": object{},
		})
		if l.Protocol == "http" || l.Protocol == "https" {
			contexts = append(contexts, object{
				"node": nodeName, "description": "RabbitMQ Management", "path": "/", "ip": host, "port": port, "protocol": l.Protocol, "ssl_opts": []object{},
			})
		}
	}
	return listeners, contexts
}

func nodes(r *request) (any, error) { return []object{r.node()}, nil }

func node(r *request) (any, error) { return r.node(), nil }

func nodeMemory(r *request) (any, error) {
	n := r.api.Monitor.Node()
	return object{"memory": object{"total": object{"rss": n.Memory, "allocated": n.Memory, "erlang": 0}, "strategy": "allocated"}}, nil
}

func (r *request) node() object {
	n := r.api.Monitor.Node()
	state := r.api.Broker.Access()
	users := 0
	for range state.Users() {
		users++
	}
	_, contexts := r.listeners()
	o := object{
		"name": nodeName, "type": "disc", "running": true, "being_drained": false, "os_pid": strconv.Itoa(os.Getpid()),
		"mem_used": n.Memory, "mem_limit": n.MemoryLimit, "mem_alarm": n.Alarms&alarm.Memory != 0, "mem_calculation_strategy": "allocated",
		"disk_free": n.DiskFree, "disk_free_limit": n.DiskFreeLimit, "disk_free_alarm": n.Alarms&alarm.Disk != 0,
		"fd_used": n.Files, "fd_total": n.FileLimit, "sockets_used": n.Connections, "sockets_total": n.FileLimit,
		"proc_used": runtime.NumGoroutine(), "proc_total": 1_048_576, "uptime": r.api.Monitor.Uptime().Milliseconds(), "run_queue": 0,
		"processors": runtime.NumCPU(), "rates_mode": "basic", "partitions": []string{}, "exchange_types": exchangeTypes(),
		"auth_mechanisms": []object{}, "applications": []object{{"name": "millrace", "description": "Millrace", "version": r.api.Version}},
		"contexts": contexts, "log_files": []string{"<stderr>"}, "db_dir": n.DataFolder, "config_files": []string{}, "enabled_plugins": []string{"rabbitmq_management"},
		"net_ticktime": 60, "cluster_links": []object{}, "metrics_gc_queue_length": object{}, "millrace_users": users,
	}
	if left, ok := r.api.Monitor.DiskLeft(n); ok {
		o["millrace_disk_full_in_seconds"] = int(left.Seconds())
	}
	return o
}

// attention is Millrace's own: what an operator should look at.
func attention(r *request) (any, error) {
	all := []object{}
	for _, f := range r.api.Monitor.Attention(r.Context(), r.maySee, r.user.MayMonitor(), r.api.Certificates()) {
		o := object{"kind": f.Kind, "urgent": f.Urgent, "text": f.Text, "advice": f.Advice}
		if f.VHost != "" {
			o["vhost"] = f.VHost
		}
		if f.Queue != "" {
			o["queue"] = f.Queue
		}
		if f.Kind == monitor.UnroutableKeys && f.VHost != "" { // not the one that counts others
			o["exchange"], o["routing_key"] = f.Exchange, strings.ToValidUTF8(f.Key, "�")
		}
		all = append(all, o)
	}
	return all, nil
}

func hashPassword(r *request) (any, error) {
	hash, err := access.HashPassword(random, access.SHA256, r.names["password"])
	if err != nil {
		return nil, badRequest(fmt.Sprint(err))
	}
	return object{"ok": hash}, nil
}
