package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// These are the endpoints of RabbitMQ's plugins rabbitmq_shovel_management and rabbitmq_federation_management.

// extensions names the scripts by which tools recognize the two plugins. The console does not use them.
func extensions(*request) (any, error) {
	return []object{{"javascript": "federation.js"}, {"javascript": "shovel.js"}}, nil
}

// setTexts adds the fields that are not empty, with a prefix before their names.
func setTexts(o object, prefix string, fields map[string]string) {
	for name, text := range fields {
		if text != "" {
			o[prefix+name] = text
		}
	}
}

// pluginObject returns the fields that shovels and federation links share.
func (r *request) pluginObject(b *monitor.Bridge) object {
	return object{"vhost": b.VHost, "node": r.nodeName(), "timestamp": b.Since.UTC().Format(time.DateTime)}
}

func (r *request) shovelObject(b *monitor.Bridge) object {
	o := r.pluginObject(b)
	o["name"], o["type"], o["state"] = b.Name, "dynamic", b.RabbitMQState()
	setTexts(o, "", map[string]string{"reason": b.Cause})
	if b.State != bridge.Running && b.State != bridge.Stalled {
		return o
	}
	o["forwarded"], o["pending"], o["remaining"], o["remaining_unacked"] = b.Forwarded, b.Pending, "unlimited", "unlimited"
	if b.Remaining != bridge.Unknown {
		o["remaining"], o["remaining_unacked"] = max(b.Remaining-b.Pending, 0), b.Remaining
	}
	switch {
	case b.Blocked:
		o["blocked_status"] = "blocked"
	case b.State == bridge.Stalled:
		o["blocked_status"] = "flow"
	default:
		o["blocked_status"] = "running"
	}
	for prefix, e := range map[string]bridge.End{"src_": b.Source, "dest_": b.Destination} {
		setTexts(o, prefix, map[string]string{
			"uri": e.URI, "protocol": e.Protocol, "queue": e.Queue, "exchange": e.Exchange, "exchange_key": e.Key, "address": e.Address,
		})
	}
	return o
}

func listShovels(r *request) (any, error) {
	all := []object{}
	for _, b := range r.api.Monitor.Bridges(r.seesVHost) {
		if b.Kind == bridge.Shovel {
			all = append(all, r.shovelObject(&b))
		}
	}
	return listingOf(all, "name"), nil
}

func (r *request) isShovel(b *monitor.Bridge) bool {
	return b.Kind == bridge.Shovel && b.Name == r.names["parameter"]
}

// showShovel returns the parameter, as RabbitMQ 4 does, together with the status, which RabbitMQ 3 returns.
func showShovel(r *request) (any, error) {
	p, ok := r.api.Broker.Access().VHostParameter(r.names["vhost"], spec.ShovelComponent, r.names["parameter"])
	if !ok {
		return nil, notFound
	}
	o := object{"vhost": p.VHost, "name": p.Name}
	for _, b := range r.api.Monitor.Bridges(r.seesVHost) {
		if r.isShovel(&b) {
			o = r.shovelObject(&b)
		}
	}
	o["component"], o["value"] = p.Component, json.RawMessage(spec.Redact(p.Value))
	return o, nil
}

// deleteShovel succeeds for a shovel that does not exist, as in RabbitMQ.
func deleteShovel(r *request) (any, error) {
	r.names["component"] = spec.ShovelComponent
	if _, err := clearParameter(r); err != nil && !errors.Is(err, notFound) {
		return nil, err
	}
	return done{}, nil
}

func restartShovel(r *request) (any, error) { return r.restartLinks(r.isShovel) }

func listFederationLinks(r *request) (any, error) {
	all, onlyDown := []object{}, strings.HasSuffix(r.path, "/state/down")
	for _, b := range r.api.Monitor.Bridges(r.seesVHost) {
		if b.Kind == bridge.Shovel || onlyDown && b.State != bridge.Down && b.State != bridge.Paused {
			continue
		}
		o, kind := r.pluginObject(&b), string(b.Kind)
		o["id"], o["upstream"], o["uri"], o["status"], o["type"] = b.ID(), b.Name, b.Source.URI, b.RabbitMQState(), kind
		o[kind], o["upstream_"+kind] = b.Local, cmp.Or(b.Remote, b.Local)
		setTexts(o, "", map[string]string{"error": b.Cause})
		all = append(all, o)
	}
	return listingOf(all, "upstream"), nil
}

func restartFederationLink(r *request) (any, error) {
	return r.restartLinks(func(b *monitor.Bridge) bool { return b.Kind != bridge.Shovel && b.ID() == r.names["link"] })
}
