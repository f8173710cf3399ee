package operate

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"time"

	"github.com/millrace-mq/millrace/tools/wholefile"
)

var ctlObjects = []ctlCommand{
	{"list_queues", "[column…]", "queue ls", "", listQueues},
	{"list_exchanges", "[column…]", "exchange ls", "Listing exchanges for vhost $p ...", listing("/api/exchanges/$p", "name", "type")},
	{"list_bindings", "[column…]", "binding ls", "Listing bindings for vhost $p...", listing("/api/bindings/$p", "source_name", "source_kind", "destination_name", "destination_kind", "routing_key", "arguments")},
	{"list_connections", "[column…]", "connection ls", "Listing connections ...", listing("/api/connections", "user", "peer_host", "peer_port", "state")},
	{"list_channels", "[column…]", "connection ls", "Listing channels ...", listing("/api/channels", "pid", "user", "consumer_count", "messages_unacknowledged")},
	{
		"list_consumers", "[column…]", "consumer ls", "Listing consumers in vhost $p ...",
		listing("/api/consumers/$p", "queue_name", "channel_pid", "consumer_tag", "ack_required", "prefetch_count", "active", "arguments"),
	},
	{"purge_queue", "<queue>", "queue purge", "Purging queue '$1' in vhost '$p' ...", ofQueue(changing(http.MethodDelete, "/api/queues/$p/$1/contents", nil))},
	{"delete_queue", "<queue>", "queue delete", "", missing(deleteOneQueue, codeUsage, "No such queue was found")},
	{"close_connection", "<name> [explanation]", "connection close", "Closing connection $1, reason: $2...", ifPresent(changing(http.MethodDelete, "/api/connections/$1", nil))},
	{"close_all_connections", "[explanation]", "connection close", "", closeAll},
	{"close_all_user_connections", "<username> [explanation]", "connection close --user", "Closing connections of user $1, reason: $2...", changing(http.MethodDelete, "/api/connections/username/$1", nil)},
	{"set_policy", "<name> <pattern> <definition>", "policy set", `Setting policy "$1" for pattern "$2" to "$3" with priority "$r" for vhost "$p" ...`, setPolicy("policies")},
	{"clear_policy", "<name>", "policy delete", `Clearing policy "$1" on vhost "$p" ...`, missing(changing(http.MethodDelete, "/api/policies/$p/$1", nil), codeUnavailable, "Parameter does not exist")},
	{"list_policies", "", "policy ls", `Listing policies for vhost "$p" ...`, fixedListing("/api/policies/$p", "vhost", "name", "pattern", "apply-to", "definition", "priority")},
	{"set_operator_policy", "<name> <pattern> <definition>", "policy set --operator", `Setting operator policy override "$1" for pattern "$2" to "$3" with priority "$r" for vhost "$p" ...`, setPolicy("operator-policies")},
	{
		"clear_operator_policy", "<name>", "policy delete --operator", `Clearing operator policy "$1" on vhost "$p" ...`,
		missing(changing(http.MethodDelete, "/api/operator-policies/$p/$1", nil), codeUnavailable, "Parameter does not exist"),
	},
	{"list_operator_policies", "", "policy ls --operator", `Listing operator policy overrides for vhost "$p" ...`, fixedListing("/api/operator-policies/$p", "vhost", "name", "pattern", "apply-to", "definition", "priority")},
	{"export_definitions", "[file]", "definitions export", "", exportDefinitions},
	{"import_definitions", "[file]", "definitions import", "", importDefinitions},
}

func setPolicy(kind string) func(*ctl) error {
	return inVHost(inWords(changing(http.MethodPut, "/api/"+kind+"/$p/$1", func(c *ctl) (any, error) {
		definition, err := jsonArgument(c, 2)
		return object{"pattern": c.args[1], "definition": definition, "priority": c.flags.priority, "apply-to": c.flags.applyTo}, err
	})))
}

