package operate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
)

const adminPolicyColumns = "vhost name apply-to definition pattern priority"

// adminKinds has the API paths of one object and of all, and the default columns. A variable in a path is a required field.
var adminKinds = map[string]struct{ one, all, columns string }{
	"binding":          {"bindings/$vhost/e/$source/$destination_type/$destination", "bindings", "source destination routing_key"},
	"exchange":         {"exchanges/$vhost/$name", "exchanges", "name type"},
	"global_parameter": {"global-parameters/$name", "global-parameters", "name value"},
	"operator_policy":  {"operator-policies/$vhost/$name", "operator-policies", adminPolicyColumns},
	"parameter":        {"parameters/$component/$vhost/$name", "parameters", "vhost name component value"},
	"permission":       {"permissions/$vhost/$user", "permissions", "user vhost configure read write"},
	"policy":           {"policies/$vhost/$name", "policies", adminPolicyColumns},
	"queue":            {"queues/$vhost/$name", "queues", "name messages"},
	"user":             {"users/$name", "users", "name hashing_algorithm password_hash tags"},
	"user_limit":       {"user-limits/$user/$name", "user-limits", "user value"},
	"vhost":            {"vhosts/$name", "vhosts", "name messages"},
	"vhost_limit":      {"vhost-limits/$vhost/$name", "vhost-limits", "vhost value"},

	"channel":                    {"", "channels", "name user"},
	"connection":                 {"", "connections", "name user channels"},
	"consumer":                   {"", "consumers", "consumer_tag queue.name"},
	"deprecated_feature":         {"", "deprecated-features", "name"},
	"deprecated_features_in_use": {"", "deprecated-features/used", "name"},
	"feature_flag":               {"", "feature-flags", "name state stability"},
	"node":                       {"", "nodes", "name type mem_used"},
	"user_connection":            {"", "connections/username/$user", "name user vhost"},
}

func declarableKinds() string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(adminKinds)), func(kind string) bool { return adminKinds[kind].one == "" }), ", ")
}

// request fills in the fields of a path, and sends a request to it.
func (a *admin) request(method, at string, in, out any) error {
	var names []string
	at = os.Expand(at, func(name string) string {
		names = append(names, name)
		return url.PathEscape(a.fields.text(name))
	})
	if err := a.need(names...); err != nil {
		return err
	}
	return a.ask(method, "/api/"+at, in, out)
}

func adminRequest(method, at string) func(*admin) error {
	return func(a *admin) error { return a.request(method, at, nil, nil) }
}

func (a *admin) declareObject() (err error) {
	if err := a.decodeFields(); err != nil {
		return err
	}
	method, fields := http.MethodPut, a.fields
	switch a.kind {
	case "vhost":
		return a.report("declared", a.declareVHost())
	case "binding":
		method = http.MethodPost
		setDestinationType(fields)
	case "exchange":
		fields["type"] = cmp.Or(fields.text("type"), "direct")
	case "policy", "operator_policy":
		fields["apply-to"] = cmp.Or(fields.text("apply_to"), "all")
	case "queue":
		err = setQueueType(fields)
	case "user":
		err = completeUser(fields)
	}
	if err != nil {
		return err
	}
	return a.report("declared", a.request(method, adminKinds[a.kind].one, fields, nil))
}

// setDestinationType abbreviates a binding's destination type for its path.
func setDestinationType(fields object) {
	fields["destination_type"] = map[string]string{"": "q", "queue": "q", "exchange": "e"}[fields.text("destination_type")]
}

func setQueueType(fields object) error {
	kind := cmp.Or(fields.text("queue_type"), fields.text("type"))
	if kind == "" {
		return nil
	}
	arguments := map[string]json.RawMessage{}
	if text, ok := fields["arguments"].(json.RawMessage); ok && (json.Unmarshal(text, &arguments) != nil || arguments == nil) {
		return failed(codeData, "arguments must be a JSON object")
	}
	arguments["x-queue-type"], _ = json.Marshal(kind) // a string always encodes
	fields["arguments"] = arguments
	return nil
}

