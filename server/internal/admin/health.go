package admin

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/alarm"
)

func checkFine(*request) (any, error) { return object{"status": "ok"}, nil }

func unhealthy(reason string, more object) (any, error) {
	more["status"], more["reason"] = "failed", reason
	return &failure{http.StatusServiceUnavailable, "", more}, nil
}

func checkAlarms(r *request) (any, error) {
	active := r.api.Broker.Alarms().Active()
	var all []object
	for _, a := range []struct {
		alarm alarm.Set
		name  string
	}{{alarm.Memory, "memory"}, {alarm.Disk, "disk"}} {
		if active&a.alarm != 0 {
			all = append(all, object{"node": nodeName, "resource": a.name})
		}
	}
	if len(all) > 0 {
		return unhealthy("There are alarms in effect in the cluster", object{"alarms": all})
	}
	return checkFine(r)
}

func checkPort(r *request) (any, error) {
	wanted, err := strconv.Atoi(r.names["port"])
	if err != nil {
		return nil, badRequest("port is " + strconv.Quote(r.names["port"]) + ", not a number")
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

func checkProtocol(r *request) (any, error) {
	protocols := []string{}
	for name := range strings.SplitSeq(r.names["protocol"], ",") {
		wanted := strings.ToLower(strings.TrimSpace(name))
		switch wanted {
		case "amqp091", "amqp0.9.1", "amqp0-9-1":
			wanted = "amqp"
		case "amqps", "tls", "amqp/tls":
			wanted = "amqp/ssl"
		}
		for _, l := range r.api.Listeners() {
			if l.Protocol == wanted {
				return object{"status": "ok", "protocol": wanted}, nil
			}
		}
	}
	for _, l := range r.api.Listeners() {
		protocols = append(protocols, l.Protocol)
	}
	return unhealthy("No active listener", object{"missing": r.names["protocol"], "protocols": protocols})
}

func checkCertificates(r *request) (any, error) {
	n, err := strconv.Atoi(r.names["within"])
	if err != nil || n < 0 {
		return nil, badRequest("within is " + strconv.Quote(r.names["within"]) + ", not a number from 0")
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
		return nil, badRequest("Time unit not recognised. Use days, weeks, months, years.")
	}
	var expired []object
	for _, c := range r.api.Certificates() {
		if c.Ends.Before(until) {
			expired = append(expired, object{"node": nodeName, "subject": c.Subject, "certfile_expires_on": []string{c.Ends.UTC().Format("2006-01-02 15:04:05")}})
		}
	}
	if len(expired) > 0 {
		return unhealthy("Certificates expiring", object{"expired": expired})
	}
	return checkFine(r)
}

func checkSingleNode(*request) (any, error) {
	return object{"status": "ok", "reason": "single node cluster"}, nil
}

func checkConnectionLimit(r *request) (any, error) {
	open, limit := r.api.Broker.ConnectionLimit()
	if limit <= 0 || open < limit {
		return checkFine(r)
	}
	counts := object{}
	if r.user.MayMonitor() {
		counts["connections"], counts["limit"] = open, limit
	}
	return unhealthy("node connection limit is reached", counts)
}
