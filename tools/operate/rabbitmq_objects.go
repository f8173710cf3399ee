package operate

import (
	"fmt"
	"net/http"

	"github.com/millrace-mq/millrace/tools/wholefile"
)

var ctlObjects = []ctlCommand{
	{"list_queues", "[column…]", "queue ls", "Timeout: 60.0 seconds ...\nListing queues for vhost $p ...", listing("/api/queues/$p", "name", "messages")},
	{"list_exchanges", "[column…]", "exchange ls", "Listing exchanges for vhost $p ...", listing("/api/exchanges/$p", "name", "type")},
	{"list_bindings", "[column…]", "binding ls", "Listing bindings for vhost $p ...", listing("/api/bindings/$p", "source_name", "source_kind", "destination_name", "destination_kind", "routing_key", "arguments")},
	{"list_connections", "[column…]", "connection ls", "Listing connections ...", listing("/api/connections", "user", "peer_host", "peer_port", "state")},
	{"list_channels", "[column…]", "connection ls", "Listing channels ...", listing("/api/channels", "pid", "user", "consumer_count", "messages_unacknowledged")},
	{
		"list_consumers", "[column…]", "consumer ls", "Listing consumers in vhost $p ...",
		listing("/api/consumers/$p", "queue_name", "channel_pid", "consumer_tag", "ack_required", "prefetch_count", "active", "arguments"),
	},
	{
		"purge_queue", "<queue>", "queue purge", "Purging queue '$1' in vhost '$p' ...",
		missing(changing(http.MethodDelete, "/api/queues/$p/$1/contents", nil), codeData, "Object (queue, stream, exchange, etc) '$1' was not found in virtual host '$p'"),
	},
	{"delete_queue", "<queue>", "queue delete", "Deleting queue '$1' on vhost '$p' ...", missing(func(c *ctl) error {
		return changing(http.MethodDelete, fmt.Sprintf("/api/queues/$p/$1?if-empty=%t&if-unused=%t", c.flags.ifEmpty, c.flags.ifUnused), nil)(c)
	}, codeUsage, "Queue not found")},
	{"close_connection", "<name> [explanation]", "connection close", "Closing connection $1 ...", missing(changing(http.MethodDelete, "/api/connections/$1", nil), codeUnavailable, "not_found")},
	{"close_all_connections", "[explanation]", "connection close", "Closing all connections in vhost $p ...", closeAll},
	{"close_all_user_connections", "<username> [explanation]", "connection close --user", "Closing connections of user $1 ...", changing(http.MethodDelete, "/api/connections/username/$1", nil)},
	{"set_policy", "<name> <pattern> <definition>", "policy set", `Setting policy "$1" for pattern "$2" to "$3" for vhost "$p" ...`, setPolicy("policies")},
	{"clear_policy", "<name>", "policy delete", `Clearing policy "$1" on vhost "$p" ...`, missing(changing(http.MethodDelete, "/api/policies/$p/$1", nil), codeUnavailable, "Parameter does not exist")},
	{"list_policies", "", "policy ls", `Listing policies for vhost "$p" ...`, listing("/api/policies/$p", "vhost", "name", "pattern", "apply-to", "definition", "priority")},
	{"set_operator_policy", "<name> <pattern> <definition>", "policy set --operator", `Setting operator policy override "$1" for pattern "$2" to "$3" for vhost "$p" ...`, setPolicy("operator-policies")},
	{
		"clear_operator_policy", "<name>", "policy delete --operator", `Clearing operator policy "$1" on vhost "$p" ...`,
		missing(changing(http.MethodDelete, "/api/operator-policies/$p/$1", nil), codeUnavailable, "Parameter does not exist"),
	},
	{"list_operator_policies", "", "policy ls --operator", `Listing operator policy overrides for vhost "$p" ...`, listing("/api/operator-policies/$p", "vhost", "name", "pattern", "apply-to", "definition", "priority")},
	{"export_definitions", "[file]", "definitions export", "", exportDefinitions},
	{"import_definitions", "[file]", "definitions import", "Importing definitions ...", importDefinitions},
}

func setPolicy(kind string) func(*ctl) error {
	return changing(http.MethodPut, "/api/"+kind+"/$p/$1", func(c *ctl) (any, error) {
		definition, err := jsonArgument(c, 2)
		return object{"pattern": c.args[1], "definition": definition, "priority": c.flags.priority, "apply-to": c.flags.applyTo}, err
	})
}

func closeAll(c *ctl) error {
	var all []object
	at := path("vhosts", c.flags.vhost, "connections")
	if c.flags.global {
		at = path("connections")
	}
	if err := c.ask(http.MethodGet, at, nil, &all); err != nil {
		return err
	}
	for _, o := range all {
		if err := c.ask(http.MethodDelete, path("connections", o.text("name")), nil, nil); err != nil && !isMissing(err) { // it may have closed meanwhile
			return err
		}
	}
	return nil
}

func exportDefinitions(c *ctl) error { return c.exportFrom(path("definitions")) }

func (c *ctl) exportFrom(at string) error {
	var data []byte
	if err := c.ask(http.MethodGet, at, nil, &data); err != nil {
		return err
	}
	if len(c.args) > 0 && c.args[0] != "-" {
		return wholefile.WriteSecret(c.args[0], data)
	}
	_, err := fmt.Fprintln(c.streams.Out, string(data))
	return err
}

func importDefinitions(c *ctl) error { return c.importTo(path("definitions")) }

func (c *ctl) importTo(at string) error {
	data, err := readDefinitions(c.args, c.streams.In)
	if err != nil {
		return failed(codeData, "%s", err)
	}
	return c.ask(http.MethodPost, at, data, nil)
}
