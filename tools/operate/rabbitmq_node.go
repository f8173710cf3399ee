package operate

import (
	"errors"
	"net/http"
	"strconv"
	"syscall"
)

var ctlNode = []ctlCommand{
	{"status", "", "status", "Status of node $l ...", status},
	{"stop", "[pid file]", "(SIGTERM)", "Stopping and halting node $n ...", stop},
	{"shutdown", "", "(SIGTERM)", "Shutting down RabbitMQ node $n ...", stop},
	{"wait", "[pid file]", "health", "", awaitReady},
	{"hash_password", "[password]", "user password", "Will hash password ...", hashOf},
	{"enable_feature_flag", "<name>", "status", "", enableFeatureFlag},
	{"list_deprecated_features", "[column…]", "status", "Listing deprecated features ...", listing("/api/deprecated-features", "name")},
	{"rotate_logs", "", "(not needed: the broker logs to stderr)", "Rotating logs for node $n ...", func(*ctl) error { return nil }},
	{"trace_on", "", "vhost trace", `Starting tracing for vhost "$p" ...`, trace(true, "Trace enabled for vhost $p")},
	{"trace_off", "", "vhost trace --off", `Stopping tracing for vhost "$p" ...`, trace(false, "Trace disabled for vhost $p")},
	{"set_vm_memory_high_watermark", "<fraction> [size]", "serve --memory-limit", "", instead("this limit cannot be changed at runtime; restart the broker with --memory-limit")},
	{"set_disk_free_limit", "<limit> [fraction]", "serve --disk-free-limit", "", instead("this limit cannot be changed at runtime; restart the broker with --disk-free-limit")},
	{"version", "", "version", "", showVersion},
	{"server_version", "", "version", "Asking node $n for its RabbitMQ version...", overviewField("rabbitmq_version")},
	{"list_feature_flags", "[column…]", "status", "Listing feature flags ...", listing("/api/feature-flags", "name", "state")},
	{"listeners", "", "status", "Asking node $l to report its protocol listeners ...", listeners},
}

func enableFeatureFlag(c *ctl) error {
	if c.args[0] == "all" { // all flags are always enabled
		c.announce("Enabling all feature flags ...")
		return c.get(nil, "feature-flags")
	}
	c.announce(c.expand(`Enabling feature flag "$1" ...`))
	err := c.ask(http.MethodPut, path("feature-flags", c.args[0], "enable"), nil, nil)
	if answer, ok := errors.AsType[*refused](err); ok && answer.status == http.StatusBadRequest {
		return failed(codeUsage, "%s", c.expand("This feature flag is not supported by node $n"))
	}
	return err
}

// overviewField makes a command that prints one field of the overview.
func overviewField(name string) func(*ctl) error {
	return func(c *ctl) error {
		var overview object
		if err := c.get(&overview, "overview"); err != nil {
			return err
		}
		return c.answer(overview.text(name), object{"result": "ok", "value": overview[name]})
	}
}

func showVersion(c *ctl) error {
	var overview object
	if err := c.get(&overview, "overview"); err != nil {
		return err
	}
	version := object{"version": overview["rabbitmq_version"]}
	if c.wantsCSV() {
		return c.table([]object{version}, "version")
	}
	return c.value(version.text("version"), version)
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
	return inVHost(func(c *ctl) error {
		at := path("vhosts", c.flags.vhost)
		if err := c.ask(http.MethodGet, at, nil, nil); err != nil { // the PUT would create it
			return err
		}
		if err := c.ask(http.MethodPut, at, object{"tracing": on}, nil); err != nil {
			return err
		}
		return c.value(c.expand(said), c.expand(said))
	})
}
