package admin

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// export is a definitions file that is being written.
type export object

// contentLists are the lists of an export that have the contents of virtual hosts.
var contentLists = []string{"parameters", "policies", "exchanges", "queues", "bindings"}

// newExport returns an export with empty lists.
func (r *request) newExport(lists ...string) export {
	e := export{"rabbit_version": rabbitmqVersion, "rabbitmq_version": rabbitmqVersion, "product_name": "Millrace", "product_version": r.api.Version}
	for _, name := range append(lists, contentLists...) {
		e[name] = []object{}
	}
	return e
}

func (e export) add(list string, o object) {
	e[list] = append(e[list].([]object), definitions.Export(o))
}

// exportAll exports the definitions of the whole broker (DEF-01, DEF-02).
func exportAll(r *request) (any, error) {
	s, e := r.api.Broker.Access(), export{}
	if isPart(r.Request) {
		for _, name := range contentLists {
			e[name] = []object{}
		}
	} else {
		e = r.exportDirectory(s)
	}
	hosts := slices.SortedFunc(slices.Values(r.api.Broker.Hosts()), func(a, b *state.Host) int { return strings.Compare(a.Name, b.Name) })
	for _, h := range hosts {
		exportContents(h, s, func(list string, o object) {
			o["vhost"] = h.Name
			e.add(list, o)
		})
	}
	return object(e), nil
}

