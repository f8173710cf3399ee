package operate

import (
	"fmt"
	"net/http"
	"slices"
)

// ctlSettings are the commands for runtime settings and diagnostics.
var ctlSettings = []ctlCommand{
	{
		"set_parameter", "<component> <name> <value>", "bridge add, limits set, policy set --operator", `Setting runtime parameter "$2" for component "$1" to "$v" in vhost "$p" ...`,
		inVHost(inWords(changing(http.MethodPut, "/api/parameters/$1/$p/$2", valueAt(2)))),
	},
	{
		"clear_parameter", "<component> <name>", "bridge delete, limits clear, policy delete --operator", `Clearing runtime parameter "$2" for component "$1" on vhost "$p" ...`,
		missing(changing(http.MethodDelete, "/api/parameters/$1/$p/$2", nil), codeUnavailable, "Parameter does not exist"),
	},
	{"list_parameters", "", "bridge ls, limits ls, policy ls", "Listing runtime parameters for vhost \"$p\" ...", listParametersOfHost},
	{"set_global_parameter", "<name> <value>", "definitions import", `Setting global runtime parameter "$1" to "$2" ...`, changing(http.MethodPut, "/api/global-parameters/$1", valueAt(1))},
	{
		"clear_global_parameter", "<name>", "definitions import", `Clearing global runtime parameter "$1" ...`,
		missing(changing(http.MethodDelete, "/api/global-parameters/$1", nil), codeUnavailable, "Parameter does not exist"),
	},
	{"list_global_parameters", "", "definitions export", "Listing global runtime parameters ...", listing("/api/global-parameters", "name", "value")},
	{
		"set_cluster_name", "<name>", "definitions import", "Setting cluster name to $1 ...",
		changing(http.MethodPut, "/api/cluster-name", func(c *ctl) (any, error) { return object{"name": c.args[0]}, nil }),
	},
	{"list_user_topic_permissions", "<username>", "topic-permission ls", `Listing topic permissions for user "$1" ...`, topicPermissionsOf},
	{"restart_vhost", "", "health", `Trying to restart vhost '$p' on node '$n' ...`, inVHost(checking("/api/vhosts/$p", "Vhost '$p' is already running on node '$n'", nil))},
	{"list_hashes", "", "user password", "Listing supported hash algorithms ...", func(c *ctl) error {
		return c.value("[sha512,sha256,md5]", []string{"sha512", "sha256", "md5"})
	}},
	{"erlang_version", "", "version", "Asking node $n for its Erlang/OTP version...", overviewField("erlang_full_version")},
	{"log_location", "", "(stderr)", "Log file location(s) on node $n ...", func(c *ctl) error {
		return c.answer("<stderr>", object{"result": "ok", "node_name": c.own, "paths": []string{"<stderr>"}})
	}},
	{"list_unresponsive_queues", "[column…]", "queue ls", "Listing unresponsive queues for vhost $p ...", func(c *ctl) error {
		if err := c.get(nil, "whoami"); err != nil {
			return err
		}
		return c.table(nil)
	}},
	{"memory_breakdown", "", "status", "Reporting memory breakdown on node $l...", memoryOf},
	{"report", "", "status, attention, queue ls", "Reporting server status of node $l ...\n", report},
	{"start_app", "", "serve", "Starting node $n ...", changing(http.MethodGet, "/api/whoami", nil)},
	{"stop_app", "", "(SIGTERM)", "", instead("Millrace has no separate application to stop; use its service manager or 'rabbitmqctl stop'")},
	{"reset", "", "(delete the data folder)", "", instead("to reset a broker, stop it and delete its data folder")},
	{"force_reset", "", "(delete the data folder)", "", instead("to reset a broker, stop it and delete its data folder")},
}

func listParametersOfHost(c *ctl) error {
	all, err := c.rows(path("parameters"))
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(p object) bool { return p.text("vhost") != c.flags.vhost })
	if len(all) == 0 && c.lacks("vhosts", c.flags.vhost) {
		return noVHost(c.flags.vhost)
	}
	return c.fixedTable(all, "component", "name", "value")
}

// report prints the status, the main lists and current problems, for support requests.
func report(c *ctl) error {
	for _, part := range []struct {
		says string
		do   func(*ctl) error
	}{
		{"Status", status},
		{"Virtual hosts", listing("/api/vhosts", "name", "tracing", "messages")},
		{"Connections", listing("/api/connections", "user", "vhost", "peer_host", "peer_port", "state", "channels")},
		{"Queues of vhost $p", listing("/api/queues/$p", "name", "type", "messages_ready", "messages_unacknowledged", "consumers", "policy")},
		{"Exchanges of vhost $p", listing("/api/exchanges/$p", "name", "type", "durable")},
		{"Policies", listing("/api/policies", "vhost", "name", "pattern", "apply-to", "definition", "priority")},
		{"Limits", listing("/api/vhost-limits", "vhost", "limits")},
		{"Needs attention", listing("/api/attention", "kind", "vhost", "queue", "text", "advice")},
	} {
		fmt.Fprintln(c.streams.Out, c.expand(part.says))
		if err := part.do(c); err != nil {
			return err
		}
		fmt.Fprintln(c.streams.Out)
	}
	return nil
}
