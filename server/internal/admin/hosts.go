package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

type virtualHost struct {
	access.VHost
	trend   *monitor.Trend // computed on first use
	traffic object         // likewise

	others     []object // the rows of its other shards
	incomplete bool     // one of them has not answered
}

func (v *virtualHost) totals(r *request) *monitor.Trend {
	if v.trend == nil {
		v.trend = new(monitor.Trend)
		if h := r.api.Monitor.Host(v.Name); h != nil {
			*v.trend = r.api.Monitor.Of(h)
		}
	}
	return v.trend
}

// total makes a column of the number of messages. Their time range is that of messages a second, as in RabbitMQ.
func total(name string) func(*request, *virtualHost) any {
	return func(r *request, v *virtualHost) any { return r.queueTotals(messageRates, v.totals(r))[name] }
}

// hostTraffic makes a column of the bytes received and sent.
func hostTraffic(name string) func(*request, *virtualHost) any {
	return func(r *request, v *virtualHost) any {
		if v.traffic == nil {
			now, before, span := r.api.Monitor.Traffic(v.Name)
			o := object{}
			counted(o, "recv_oct", now.Received, before.Received, span)
			counted(o, "send_oct", now.Sent, before.Sent, span)
			v.traffic = r.over(dataRates, "traffic of virtual host "+v.Name, o)
		}
		return v.traffic[name]
	}
}

// hostSettings are the columns that are not statistics.
var hostSettings = []string{
	"name", "description", "tags", "default_queue_type", "metadata", "tracing", "protected_from_deletion", "cluster_state", "group",
	"ignore_transaction_id", "ignore_sequence", "shards",
}

func (r *request) hostColumns() columns[virtualHost] {
	all := hostColumns.unlessStatsDisabled(r, hostSettings...)
	if !r.api.hasGroups() {
		return all
	}
	known := make(columns[virtualHost], len(all)) // the statistics of a missing group are unknown, not 0
	for name, get := range all {
		known[name] = func(r *request, v *virtualHost) any {
			switch {
			case slices.Contains(hostSettings, name):
				return get(r, v)
			case v.Remote || v.incomplete:
				return absent{}
			}
			return v.withOthers(name, get(r, v))
		}
	}
	return known
}

var hostColumns = columns[virtualHost]{
	"name":                    func(_ *request, v *virtualHost) any { return v.Name },
	"description":             func(_ *request, v *virtualHost) any { return v.Description },
	"tags":                    func(_ *request, v *virtualHost) any { return listOf(v.Tags) },
	"default_queue_type":      func(r *request, v *virtualHost) any { return r.withDefaultType(v.VHost).DefaultQueueType },
	"metadata":                func(r *request, v *virtualHost) any { return metadata(r.withDefaultType(v.VHost)) },
	"tracing":                 func(_ *request, v *virtualHost) any { return v.Tracing },
	"protected_from_deletion": func(_ *request, v *virtualHost) any { return v.Protected },
	"ignore_transaction_id":   func(r *request, v *virtualHost) any { return r.headersOf(&v.VHost).TransactionID != access.HeaderOn },
	"ignore_sequence":         func(r *request, v *virtualHost) any { return r.headersOf(&v.VHost).Sequence != access.HeaderOn },
	"cluster_state":           func(r *request, v *virtualHost) any { return r.nodeStates(&v.VHost) },
	"group":                   func(r *request, v *virtualHost) any { return orAbsent(v.Group, r.api.hasGroups()) },
	"shards":                  func(_ *request, v *virtualHost) any { return orAbsent(len(v.Shards), v.Shards != nil) },
	"message_stats":           func(r *request, v *virtualHost) any { return r.messageStats(v.totals(r)) },
	"messages":                total("messages"), "messages_details": total("messages_details"),
	"messages_ready": total("messages_ready"), "messages_ready_details": total("messages_ready_details"),
	"messages_unacknowledged": total("messages_unacknowledged"), "messages_unacknowledged_details": total("messages_unacknowledged_details"),
	"messages_delayed": total("messages_delayed"), "messages_scheduled": total("messages_scheduled"), "messages_retrying": total("messages_retrying"),
	"messages_parked": total("messages_parked"), "blocked_groups": total("blocked_groups"),
	"recv_oct": hostTraffic("recv_oct"), "recv_oct_details": hostTraffic("recv_oct_details"),
	"send_oct": hostTraffic("send_oct"), "send_oct_details": hostTraffic("send_oct_details"),

	"millrace_object_memory":       func(r *request, v *virtualHost) any { return v.memory(r).Objects.Used },
	"millrace_object_memory_limit": func(r *request, v *virtualHost) any { return limitOrNull(v.memory(r).Objects) },
	"millrace_client_memory":       func(r *request, v *virtualHost) any { return v.memory(r).Clients.Used },
	"millrace_client_memory_limit": func(r *request, v *virtualHost) any { return limitOrNull(v.memory(r).Clients) },
}

