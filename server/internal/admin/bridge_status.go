package admin

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// /api/bridges is Millrace's own view of shovels and federation. Unlike RabbitMQ's, it has causes, rates and backlogs, and policymakers
// may read it.

func kindOf(b *monitor.Bridge) string {
	if b.Kind == bridge.Shovel {
		return api.Shovel
	}
	return api.Upstream
}

func listBridges(r *request) (any, error) {
	all, linked := []api.Bridge{}, make(map[[2]string]bool)
	for _, b := range r.api.Monitor.MeasuredBridges(r.Context(), r.seesVHost) {
		all = append(all, bridgeRow(&b))
		if kindOf(&b) == api.Upstream {
			linked[[2]string{b.VHost, b.Name}] = true
		}
	}
	for p := range r.api.Broker.Access().VHostParameters() {
		if p.Component != spec.UpstreamComponent || linked[[2]string{p.VHost, p.Name}] || !r.seesVHost(p.VHost) {
			continue
		}
		if v, _ := r.api.Broker.Access().VHost(p.VHost); v.Remote || v.Shard > 0 { // its own group lists it
			continue
		}
		unused := api.Bridge{VHost: p.VHost, Name: p.Name, Kind: api.Upstream, State: "unused"}
		if u, err := spec.ParseUpstream(p.VHost, p.Value); err == nil {
			unused.From.URI = u.URIs[0].String()
		}
		all = append(all, unused)
	}
	slices.SortStableFunc(all, func(a, b api.Bridge) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	return listing[api.Bridge]{all, columnsOf[api.Bridge](), func(b *api.Bridge) string { return b.Name }}, nil
}

func bridgeRow(b *monitor.Bridge) api.Bridge {
	return api.Bridge{
		VHost: b.VHost, Name: b.Name, Kind: kindOf(b), ID: b.ID(), State: string(b.State), Since: timeText(b.Since.UnixMilli()), Cause: b.Cause,
		From: bridgeEnd(b.Source, b.VHost), To: bridgeEnd(b.Destination, b.VHost),
		Forwarded: b.Forwarded, Rate: &api.Rate{PerSecond: math.Round(b.Rate*10) / 10}, Pending: new(b.Pending), Failures: new(b.Failures),
		Backlog: optional(b.Backlog, b.Backlog != bridge.Unknown), Remaining: optional(b.Remaining, b.Remaining != bridge.Unknown),
	}
}

func bridgeEnd(e bridge.End, vhost string) api.BridgeEnd {
	if e.VHost == vhost {
		e.URI = ""
	}
	return api.BridgeEnd{Protocol: e.Protocol, URI: e.URI, Queue: e.Queue, Exchange: e.Exchange, Key: e.Key, Address: e.Address}
}

func restartBridge(r *request) (any, error) {
	kind, name := r.names["kind"], r.names["bridge"]
	answer, err := r.restartLinks(func(b *monitor.Bridge) bool { return kindOf(b) == kind && b.Name == name })
	if !errors.Is(err, notFound) || kind != api.Upstream {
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
		if match(&b) && b.State == bridge.Paused {
			return nil, &failure{http.StatusConflict, "conflict", "the bridge is paused after a restore; 'millrace bridge resume' starts it"}
		}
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

func resumeBridges(r *request) (any, error) {
	hosts, err := r.api.ResumeBridges()
	if err == nil && hosts > 0 {
		r.api.Logger.Info("bridges resumed", "vhosts", hosts, "user", r.user.Name)
	}
	return done{}, err
}

// resumeInGroups fails if a group does not answer, because its bridges may still be paused.
func resumeInGroups(r *request) (any, error) {
	answer, err := doInGroups(r)
	if err == nil && len(r.missing) > 0 {
		return nil, r.errMissing()
	}
	return answer, err
}

// bridgeRoutes are the routes that may start bridges. The value says whether those may be in other groups.
var bridgeRoutes = map[string]bool{
	"PUT /api/parameters/{component}/{vhost}/{parameter}": false,
	"PUT /api/policies/{vhost}/{policy}":                  false,
	"POST /api/bridges/resume":                            false, // each group answers it
	"POST /api/definitions":                               true,
	"POST /api/all-configuration":                         true,
	"POST /api/definitions/{vhost}":                       true,
	"POST /api/vhosts/{name}/undo":                        true,
}

// awaitBridges delays the answer to a request that may have started bridges, so that they miss no message that the client publishes next.
func (r *request) awaitBridges() {
	if inAllGroups, starts := bridgeRoutes[r.Method+" "+r.path]; starts && r.api.AwaitBridges != nil {
		r.api.AwaitBridges(r.Context(), inAllGroups && !isPart(r.Request))
	}
}