// ofQueue is for a command whose first argument must be a queue.
func ofQueue(do func(*ctl) error) func(*ctl) error {
	return func(c *ctl) error {
		if err := do(c); !isMissing(err) {
			return err
		}
		return &coded{codeData, "Object (queue, stream, exchange, etc) was not found"}
	}
}

func listQueues(c *ctl) error {
	c.announce(fmt.Sprintf("Timeout: %.1f seconds ...\nListing queues for vhost %s ...", c.limit(time.Minute).Seconds(), c.flags.vhost))
	all, err := c.rows(path("queues", c.flags.vhost))
	if err != nil && !isMissing(err) {
		return err
	}
	if c.isOn("offline") { // a queue that the API lists has a leader
		all = nil
	}
	return c.table(all, "name", "messages")
}

func deleteOneQueue(c *ctl) error {
	empty, unused := c.flags.ifEmpty, c.flags.ifUnused
	conditions := onlyIf(empty, "if queue is empty ") + onlyIf(empty && unused, "and ") + onlyIf(unused, "if queue is unused ")
	c.announce(c.expand("Deleting queue '$1' on vhost '$p' " + conditions + "..."))
	at := path("queues", c.flags.vhost, c.args[0])
	var q object
	if err := c.ask(http.MethodGet, at, nil, &q); err != nil {
		return err
	}
	err := c.ask(http.MethodDelete, fmt.Sprintf("%s?if-empty=%t&if-unused=%t", at, empty, unused), nil, nil)
	if answer, ok := errors.AsType[*refused](err); ok && answer.status == http.StatusBadRequest {
		return failed(codeUnavailable, "{:amqp_error, :precondition_failed, ~c%q, :none}", answer.reason)
	} else if err != nil {
		return err
	}
	return c.message(fmt.Sprintf("Queue was successfully deleted with %.0f ready messages", q.number("messages_ready")))
}

func closeAll(c *ctl) error {
	var all []object
	at, which := path("vhosts", c.flags.vhost, "connections"), "in vhost $p"
	if c.flags.global {
		at, which = path("connections"), "to node $n (across all vhosts)"
	}
	c.announce(c.expand("Closing all connections " + which + ", reason: $1..."))
	if err := c.ask(http.MethodGet, at, nil, &all); err != nil {
		return err
	}
	for _, o := range all {
		if err := c.ask(http.MethodDelete, path("connections", o.text("name")), nil, nil); err != nil && !isMissing(err) { // it may have closed meanwhile
			return err
		}
	}
	closed := fmt.Sprintf("Closed %d connections", len(all))
	return c.value(closed, closed)
}

func exportDefinitions(c *ctl) error {
	if len(c.args) > 0 && c.args[0] != "-" {
		c.announce(c.expand(`Exporting definitions in JSON to a file at "$1" ...`))
		c.flags.formatter = "" // RabbitMQ prints no JSON result here
	}
	return c.exportFrom(path("definitions"))
}

func (c *ctl) exportFrom(at string) error {
	var data []byte
	if err := c.ask(http.MethodGet, at, nil, &data); err != nil {
		return err
	}
	if len(c.args) > 0 && c.args[0] != "-" {
		return wholefile.WriteBytes(c.args[0], data)
	}
	_, err := fmt.Fprintln(c.streams.Out, string(data))
	return err
}

func importDefinitions(c *ctl) error {
	if len(c.args) > 0 && c.args[0] != "-" {
		if _, err := os.Stat(c.args[0]); errors.Is(err, fs.ErrNotExist) {
			return &coded{codeData, c.expand("Error (argument validation): Bad argument: File $1 does not exist")}
		}
		c.announce(c.expand(`Importing definitions in JSON from a file at "$1" ...`))
	}
	return c.importTo(path("definitions"))
}

func (c *ctl) importTo(at string) error {
	data, err := readDefinitions(c.args, c.streams.In)
	if err != nil {
		return failed(codeData, "%s", err)
	}
	return c.ask(http.MethodPost, at, data, nil)
}
