package admin

import (
	"os"
	"runtime"
	"strconv"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// nodes lists the leader first, because tools take the first entry for the broker.
func nodes(r *request) (any, error) {
	all, s := []object{r.node()}, r.cluster()
	for _, m := range s.joined {
		if m.Name != s.Node {
			all = append(all, otherNode(&m))
		}
	}
	return all, nil
}

func node(r *request) (any, error) {
	if r.names["node"] == r.nodeName() {
		return r.node(), nil
	}
	for _, m := range r.cluster().joined {
		if r.names["node"] == monitor.NodePrefix+m.Name {
			return otherNode(&m), nil
		}
	}
	return nil, notFound
}

// otherNode has only the fields that a member reports to its leader. As in RabbitMQ, a node that is down has no figures.
func otherNode(m *cluster.MemberStatus) object {
	o := object{
		"name": monitor.NodePrefix + m.Name, "type": "disc", "running": m.Up, "being_drained": false,
		"millrace_role": m.Role, "millrace_lag": m.Lag,
	}
	if m.Up {
		o["disk_free"], o["disk_free_alarm"], o["mem_alarm"] = m.DiskFree, m.DiskFull, false
		o["applications"], o["partitions"] = applications(m.Version), []string{}
	}
	return o
}

func applications(version string) []object {
	return []object{{"name": "millrace", "description": "Millrace", "version": version}}
}

// nodeStates is the state of a virtual host on each node. Every node that is up has all of them.
func (r *request) nodeStates() object {
	states := object{}
	for _, name := range r.cluster().members {
		states[name] = "nodedown"
	}
	for _, name := range r.cluster().online {
		states[name] = "running"
	}
	return states
}

func nodeMemory(r *request) (any, error) {
	n := r.api.Monitor.Node()
	return object{"memory": object{"total": object{"rss": n.Memory, "allocated": n.Memory, "erlang": 0}, "strategy": "allocated"}}, nil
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
		"proc_used": runtime.NumGoroutine(), "proc_total": 1_048_576, "uptime": r.api.Monitor.Uptime().Milliseconds(), "run_queue": 0,
		"processors": runtime.NumCPU(), "rates_mode": "basic", "partitions": []string{}, "exchange_types": exchangeTypes(),
		"auth_mechanisms": []object{}, "applications": applications(r.api.Version),
		"contexts": contexts, "log_files": []string{"<stderr>"}, "db_dir": n.DataFolder, "config_files": []string{}, "enabled_plugins": []string{"rabbitmq_management"},
		"net_ticktime": 60, "cluster_links": []object{}, "metrics_gc_queue_length": object{}, "millrace_users": users,
	}
	if r.api.Cluster != nil {
		o["millrace_role"], o["millrace_lag"], o["uptime"] = r.cluster().Role, 0, monitor.ProcessUptime().Milliseconds()
	}
	if left, ok := r.api.Monitor.DiskLeft(n); ok {
		o["millrace_disk_full_in_seconds"] = int(left.Seconds())
	}
	return o
}
