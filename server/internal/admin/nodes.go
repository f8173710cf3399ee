package admin

import (
	"context"
	"errors"
	"maps"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// maxProcesses is Erlang's default limit, against which tools compare proc_used.
const maxProcesses = 1 << 20

var enabledPlugins = []string{
	"rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_management", "rabbitmq_shovel", "rabbitmq_shovel_management",
}

// nodes lists the leader first, because tools take the first entry for the broker.
func nodes(r *request) (any, error) {
	all, s := []object{r.node()}, r.cluster()
	for _, m := range s.joined {
		if m.Name != s.Node {
			all = append(all, r.otherNode(&m))
		}
	}
	if !isPart(r.Request) {
		r.completeNodes(all...)
	}
	return all, nil
}

// processTimeout limits the wait for another node's figures.
const processTimeout = time.Second

// completeNodes adds each node's replicas, and asks the running nodes that no broker has described for their figures.
func (r *request) completeNodes(all ...object) {
	ctx, cancel := context.WithTimeout(r.Context(), processTimeout)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, o := range all {
		name, _ := o["name"].(string)
		name, ok := strings.CutPrefix(name, monitor.NodePrefix)
		if !ok || r.api.Cluster == nil {
			continue
		}
		o["millrace_groups"] = replicasOn(&r.cluster().ClusterStatus, name)
		if running, _ := o["running"].(bool); running && o["mem_used"] == nil && r.api.ProcessOf != nil {
			asking.Go(func() {
				if p, ok := r.api.ProcessOf(ctx, name); ok {
					maps.Copy(o, processFields(&p))
					if isTrue(r.URL.Query(), "memory") {
						o["memory"] = memoryCategories(int64(p.Memory), 0, 0)
					}
				}
			})
		}
	}
}

func processFields(p *monitor.Process) object {
	return object{
		"os_pid": strconv.Itoa(p.PID), "uptime": p.Uptime.Milliseconds(), "processors": p.Processors, "proc_used": p.Goroutines,
		"fd_used": p.Files, "fd_total": p.FileLimit, "sockets_used": 0, "sockets_total": p.FileLimit, // leaders count the relayed clients
		"mem_used": p.Memory, "mem_limit": p.MemoryLimit, "disk_free_limit": p.DiskFreeLimit,
	}
}

// replicasOn describes a node's part in each group of which it has a replica.
func replicasOn(s *api.ClusterStatus, node string) []object {
	all := []object{}
	for group := range max(len(s.Groups), 1) {
		of := *s
		if len(s.Groups) > 0 {
			of = monitor.OfGroup(s, group)
		}
		for _, m := range monitor.Peers(&of) {
			if m.Name == node {
				all = append(all, object{"group": group, "role": m.Role, "caught_up": m.CaughtUp, "lag": m.Lag})
			}
		}
	}
	return all
}

func node(r *request) (any, error) {
	if isPart(r.Request) { // see mergeNodes
		return nodes(r)
	}
	if r.names["node"] == r.nodeName() {
		o := r.node()
		r.completeNodes(o)
		return o, nil
	}
	for _, m := range r.cluster().joined {
		if r.names["node"] == monitor.NodePrefix+m.Name {
			o := r.otherNode(&m)
			r.completeNodes(o)
			return o, nil
		}
	}
	return nil, notFound
}

// otherNode has the figures that a member reports to its leader. As in RabbitMQ, a node that is down has none.
func (r *request) otherNode(m *api.MemberStatus) object {
	o := object{
		"name": monitor.NodePrefix + m.Name, "type": "disc", "running": m.Up, "being_drained": false,
		"millrace_role": m.Role, "millrace_lag": m.Lag,
	}
	if m.Up {
		o["disk_free"], o["disk_free_alarm"], o["mem_alarm"] = m.DiskFree, m.DiskFull, false
		o["applications"], o["partitions"] = applications(m.Version), []string{}
		// rabbitmqadmin lists no node unless each has these. They remain if the node does not answer completeNodes.
		limits := r.api.Broker.Alarms().Figures()
		maps.Copy(o, object{
			"mem_limit": limits.MemoryLimit, "disk_free_limit": limits.DiskFreeLimit, "rates_mode": "basic", "enabled_plugins": enabledPlugins,
			"proc_total": maxProcesses, "uptime": 0, "run_queue": 0, "processors": 0, "os_pid": "0", "fd_total": 0,
		})
	}
	return o
}

func applications(version string) []object {
	return []object{{"name": "millrace", "description": "Millrace", "version": version}}
}

// nodeStates is the state of a virtual host on each node of its group. It is remote if this group stands in for one that is missing.
func (r *request) nodeStates(v *access.VHost) object {
	states, replicas, up := object{}, r.replicas(), "running"
	if v.Remote {
		replicas, up = newClusterView(monitor.OfGroup(&r.cluster().ClusterStatus, v.Group)), "stopped"
	}
	for _, name := range replicas.members {
		states[name] = "nodedown"
	}
	for _, name := range replicas.online {
		states[name] = up
	}
	return states
}

// nodeMemory answers for this node, or for one that leads no group and so has no accounts.
func nodeMemory(r *request) (any, error) {
	name := r.names["node"]
	if name == r.nodeName() {
		return object{"memory": r.memoryBreakdown()}, nil
	}
	if r.api.ProcessOf != nil {
		ctx, cancel := context.WithTimeout(r.Context(), processTimeout)
		defer cancel()
		if p, ok := r.api.ProcessOf(ctx, strings.TrimPrefix(name, monitor.NodePrefix)); ok {
			return object{"memory": memoryCategories(int64(p.Memory), 0, 0)}, nil
		}
	}
	return object{"memory": "not_available"}, nil
}

// findNodeMemory prefers the answer of a group that the node leads.
func findNodeMemory(r *request) (any, error) {
	answer, err := findInGroups(r)
	if errors.Is(err, notFound) {
		return nodeMemory(r)
	}
	return answer, err
}

func (r *request) memoryBreakdown() object {
	var clients, objects int64
	for _, h := range r.api.Monitor.Memory(r.maySee) {
		clients += h.Clients.Used
		objects += h.Objects.Used
	}
	return memoryCategories(int64(r.api.Monitor.Node().Memory), clients, objects)
}

// memoryCategories has all of RabbitMQ's categories, because rabbitmqadmin requires them. The accounts of clients are connection_other,
// those of queues, exchanges and bindings queue_procs, and the rest is other_system.
func memoryCategories(used, clients, objects int64) object {
	o := object{"total": object{"rss": used, "allocated": used, "erlang": 0}, "strategy": "allocated"}
	for _, name := range []string{
		"connection_readers", "connection_writers", "connection_channels", "quorum_queue_procs", "quorum_queue_dlx_procs", "stream_queue_procs",
		"stream_queue_replica_reader_procs", "stream_queue_coordinator_procs", "plugins", "metadata_store", "other_proc", "metrics", "mgmt_db",
		"mnesia", "quorum_ets", "metadata_store_ets", "other_ets", "binary", "msg_index", "code", "atom", "allocated_unused", "reserved_unallocated",
	} {
		o[name] = 0
	}
	o["connection_other"], o["queue_procs"], o["other_system"] = clients, objects, max(0, used-clients-objects)
	return o
}

// node describes the process that runs the broker.
func (r *request) node() object {
	n := r.api.Monitor.Node()
	state := r.api.Broker.Access()
	users := 0
	for range state.Users() {
		users++
	}
	_, contexts := r.listeners()
	o := object{
		"name": r.nodeName(), "type": "disc", "running": true, "being_drained": false, "os_pid": strconv.Itoa(os.Getpid()),
		"mem_used": n.Memory, "mem_limit": n.MemoryLimit, "mem_alarm": n.Alarms&alarm.Memory != 0, "mem_calculation_strategy": "allocated",
		"disk_free": n.DiskFree, "disk_free_limit": n.DiskFreeLimit, "disk_free_alarm": n.Alarms&alarm.Disk != 0,
		"fd_used": n.Files, "fd_total": n.FileLimit, "sockets_used": n.Connections, "sockets_total": n.FileLimit,
		"proc_used": runtime.NumGoroutine(), "proc_total": maxProcesses, "uptime": r.api.Monitor.Uptime().Milliseconds(), "run_queue": 0,
		"processors": runtime.NumCPU(), "rates_mode": "basic", "partitions": []string{}, "exchange_types": exchangeTypes(),
		"auth_mechanisms": []object{}, "applications": applications(r.api.Version),
		"contexts": contexts, "log_files": []string{"<stderr>"}, "db_dir": n.DataFolder, "config_files": []string{}, "enabled_plugins": enabledPlugins,
		"net_ticktime": 60, "cluster_links": []object{}, "metrics_gc_queue_length": object{}, "millrace_users": users,
	}
	o["rabbitmq_version"], o["erlang_version"] = rabbitmqVersion, "0"
	maps.Copy(o, churnRates(r.api.Monitor.Churn()))
	if isTrue(r.URL.Query(), "memory") {
		o["memory"] = r.memoryBreakdown()
	}
	if r.api.Cluster != nil {
		o["millrace_role"], o["millrace_lag"], o["uptime"] = r.cluster().Role, 0, monitor.ProcessUptime().Milliseconds()
	}
	if left, ok := r.api.Monitor.DiskLeft(n); ok {
		o["millrace_disk_full_in_seconds"] = int(left.Seconds())
	}
	return o
}
