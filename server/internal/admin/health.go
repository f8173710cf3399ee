package admin

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

func checkFine(*request) (any, error) { return object{"status": "ok"}, nil }

func unhealthy(reason string, more object) (any, error) {
	more["status"], more["reason"] = "failed", reason
	return &failure{http.StatusServiceUnavailable, "", more}, nil
}

// localAlarms lists the alarms of the node that answers. Without a broker, only its disk can raise one.
func (r *request) localAlarms() (all []object) {
	var active alarm.Set
	if r.api.Broker != nil {
		active = r.api.Broker.Alarms().Active()
	} else if monitor.Self(&r.cluster().ClusterStatus).DiskFull {
		active = alarm.Disk
	}
	if active&alarm.Memory != 0 {
		all = append(all, object{"node": r.nodeName(), "resource": "memory"})
	}
	if active&alarm.Disk != 0 {
		all = append(all, object{"node": r.nodeName(), "resource": "disk"})
	}
	return all
}

func checkLocalAlarms(r *request) (any, error) { return r.reportAlarms(r.localAlarms()) }

func checkAlarms(r *request) (any, error) {
	all, s := r.localAlarms(), r.cluster()
	for _, m := range s.joined {
		if m.Name != s.Node && m.Up && m.DiskFull {
			all = append(all, object{"node": monitor.NodePrefix + m.Name, "resource": "disk"})
		}
	}
	if isPart(r.Request) {
		return listOf(all), nil
	}
	return r.reportAlarms(all)
}

func (r *request) reportAlarms(all []object) (any, error) {
	if len(all) > 0 {
		return unhealthy("There are alarms in effect in the cluster", object{"alarms": all})
	}
	return checkFine(r)
}

// checkReady agrees with the probe /health/ready.
func checkReady(r *request) (any, error) {
	if r.api.PortFault != "" {
		return unhealthy(r.api.PortFault, object{})
	}
	if r.cluster().Ready {
		return checkFine(r)
	}
	return unhealthy(r.whyNotReady(), object{})
}

// checkHosts is checkReady, but also fails while a group's virtual hosts are unavailable.
func checkHosts(r *request) (any, error) {
	if groups := r.leaderless(); len(groups) > 0 {
		r.setMissing(groups)
		return unhealthy(unavailable(groups), object{"groups": groups})
	}
	for _, g := range r.cluster().Groups {
		if api.WhyStalled(g.Members) != "" {
			return unhealthy("the leader of group "+strconv.Itoa(g.Group)+" cannot commit", object{"groups": []int{g.Group}})
		}
	}
	return checkReady(r)
}

// whyNotReady gives the cause only to users with the tag monitoring, because it may have the addresses of other nodes.
func (r *request) whyNotReady() string {
	reason := "this node is not ready"
	if waiting := r.cluster().Waiting; waiting != "" && r.user.MayMonitor() {
		reason += ": " + waiting
	}
	return reason
}

func checkPort(r *request) (any, error) {
	wanted, err := strconv.Atoi(r.names["port"])
	if err != nil {
		return nil, badRequest("port must be a number, not " + strconv.Quote(r.names["port"]))
	}
	ports := []int{}
	for _, l := range r.api.Listeners() {
		if a, ok := l.Address.(*net.TCPAddr); ok {
			if a.Port == wanted {
				return object{"status": "ok", "port": wanted}, nil
			}
			ports = append(ports, a.Port)
		}
	}
	return unhealthy("No active listener", object{"missing": wanted, "ports": ports})
}

// protocolAliases are other names for the protocols of listeners.
var protocolAliases = map[string]string{
	"amqp091": "amqp", "amqp0.9.1": "amqp", "amqp0-9-1": "amqp", "amqp0_9_1": "amqp", "amqps": "amqp/ssl", "tls": "amqp/ssl", "amqp/tls": "amqp/ssl",
	"amqp10": "amqp", "amqp1.0": "amqp", "amqp1_0": "amqp", "amqp010": "amqp", "amqp0-10": "amqp",
	"mqtt3.1": "mqtt", "mqtt3.1.1": "mqtt", "mqtt31": "mqtt", "mqtt311": "mqtt", "mqtts": "mqtt/ssl", "mqtt/tls": "mqtt/ssl",
	"web-mqtt": "http/web-mqtt", "web_mqtt": "http/web-mqtt", "web-mqtt/tls": "https/web-mqtt", "web-mqtt/ssl": "https/web-mqtt",
	"management": "http", "http_api": "http",
}

