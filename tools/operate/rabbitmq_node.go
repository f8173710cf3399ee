package operate

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"syscall"

	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	running  = "RabbitMQ on node $n is fully booted and running"
	noAlarms = "Node $n reported no local alarms"
)

var ctlNode = []ctlCommand{
	{"status", "", "status", "Status of node $l ...", status},
	{"ping", "", "health", "Will ping $n. Timeout: 60000 ms.", checking("/api/whoami", "Ping succeeded")},
	{"stop", "", "(SIGTERM)", "Stopping and halting node $n ...", stop},
	{"shutdown", "", "(SIGTERM)", "Shutting down RabbitMQ node $n ...", stop},
	{"wait", "[pid file]", "health", "", awaitReady},
	{"hash_password", "[password]", "user password", "Will hash password ...", hashOf},
	{"enable_feature_flag", "<name>", "status", "Enabling feature flag \"$1\" ...", enableFeatureFlag},
	{"list_deprecated_features", "[column…]", "status", "Listing deprecated features ...", listing("/api/deprecated-features", "name")},
	{"rotate_logs", "", "(not needed: the broker logs to stderr)", "Rotating logs for node $n ...", func(*ctl) error { return nil }},
	{"trace_on", "", "vhost trace", `Starting tracing for vhost "$p" ...`, trace(true, "Trace enabled for vhost $p")},
	{"trace_off", "", "vhost trace --off", `Stopping tracing for vhost "$p" ...`, trace(false, "Trace disabled for vhost $p")},
	{"set_vm_memory_high_watermark", "<fraction>", "serve --memory-limit", "", instead("this limit cannot be changed at runtime; restart the broker with --memory-limit")},
	{"set_disk_free_limit", "<limit>", "serve --disk-free-limit", "", instead("this limit cannot be changed at runtime; restart the broker with --disk-free-limit")},
	{"version", "", "version", "", field("rabbitmq_version", "overview")},
	{"server_version", "", "version", "", field("rabbitmq_version", "overview")},
	{"list_feature_flags", "[column…]", "status", "Listing feature flags ...", listing("/api/feature-flags", "name", "state")},
	{"check_running", "", "health", "Checking if RabbitMQ is running on node $n ...", checking("/api/whoami", running)},
	{"is_running", "", "health", "Asking node $n for its status ...", checking("/api/whoami", running)},
	{
		"is_booting", "", "health", "Asking node $n for its boot status ...",
		checking("/api/whoami", "RabbitMQ on node $n is fully booted (check with is_running), stopped or has not started booting yet"),
	},
	{"node_health_check", "", "health", "Checking health of node $n ...", checking("/api/health/checks/local-alarms", "Health check passed")},
	{"check_local_alarms", "", "health", "Asking node $n to report any local resource alarms ...", checking("/api/health/checks/local-alarms", noAlarms)},
	{
		"check_alarms", "", "health", "Asking node $n to report any known resource alarms ...",
		checking("/api/health/checks/alarms", "Node $n reported no alarms, local or clusterwide"),
	},
	{
		"alarms", "", "health", "Asking node $n to report any known resource alarms ...",
		checking("/api/health/checks/alarms", "Node $n reported no alarms, local or clusterwide"),
	},
	{
		"check_virtual_hosts", "", "health", "Checking if all vhosts are running on node $n ...",
		checking("/api/health/checks/virtual-hosts", "Node $n reported all vhosts as running"),
	},
	{
		"check_port_listener", "<port>", "status", "Asking node $n if there's an active listener on port $1 ...",
		checking("/api/health/checks/port-listener/$1", "A listener for port $1 is running on node $n."),
	},
	{
		"check_protocol_listener", "<protocol>", "status", "Asking node $n if there's an active listener for protocol $1 ...",
		checking("/api/health/checks/protocol-listener/$1", "A listener for protocol $1 is running on node $n."),
	},
	{
		"check_port_connectivity", "", "health", "Testing TCP connections to all active listeners on node $n ...",
		checking("/api/whoami", "Successfully connected to the ports of node $n."),
	},
	{"check_certificate_expiration", "", "attention", "Checking certificate expiration on node $n ...", func(c *ctl) error {
		return checking(fmt.Sprintf("/api/health/checks/certificate-expiration/%d/%s", c.flags.within, url.PathEscape(c.flags.unit)), "No certificates are expiring")(c)
	}},
	{
		"check_if_node_is_quorum_critical", "", "health", "Checking if node $n is critical for quorum of any quorum queues ...",
		checking("/api/health/checks/node-is-quorum-critical", "Node $n reported no quorum queues with minimum quorum"),
	},
	{"listeners", "", "status", "Asking node $l to report its protocol listeners ...", listeners},
}

func enableFeatureFlag(c *ctl) error {
	if c.args[0] == "all" { // all flags are always enabled
		return c.get(nil, "feature-flags")
	}
	return c.ask(http.MethodPut, path("feature-flags", c.args[0], "enable"), nil, nil)
}

func status(c *ctl) error {
	var overview object
	if err := c.get(&overview, "overview"); err != nil {
		return err
	}
	node, err := c.node(c)
	if err != nil {
		return err
	}
	if c.flags.formatter == "json" {
		return json.NewEncoder(c.streams.Out).Encode(object{"rabbitmq_version": overview.at("rabbitmq_version"), "product_version": overview.at("product_version"), "node": node})
	}
	_, err = io.WriteString(c.streams.Out, statusText(overview, node))
	return err
}

// stop shuts a local broker down gracefully.
func stop(c *ctl) error {
	if c.chosen.Remote {
		return failed(codeUnavailable, "cannot stop a remote broker; use its service manager, or send it SIGTERM")
	}
	v, err := c.cluster()
	if err != nil {
		return err
	}
	if v != nil { // /api/nodes has the leader's process
		if v.PID <= 0 {
			return failed(codeUnavailable, "the node does not report its process id")
		}
		return c.terminate(v.PID)
	}
	node, err := c.node(c)
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(node.text("os_pid"))
	if err != nil {
		return err
	}
	return c.terminate(pid)
}

func (c *ctl) terminate(pid int) error {
	err := syscall.Kill(pid, syscall.SIGTERM)
	c.changed.Store(err == nil)
	return err
}

// trace makes a command that turns tracing on or off for a virtual host.
func trace(on bool, said string) func(*ctl) error {
	return missing(func(c *ctl) error {
		if err := traceHost(c, c.client, c.flags.vhost, on); err != nil {
			return err
		}
		return saying(terminal.Safe(c.expand(said)))(c)
	}, codeData, "Virtual host '$p' does not exist")
}

func listeners(c *ctl) error {
	var overview object
	if err := c.get(&overview, "overview"); err != nil {
		return err
	}
	purposes := map[string]string{
		"amqp": "AMQP 0-9-1 and AMQP 1.0", "amqp/ssl": "AMQP 0-9-1 and AMQP 1.0 over TLS", "http": "HTTP API", "https": "HTTP API over TLS",
	}
	for _, o := range overview.objects("listeners") {
		fmt.Fprintf(c.streams.Out, "Interface: %s, port: %.0f, protocol: %s, purpose: %s\n", o.text("ip_address"), o.number("port"), o.text("protocol"), purposes[o.text("protocol")])
	}
	return nil
}