// memory is zero if the virtual host has just been deleted.
func (v *virtualHost) memory(r *request) monitor.HostMemory {
	if h := r.api.Monitor.Host(v.Name); h != nil {
		return monitor.MemoryOf(h)
	}
	return monitor.HostMemory{}
}

func limitOrNull(a monitor.Account) any {
	if a.Limit == monitor.NoLimit {
		return nil
	}
	return a.Limit
}

// withDefaultType gives a virtual host the broker's default queue type if it has none of its own.
func (r *request) withDefaultType(v access.VHost) access.VHost {
	if v.DefaultQueueType == "" || v.DefaultQueueType == "undefined" {
		v.DefaultQueueType = r.api.Broker.DefaultQueueType().String()
	}
	return v
}

// headersOf returns the settings of a host's headers, with the features that it has inherited. Only the host's own group knows those.
func (r *request) headersOf(v *access.VHost) access.HeaderUses {
	if h := r.api.Monitor.Host(v.Name); h != nil {
		return h.Headers()
	}
	return v.Headers
}

func metadata(v access.VHost) object {
	return object{"description": v.Description, "tags": listOf(v.Tags), "default_queue_type": v.DefaultQueueType}
}

func listHosts(r *request) (any, error) {
	var all []virtualHost
	standsIn := missingIn(r.Header)
	for v := range r.api.Broker.Access().VHosts() {
		if r.listsHost(&v, standsIn) && r.maySee(v.Name) {
			all = append(all, r.newVirtualHost(v))
		}
	}
	return listing[virtualHost]{all, r.hostColumns(), func(v *virtualHost) string { return v.Name }}, nil
}

func showHost(r *request) (any, error) {
	v, ok := r.api.Broker.Access().VHost(r.names["vhost"])
	if !ok {
		return nil, notFound
	}
	return r.hostColumns().object(r, new(r.newVirtualHost(v)), nil), nil
}

func putHost(r *request, b *body) (_ any, err error) {
	v, existed := r.api.Broker.Access().VHost(r.names["name"])
	v.Name = r.names["name"]
	if b.has("description") {
		v.Description = b.text("description")
	}
	if b.has("tags") {
		v.Tags = b.tags("tags")
	}
	if b.has("default_queue_type") {
		if v.DefaultQueueType = b.text("default_queue_type"); v.DefaultQueueType == "undefined" {
			v.DefaultQueueType = ""
		}
		if _, known := policy.ParseType(v.DefaultQueueType); !known && v.DefaultQueueType != "" {
			b.wrong("default_queue_type", "classic, quorum or stream")
		}
	}
	v.Tracing = b.flag("tracing", v.Tracing)
	v.Protected = b.flag("protected_from_deletion", v.Protected)
	if b.has("ignore_transaction_id") {
		v.Headers.TransactionID = access.UseUnless(b.flag("ignore_transaction_id", true))
	}
	if b.has("ignore_sequence") {
		v.Headers.Sequence = access.UseUnless(b.flag("ignore_sequence", true))
	}
	if v.Shards, err = shardsOfHost(b, v, existed); err != nil {
		return nil, cmp.Or(b.fault, err)
	}
	if v.Group, err = r.groupOfHost(b, v, existed); b.fault != nil || err != nil {
		return nil, cmp.Or(b.fault, err)
	}
	changes := []access.Change{access.PutVHost{VHost: v}}
	if _, known := r.api.Broker.Access().UserOf(r.user.Identity()); known && !existed { // as in RabbitMQ, its creator may use it
		changes = append(changes, access.SetPermission{Permission: access.Permission{User: r.user.Name, VHost: v.Name, Configure: ".*", Write: ".*", Read: ".*"}})
	}
	return done{created: !existed}, r.changeChecked(changes...)
}

