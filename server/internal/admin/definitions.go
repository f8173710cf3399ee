package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"strings"

	"github.com/millrace-mq/millrace/internal/textfile"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// exportAll tells all that lasts (DEF-01, DEF-02).
func exportAll(r *request) (any, error) {
	s := r.api.Broker.Access()
	o := object{
		"rabbit_version": rabbitmqVersion, "rabbitmq_version": rabbitmqVersion, "product_name": "Millrace", "product_version": r.api.Version,
		"users": []object{}, "vhosts": []object{}, "permissions": []object{}, "topic_permissions": []object{}, "parameters": []object{},
		"global_parameters": r.globals(s),
	}
	add := func(name string, one object) { o[name] = append(o[name].([]object), one) }
	for u := range s.Users() {
		add("users", r.userObject(s, u))
	}
	for v := range s.VHosts() {
		add("vhosts", object{
			"name": v.Name, "description": v.Description, "tags": listOf(v.Tags), "default_queue_type": defaultType(v), "metadata": metadata(v), "limits": []object{},
			"tracing": v.Tracing,
		})
		if l := s.VHostLimits(v.Name); len(l) > 0 {
			add("parameters", object{"vhost": v.Name, "component": hostLimits, "name": hostLimitsName, "value": limitsObject(l)})
		}
	}
	for p := range s.Permissions() {
		add("permissions", permissionObject(p))
	}
	for p := range s.TopicPermissions() {
		add("topic_permissions", object{"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Write, "read": p.Read})
	}
	for _, name := range []string{"policies", "exchanges", "queues", "bindings"} {
		o[name] = []object{}
	}
	for _, h := range r.api.Broker.Hosts() {
		i := h.Inventory()
		exportInside(h.Name, &i, true, add)
	}
	return o, nil
}

// exportHost tells what is in a virtual host, without saying which: so it can be loaded into another (DEF-03).
func exportHost(r *request) (any, error) {
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	o := object{"rabbit_version": rabbitmqVersion, "rabbitmq_version": rabbitmqVersion, "product_name": "Millrace", "product_version": r.api.Version}
	for _, name := range []string{"parameters", "policies", "exchanges", "queues", "bindings"} {
		o[name] = []object{}
	}
	i := h.Inventory()
	exportInside(h.Name, &i, false, func(name string, one object) { o[name] = append(o[name].([]object), one) })
	return o, nil
}

// exportInside tells what lasts in a virtual host: what is some connection's alone, and what every host has, does not (DEF-03).
func exportInside(vhost string, i *state.Inventory, named bool, add func(string, object)) {
	put := func(list string, one object) {
		if named {
			one["vhost"] = vhost
		}
		add(list, one)
	}
	for _, p := range i.Policies.List(false) {
		o := policyObject(p)
		delete(o, "vhost")
		put("policies", o)
	}
	for _, p := range i.Policies.List(true) {
		put("parameters", object{"component": operatorPolicies, "name": p.Name, "value": policyValue(p)})
	}
	for x := range i.Exchanges() {
		if x.Name != "" && !state.IsReserved(x.Name) {
			put("exchanges", object{
				"name": x.Name, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal, "arguments": plainTable(x.Arguments),
			})
		}
	}
	passing := make(map[string]bool)
	for name, q := range i.Queues() {
		if q.Exclusive {
			passing[name] = true
			continue
		}
		put("queues", object{"name": name, "durable": q.Durable, "auto_delete": q.AutoDelete, "type": q.Type(), "arguments": plainTable(q.Arguments)})
	}
	for b := range i.Bindings() {
		if b.DestinationKind.String() == "queue" && passing[b.Destination] {
			continue
		}
		put("bindings", object{
			"source": b.Source, "destination": b.Destination, "destination_type": b.DestinationKind.String(), "routing_key": plain(b.Key),
			"arguments": plainTable(b.Arguments),
		})
	}
}

// file is the definitions that are sent, be it from a form (DEF-05).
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
			return nil, badRequest("the form cannot be read: " + err.Error())
		}
		if part.FormName() == "file" {
			content, err := io.ReadAll(part)
			if err != nil {
				return nil, badRequest("the form cannot be read: " + err.Error())
			}
			content = textfile.Decode(content)
			return content, r.admitJSON(content)
		}
	}
}

func importAll(r *request) (any, error) {
	data, err := r.file()
	if err != nil {
		return nil, err
	}
	return done{}, r.define(data)
}

func (r *request) define(data []byte) error {
	d, err := definitions.Parse("definitions", data)
	if err == nil {
		err = r.api.Broker.ApplyDefinitions(d, nil)
	}
	if faults, ok := errors.AsType[*definitions.Faults](err); ok {
		return badRequest(faults.Error())
	}
	return err
}

// importHost puts what a file has into the virtual host of the path, whatever host the file says.
func importHost(r *request) (any, error) {
	vhost := r.names["vhost"]
	if _, ok := r.api.Broker.Access().VHost(vhost); !ok {
		return nil, notFound
	}
	data, err := r.file()
	if err != nil {
		return nil, err
	}
	var sent map[string]json.RawMessage
	if err := json.Unmarshal(data, &sent); err != nil {
		return nil, badRequest("not_json: " + err.Error())
	}
	inside := make(map[string]any)
	for _, name := range []string{"parameters", "policies", "exchanges", "queues", "bindings"} {
		if len(sent[name]) == 0 {
			continue
		}
		var list []map[string]json.RawMessage
		if err := json.Unmarshal(sent[name], &list); err != nil {
			return nil, badRequest(name + " is not a list of objects: " + strings.TrimPrefix(err.Error(), "json: "))
		}
		named, err := json.Marshal(vhost)
		if err != nil {
			return nil, err
		}
		for _, one := range list {
			if one != nil {
				one["vhost"] = named
			}
		}
		inside[name] = list
	}
	whole, err := json.Marshal(inside)
	if err != nil {
		return nil, err
	}
	return done{}, r.define(whole)
}