// checkProtocol needs a listener for every protocol in a comma-separated list. missing is a string, as it was before RabbitMQ 4.1:
// rabbitmqadmin reads both forms, and rabbit-hole only this one.
func checkProtocol(r *request) (any, error) {
	active := []string{}
	for _, l := range r.api.Listeners() {
		active = append(active, l.Protocol)
	}
	slices.Sort(active)
	active = slices.Compact(active)
	var wanted, missing []string
	for name := range strings.SplitSeq(r.names["protocol"], ",") {
		name = strings.ToLower(strings.TrimSpace(name))
		protocol := cmp.Or(protocolAliases[name], name)
		if wanted = append(wanted, protocol); !slices.Contains(active, protocol) {
			missing = append(missing, name)
		}
	}
	if missing != nil {
		return unhealthy("No active listener", object{"missing": strings.Join(missing, ","), "protocols": active})
	}
	return object{"status": "ok", "protocol": strings.Join(wanted, ","), "protocols": active}, nil
}

// checkClusterSize fails until all nodes in --cluster-peers have joined.
func checkClusterSize(r *request) (any, error) {
	if s := r.cluster(); len(s.joined) == 0 || len(s.joined) < len(monitor.Peers(&s.ClusterStatus)) {
		return unhealthy("not all nodes have joined the cluster", object{})
	}
	return checkFine(r)
}

// checkLeaders covers all queues of a group at once, because they share its leader.
func checkLeaders(r *request) (any, error) {
	_, oneHost := r.names["vhost"]
	if groups := r.leaderless(); len(groups) > 0 && !oneHost {
		r.setMissing(groups)
		return unhealthy(unavailable(groups), object{"queues": []object{}, "groups": groups})
	}
	if r.replicas().Leader == "" {
		return unhealthy("the cluster has no leader, so no queue has one", object{"queues": []object{}})
	}
	return checkFine(r)
}

func checkCertificates(r *request) (any, error) {
	n, err := strconv.Atoi(r.names["within"])
	if err != nil || n < 0 {
		return nil, badRequest("within must be 0 or more, not " + strconv.Quote(r.names["within"]))
	}
	until := time.Now()
	switch strings.TrimSuffix(r.names["unit"], "s") {
	case "day":
		until = until.AddDate(0, 0, n)
	case "week":
		until = until.AddDate(0, 0, 7*n)
	case "month":
		until = until.AddDate(0, n, 0)
	case "year":
		until = until.AddDate(n, 0, 0)
	default:
		return nil, badRequest("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	var expired []object
	for _, c := range r.api.Certificates() {
		if c.Ends.Before(until) {
			expired = append(expired, object{"node": r.nodeName(), "subject": c.Subject, "certfile_expires_on": []string{c.Ends.UTC().Format("2006-01-02 15:04:05")}})
		}
	}
	if len(expired) > 0 {
		return unhealthy("Certificates expiring", object{"expired": expired})
	}
	return checkFine(r)
}

// checkQuorumCritical agrees with the probe /health/may-stop. All queues share one majority, so it lists none.
func checkQuorumCritical(r *request) (any, error) {
	switch {
	case r.api.Cluster == nil:
		return object{"status": "ok", "reason": "single node cluster"}, nil
	case r.cluster().MayStop:
		return checkFine(r)
	}
	if len(r.cluster().Groups) > 0 {
		return unhealthy("The queues of a group would lose their quorum if this node is shut down: too few of its other replicas are up and caught up",
			object{"queues": []object{}})
	}
	return unhealthy("All queues would lose their quorum if this node is shut down: too few other nodes are up and caught up", object{"queues": []object{}})
}

func checkConnectionLimit(r *request) (any, error) {
	if r.api.Broker == nil { // only a leader counts connections
		return checkFine(r)
	}
	open, limit := r.api.Broker.ConnectionLimit()
	if limit <= 0 || open < limit {
		return checkFine(r)
	}
	counts := object{}
	if r.user.MayMonitor() {
		counts["connections"], counts["limit"] = open, limit
	}
	const reason = "node connection limit is reached"
	if isPart(r.Request) { // a group that answers 503 counts as missing
		counts["reason"] = reason
		return counts, nil
	}
	return unhealthy(reason, counts)
}
