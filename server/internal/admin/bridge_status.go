package admin

import (
	"cmp"
	"math"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// /api/bridges is Millrace's own view of shovels and federation. Unlike RabbitMQ's, it has causes, rates and backlogs, and policymakers
// may read it.

// The kinds of bridges, which are what users create and name. An upstream has any number of links.
const (
	shovelKind   = "shovel"
	upstreamKind = "upstream"
)

func kindOf(b *monitor.Bridge) string {
	if b.Kind == bridge.Shovel {
		return shovelKind
	}
	return upstreamKind
}

func listBridges(r *request) (any, error) {
	all, linked := []object{}, make(map[[2]string]bool)
	for _, b := range r.api.Monitor.MeasuredBridges(r.Context(), r.seesVHost) {
		all = append(all, bridgeObject(&b))
		if kindOf(&b) == upstreamKind {
			linked[[2]string{b.VHost, b.Name}] = true
		}
	}
	for p := range r.api.Broker.Access().VHostParameters() {
		if p.Component != spec.UpstreamComponent || linked[[2]string{p.VHost, p.Name}] || !r.seesVHost(p.VHost) {
			continue
		}
		if v, _ := r.api.Broker.Access().VHost(p.VHost); v.Remote { // its own group lists it
			continue
		}
		from := object{}
		if u, err := spec.ParseUpstream(p.VHost, p.Value); err == nil {
			from["uri"] = u.URIs[0].String()
		}
		all = append(all, object{"vhost": p.VHost, "name": p.Name, "kind": upstreamKind, "state": "unused", "from": from, "to": object{}, "forwarded": 0})
	}
	slices.SortStableFunc(all, func(a, b object) int {
		return cmp.Or(cmp.Compare(a["vhost"].(string), b["vhost"].(string)), cmp.Compare(a["name"].(string), b["name"].(string)))
	})
	return small(all, "name", "vhost", "name", "kind", "id", "state", "since", "cause", "from", "to", "forwarded", "forwarded_details",
		"pending", "failures", "backlog", "remaining"), nil
}

func bridgeObject(b *monitor.Bridge) object {
	o := object{
		"vhost": b.VHost, "name": b.Name, "kind": kindOf(b), "id": b.ID(), "state": string(b.State), "since": timeText(b.Since.UnixMilli()),
		"from": endObject(b.Source, b.VHost), "to": endObject(b.Destination, b.VHost), "forwarded": b.Forwarded, "pending": b.Pending,
		"failures": b.Failures, "forwarded_details": object{"rate": math.Round(b.Rate*10) / 10},
	}
	setTexts(o, "", map[string]string{"cause": b.Cause})
	for name, n := range map[string]int64{"backlog": b.Backlog, "remaining": b.Remaining} {
		if n != bridge.Unknown {
			o[name] = n
		}
	}
	return o
}

// endObject has no URI for an end in the bridge's own virtual host.
func endObject(e bridge.End, vhost string) object {
	if e.VHost == vhost {
		e.URI = ""
	}
	o := object{}
	setTexts(o, "", map[string]string{"protocol": e.Protocol, "uri": e.URI, "queue": e.Queue, "exchange": e.Exchange, "key": e.Key, "address": e.Address})
	return o
}

// setTexts adds the fields that are not empty, with a prefix before their names.
func setTexts(o object, prefix string, fields map[string]string) {
	for name, text := range fields {
		if text != "" {
			o[prefix+name] = text
		}
	}
}

func restartBridge(r *request) (any, error) {
	kind, name := r.names["kind"], r.names["bridge"]
	answer, err := r.restartLinks(func(b *monitor.Bridge) bool { return kindOf(b) == kind && b.Name == name })
	if err == nil || kind != upstreamKind {
		return answer, err
	}
	if _, ok := r.api.Broker.Access().VHostParameter(r.names["vhost"], spec.UpstreamComponent, name); ok {
		return nil, &failure{http.StatusConflict, "conflict", "the upstream has no links, because no policy applies it to an exchange or queue"}
	}
	return nil, err
}

// restartLinks restarts the matching links of the path's virtual host.
func (r *request) restartLinks(match func(*monitor.Bridge) bool) (any, error) {
	found := false
	for _, b := range r.api.Monitor.Bridges(r.seesVHost) {
		if match(&b) && r.api.RestartBridge(b.Key) {
			found = true
			r.api.Logger.Info("bridge restarted", "vhost", b.VHost, "bridge", b.Key.String(), "user", r.user.Name)
		}
	}
	if !found {
		return nil, notFound
	}
	return done{}, nil
}
