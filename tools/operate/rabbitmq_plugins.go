package operate

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/plugins"
)

// pluginsProgram enables and disables RabbitMQ's plugins. Millrace's equivalents are always enabled.
const pluginsProgram = "rabbitmq-plugins"

var ctlPlugins = []ctlCommand{
	{"list", "[pattern]", "(built in)", "Listing plugins with pattern \".*\" ...", listPlugins},
	{"enable", "<plugin…>", "(built in)", "Enabling plugins on node $n:", enablePlugins},
	{"disable", "<plugin…>", "(built in)", "Disabling plugins on node $n:", instead("Millrace's plugin features are built in and cannot be disabled")},
	{"is_enabled", "<plugin…>", "(built in)", "", checkPlugins},
}

func listPlugins(c *ctl) error {
	if !c.flags.minimal && !c.flags.quiet {
		fmt.Fprint(c.streams.Out, safeLines(c.expand(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: * = running on $n\n |/\n")))
	}
	for _, name := range plugins.BuiltIn {
		if len(c.args) > 0 && !strings.Contains(name, c.args[0]) {
			continue
		}
		if !c.flags.minimal {
			name = "[E*] " + name
		}
		fmt.Fprintln(c.streams.Out, name)
	}
	return nil
}

// checkPlugins succeeds for built-in plugins, so that setup scripts continue.
func checkPlugins(c *ctl) error {
	var unknown []string
	for _, name := range c.args {
		if !slices.Contains(plugins.BuiltIn, name) {
			unknown = append(unknown, ":"+name)
		}
	}
	if len(unknown) > 0 {
		return failed(codeSoftware, "{:plugins_not_found, [%s]}", strings.Join(unknown, ", "))
	}
	return saying(strings.Join(c.args, "\n"))(c)
}

// enablePlugins also makes the image open the plugins' ports at its next start.
func enablePlugins(c *ctl) error {
	listeners := plugins.Listeners(c.args)
	if err := checkPlugins(c); err != nil || len(listeners) == 0 {
		return err
	}
	if inImage, _ := strconv.ParseBool(os.Getenv("MILLRACE_IMAGE")); inImage && (c.client == nil || !c.chosen.Remote) {
		changed, err := plugins.Enable(c.args)
		if err == nil {
			if changed && c.client != nil {
				fmt.Fprintln(c.streams.Err, "warning: new ports open only when the container restarts")
			}
			return nil
		}
		fmt.Fprintln(c.streams.Err, "warning:", err) // a read-only file must not stop a start script
	}
	for _, l := range listeners {
		fmt.Fprintf(c.streams.Err, "warning: this command opens no port; start the broker with --%s=:%s\n", l.Flag, l.Port)
	}
	return nil
}