// completeUser adds the fields that the API requires, and hashes the password if an algorithm is named.
func completeUser(fields object) (err error) {
	fields["tags"] = fields.text("tags")
	algorithm, password := fields.text("hashing_algorithm"), fields.text("password")
	if algorithm == "" {
		return nil
	}
	if fields["hashing_algorithm"] = hashingPrefix + hashName(algorithm); password != "" {
		delete(fields, "password")
		fields["password_hash"], err = saltedHash(algorithm, password)
	}
	return err
}

// declareVHost gives the creator full permissions. The API does that itself, but the control socket has no login.
func (a *admin) declareVHost() error {
	existing := a.request(http.MethodGet, "vhosts/$name", nil, nil)
	if existing != nil && !isMissing(existing) {
		return existing
	}
	if err := a.request(http.MethodPut, "vhosts/$name", a.fields, nil); err != nil || existing == nil || a.chosen.Remote {
		return err
	}
	// RabbitMQ's image makes its default user the default login.
	creator := cmp.Or(a.option("username"), os.Getenv("RABBITMQ_DEFAULT_USER"), "guest")
	if user, err := a.find(a, path("users", creator)); user == nil {
		return err
	}
	return a.ask(http.MethodPut, path("permissions", a.fields.text("name"), creator), object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
}

func (a *admin) deleteObject() error {
	at := adminKinds[a.kind].one
	if a.kind == "binding" {
		if err := setPropertiesKey(a.fields); err != nil {
			return err
		}
		setDestinationType(a.fields)
		at += "/$properties_key"
	}
	err := a.request(http.MethodDelete, at, nil, nil)
	if isMissing(err) && a.isOn("idempotently") {
		return nil
	}
	return a.report("deleted", err)
}

// setPropertiesKey names a binding as the API does. Version 1 is given that name, and version 2 the routing key.
func setPropertiesKey(fields object) error {
	if arguments := fields.text("arguments"); arguments != "" && arguments != "{}" {
		return failed(codeUsage, "name a binding that has arguments by properties_key=KEY; 'list bindings properties_key' shows the keys")
	}
	fields["properties_key"] = cmp.Or(fields.text("properties_key"), api.PropertiesKey(fields.text("routing_key")))
	return nil
}

// deleteVHosts deletes and lists the virtual hosts that match a pattern, except the default one.
func (a *admin) deleteVHosts() (faults error) {
	if !a.isOn("approve") && !a.isOn("dry-run") && !a.isOn("non-interactive") {
		return failed(codeUsage, "this command needs --approve or --dry-run")
	}
	var all, deleted []object
	pattern, err := regexp.Compile(a.fields.text("name_pattern"))
	if err := cmp.Or(err, a.need("name_pattern"), a.get(&all, "vhosts")); err != nil {
		return err
	}
	for _, v := range all {
		name := v.text("name")
		if name == "/" || !pattern.MatchString(name) || faults != nil && a.isOn("fail-fast") {
			continue
		}
		if !a.isOn("dry-run") {
			if err := a.ask(http.MethodDelete, path("vhosts", name), nil, nil); err != nil && !isMissing(err) {
				faults = errors.Join(faults, err)
				continue
			}
		}
		deleted = append(deleted, v)
	}
	return errors.Join(faults, a.print(deleted, "name"))
}

// definitionsPath also makes --file the argument. Version 1 selects one virtual host by --vhost, and version 2 by the verb.
func (a *admin) definitionsPath() string {
	isV1 := len(a.args) > 0
	if file := a.option("file"); file != "" {
		a.args = []string{file}
	}
	if strings.HasSuffix(a.verb, "_vhost") || isV1 && a.option("vhost") != "" {
		return path("definitions", a.fields.text("vhost"))
	}
	return path("definitions")
}

func (a *admin) importFile() error {
	at := a.definitionsPath()
	if len(a.args) == 0 && !a.isOn("stdin") {
		return failed(codeUsage, "name a file, or use --stdin")
	}
	return a.importTo(at)
}

func (a *admin) exportFile() error { return a.exportFrom(a.definitionsPath()) }

func (a *admin) printHash() error {
	password, err := a.password(0)
	if err != nil {
		return err
	}
	hash, err := saltedHash(cmp.Or(a.fields.text("hashing_algorithm"), "sha256"), password)
	if err == nil {
		_, err = fmt.Fprintln(a.streams.Out, hash)
	}
	return err
}
