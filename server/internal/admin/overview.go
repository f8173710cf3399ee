package admin

import (
	"fmt"
	"net"
	"runtime"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

const rabbitmqVersion = monitor.RabbitMQVersion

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
		"statistics_db_event_queue": 0, "node": r.nodeName(), "disable_stats": false, "enable_queue_totals": false,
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
		if r.api.Cluster != nil {
			s := r.cluster()
			o["millrace_cluster"] = object{"leader": s.Node, "nodes": len(s.members), "running": len(s.online), "may_fail": s.MayFail}
		}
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
			"node": r.nodeName(), "protocol": l.Protocol, "ip_address": host, "port": n, "tls": secure, "socket_opts": object{},
		})
		if l.Protocol == "http" || l.Protocol == "https" {
			contexts = append(contexts, object{
				"node": r.nodeName(), "description": "RabbitMQ Management", "path": "/", "ip": host, "port": port, "protocol": l.Protocol, "ssl_opts": []object{},
			})
		}
	}
	return listeners, contexts
}

// attention is Millrace's own: what an operator should look at.
func attention(r *request) (any, error) {
	found := r.api.Monitor.Attention(r.Context(), r.maySee, r.user.MayMonitor(), r.api.Certificates())
	if r.api.Cluster != nil && r.user.MayMonitor() {
		found = monitor.UrgentFirst(append(monitor.ClusterFindings(&r.cluster().Status), found...))
	}
	all := []object{}
	for _, f := range found {
		o := object{"kind": f.Kind, "urgent": f.Urgent, "text": f.Text, "advice": f.Advice}
		if f.VHost != "" {
			o["vhost"] = f.VHost
		}
		if f.Node != "" {
			o["node"] = f.Node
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