// groupOfHost returns the group that a request gives a virtual host.
func (r *request) groupOfHost(b *body, v access.VHost, existed bool) (int, error) {
	switch group := b.number("group", int64(v.Group)); {
	case existed && group != int64(v.Group):
		return 0, badRequest(fmt.Sprintf("virtual host '%s' is in group %d, and cannot move to another", v.Name, v.Group))
	case existed:
		return v.Group, nil
	case !b.has("group") && r.api.hasGroups():
		return access.AnyGroup, nil
	default:
		return int(group), r.api.checkGroup(group)
	}
}

func (r *request) namedHost() (access.VHost, error) {
	v, ok := r.api.Broker.Access().VHost(r.names["name"])
	if !ok {
		return v, notFound
	}
	return v, nil
}

func (r *request) deletableHost() (access.VHost, error) {
	v, err := r.namedHost()
	if err == nil && v.Protected {
		err = &failure{http.StatusPreconditionFailed, "precondition_failed", "Refusing to delete virtual host '" + v.Name + "' because it is protected from deletion"}
	}
	return v, err
}

func deleteHost(r *request) (any, error) {
	v, err := r.deletableHost()
	if err != nil {
		return nil, err
	}
	return done{}, r.change(access.DeleteVHost{Name: v.Name})
}

// startHost only checks that the virtual host exists, because it runs as long as it does.
func startHost(r *request) (any, error) {
	_, err := r.namedHost()
	return done{}, err
}

func protectHost(r *request) (any, error)   { return r.protect(true) }
func unprotectHost(r *request) (any, error) { return r.protect(false) }

func (r *request) protect(on bool) (any, error) {
	v, err := r.namedHost()
	if err != nil {
		return nil, err
	}
	v.Protected = on
	return done{}, r.change(access.PutVHost{VHost: v})
}

func listHostLimits(r *request) (any, error) {
	s := r.api.Broker.Access()
	all := []object{}
	for v := range s.VHosts() {
		if l := s.VHostLimits(v.Name); len(l) > 0 && r.seesVHost(v.Name) {
			all = append(all, object{"vhost": v.Name, "value": limitsObject(l)})
		}
	}
	return all, nil
}

func setHostLimit(r *request) (any, error) {
	if _, err := r.namedHost(); err != nil {
		return nil, errNoVHost
	}
	n, err := r.limitValue()
	if err != nil {
		return nil, err
	}
	l := with(r.api.Broker.Access().VHostLimits(r.names["name"]), r.names["limit"], n)
	return done{}, r.setHostLimits(r.names["name"], l)
}

// setHostLimits words a refusal like that of a parameter, which the limits are in RabbitMQ.
func (r *request) setHostLimits(vhost string, l access.Limits) error {
	change := access.SetVHostLimits{VHost: vhost, Limits: l}
	if _, err := r.api.Broker.Access().ValidWith(change); err != nil {
		return invalidParameter(errors.New(inWords(err)))
	}
	return r.change(change)
}

func clearHostLimit(r *request) (any, error) {
	if _, err := r.namedHost(); err != nil {
		return nil, errNoVHost
	}
	l := with(r.api.Broker.Access().VHostLimits(r.names["name"]), r.names["limit"], -1)
	return done{}, r.changeChecked(access.SetVHostLimits{VHost: r.names["name"], Limits: l})
}