// exportDirectory exports the users, the virtual hosts without their contents, and the global parameters.
func (r *request) exportDirectory(s *access.State) export {
	e := r.newExport("users", "vhosts", "permissions", "topic_permissions")
	globals := r.globals(s)
	slices.SortFunc(globals, func(a, b object) int { return strings.Compare(a["name"].(string), b["name"].(string)) })
	e["global_parameters"] = globals
	for u := range s.Users() {
		e.add("users", r.userObject(s, u))
	}
	for v := range s.VHosts() {
		o := r.exportedSettings(v)
		if o["name"] = v.Name; v.Shards != nil {
			o["shards"] = len(v.Shards)
		} else if r.api.hasGroups() {
			o["group"] = v.Group
		}
		e.add("vhosts", o)
	}
	for p := range s.Permissions() {
		e.add("permissions", permissionObject(p))
	}
	for p := range s.TopicPermissions() {
		e.add("topic_permissions", object{"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Write, "read": p.Read})
	}
	return e
}

// exportHost exports one virtual host. The objects do not name it, so they can be imported into another (DEF-03).
func exportHost(r *request) (any, error) {
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	s, e := r.api.Broker.Access(), r.newExport()
	v, _ := s.VHost(h.Name)
	maps.Copy(e, r.exportedSettings(v))
	e["rabbitmq_definition_format"], e["original_vhost_name"] = "single_virtual_host", h.Name
	exportContents(h, s, e.add)
	return object(e), nil
}

// exportedSettings returns the settings of a virtual host. Its limits are exported as a parameter.
func (r *request) exportedSettings(v access.VHost) object {
	meta := metadata(r.withDefaultType(v))
	if v.Protected {
		meta["protected_from_deletion"] = true
	}
	if uses := r.headersOf(&v); uses != (access.HeaderUses{}) {
		meta["ignore_transaction_id"], meta["ignore_sequence"] = uses.TransactionID != access.HeaderOn, uses.Sequence != access.HeaderOn
	}
	return object{
		"description": v.Description, "tags": listOf(v.Tags), "default_queue_type": meta["default_queue_type"], "metadata": meta,
		"limits": []object{}, "tracing": v.Tracing,
	}
}

// exportContents exports what a virtual host contains, except exclusive queues and predeclared exchanges (DEF-03).
func exportContents(h *state.Host, s *access.State, add func(list string, o object)) {
	i := h.Inventory()
	exportQueues(&i, add)
	if shard, _ := h.Shard(); shard > 0 { // the first shard exports what they share
		return
	}
	if l := s.VHostLimits(h.Name); len(l) > 0 {
		add("parameters", object{"component": hostLimits, "name": hostLimitsName, "value": limitsObject(l)})
	}
	for _, p := range i.Policies.List(false) {
		o := exportedPolicy(p)
		o["name"] = p.Name
		if p.Author != "" {
			author, _ := access.ParseSavedLogin([]byte(p.Author)) // a damaged one has no name, which an import refuses
			o["owner"] = definitions.ExportOwner(s, author)
		}
		add("policies", o)
	}
	for _, p := range i.Policies.List(true) {
		add("parameters", object{"component": operatorPolicies, "name": p.Name, "value": definitions.Export(exportedPolicy(p))})
	}
	for p := range s.SortedParameters(h.Name) {
		add("parameters", exportedBridge(s, p))
	}
	for x := range i.Exchanges() {
		if x.Name != "" && !state.IsReserved(x.Name) {
			add("exchanges", object{
				"name": x.Name, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal, "arguments": amqp.Table(x.Arguments),
			})
		}
	}
}

// exportQueues exports the queues that outlast their clients, and the bindings.
func exportQueues(i *state.Inventory, add func(list string, o object)) {
	temporary := make(map[string]bool) // queues that end with their clients
	for name, q := range i.Queues() {
		if q.Exclusive || q.ServerNamed && q.Arguments[bridge.ShovelArgument] != nil || topology.IsTransientSubscription(&q.Declaration) {
			temporary[name] = true
		} else {
			add("queues", exportedQueue(q))
		}
	}
	for b := range i.Bindings() {
		if b.Suspended { // an import would make it work
			continue
		}
		if b.DestinationKind == router.ToExchange || !temporary[b.Destination] {
			add("bindings", object{
				"source": b.Source, "destination": b.Destination, "destination_type": b.DestinationKind.String(), "routing_key": b.Key,
				"arguments": amqp.Table(b.Arguments),
			})
		}
	}
}

func exportedPolicy(p policy.Policy) object {
	return object{"pattern": p.Pattern, "apply-to": string(p.ApplyTo), "priority": p.Priority, "definition": amqp.Table(p.Definition)}
}

// exportedQueue always includes x-queue-type, because RabbitMQ ignores "type" and would apply the virtual host's default.
func exportedQueue(q *queue.Queue) object {
	arguments := amqp.Table(queue.TypedArguments(&q.Declaration))
	o := object{"name": q.Name, "durable": q.Durable, "auto_delete": q.AutoDelete, "type": q.Type(), "arguments": arguments}
	if len(arguments) > len(q.Arguments) {
		o["implicit_type"] = true
	}
	if state.Facts("", &q.Declaration).ServerNamed {
		o["server_named"] = true
	}
	return o
}

// file returns the uploaded definitions, from the body or a form (DEF-05).
func (r *request) file() ([]byte, error) {
	data, err := r.raw()
	if err != nil {
		return nil, err
	}
	kind, parameters, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/form-data" {
		return data, r.admitJSON(data)
	}
	form := multipart.NewReader(bytes.NewReader(data), parameters["boundary"])
	for {
		part, err := form.NextPart()
		if errors.Is(err, io.EOF) {
			return nil, badRequest("the form has no field named file")
		}
		if err != nil {
			return nil, badRequest("invalid form: " + err.Error())
		}
		if part.FormName() == "file" {
			content, err := io.ReadAll(part)
			if err != nil {
				return nil, badRequest("invalid form: " + err.Error())
			}
			content = textfile.Decode(content)
			return content, r.admitJSON(content)
		}
	}
}

func importAll(r *request) (any, error) { return r.importInto("") }

// importHost imports into the virtual host in the path, whichever hosts the file names.
func importHost(r *request) (any, error) {
	if _, ok := r.api.Broker.Access().VHost(r.names["vhost"]); !ok {
		return nil, notFound
	}
	return r.importInto(r.names["vhost"])
}

func (r *request) importInto(vhost string) (any, error) {
	data, err := r.file()
	if err != nil {
		return nil, err
	}
	d, err := definitions.ParseInto(vhost, "definitions", data)
	if err == nil {
		err = r.api.checkImportedBridges(d)
	}
	switch registry := r.api.Broker.Registry(); {
	case err != nil:
	case r.proposal != nil:
		r.proposal.Proposal, err = registry.ProposeDefinitions(d, !isPart(r.Request))
		r.proposal.file = d
	default:
		d.Warn = func(lines []string) { r.skipped = slices.Concat(d.Skipped.Lines(), lines) }
		if r.planNumber != 0 {
			d.By = r.author()
		}
		err = registry.ApplyDefinitions(d, nil)
	}
	if faults, ok := errors.AsType[*definitions.Faults](err); ok {
		return nil, badRequest(faults.Error())
	}
	return done{}, err
}
