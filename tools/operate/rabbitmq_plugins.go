package operate

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/plugins"
)

// pluginsProgram enables and disables RabbitMQ's plugins. Millrace's equivalents are always enabled.
const pluginsProgram = "rabbitmq-plugins"

var ctlPlugins = []ctlCommand{
	{"list", "[pattern]", "(built in)", "", listPlugins},
	{"enable", "<plugin…>", "(built in)", "Enabling plugins on node $n:", enablePlugins},
	{"disable", "<plugin…>", "(built in)", "Disabling plugins on node $n:", instead("Millrace's plugin features are built in and cannot be disabled")},
	{"is_enabled", "<plugin…>", "(built in)", "", arePluginsEnabled},
}

func listPlugins(c *ctl) error {
	pattern, err := regexp.Compile(cmp.Or(c.expand("$1"), ".*"))
	if err != nil {
		return invalid("%s", err)
	}
	var overview object
	if err := c.get(&overview, "overview"); err != nil {
		return err
	}
	c.announce(`Listing plugins with pattern "` + pattern.String() + `" ...`)
	names := slices.DeleteFunc(slices.Clone(plugins.BuiltIn), func(name string) bool { return !pattern.MatchString(name) })
	all, width := []object{}, 0
	for _, name := range names {
		all, width = append(all, object{"name": name}), max(width, len(name))
	}
	if c.flags.minimal {
		return c.answer(strings.Join(names, "\n"), object{"status": "running", "format": "minimal", "plugins": all})
	}
	c.announce(c.expand(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: * = running on $n\n |/"))
	version, lines := overview.text("rabbitmq_version"), make([]string, len(names))
	for i, o := range all {
		o["enabled"], o["running"], o["version"], o["running_version"] = "enabled", true, version, version
		lines[i] = fmt.Sprintf("[E*] %-*s %s", width, names[i], version)
	}
	return c.answer(strings.Join(lines, "\n"), object{"status": "running", "format": "normal", "plugins": all})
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
	return nil
}

func arePluginsEnabled(c *ctl) error {
	subject, verb := "plugin "+c.args[0], "is"
	if len(c.args) > 1 {
		subject, verb = "plugins "+strings.Join(c.args, ", "), "are"
	}
	node, _ := c.nodeNames()
	c.announce(fmt.Sprintf("Asking node %s if %s %s enabled...", node, subject, verb))
	if i := slices.IndexFunc(c.args, func(name string) bool { return !slices.Contains(plugins.BuiltIn, name) }); i >= 0 {
		return failed(codeUnavailable, "Plugin %s is not enabled on node %s. Enabled plugins and dependencies: %s", c.args[i], node, strings.Join(plugins.BuiltIn, ", "))
	}
	text := fmt.Sprintf("P%s %s enabled on node %s", subject[1:], verb, node)
	return c.answer(text, object{"result": "ok", "message": text})
}

// enablePlugins also makes the image open the plugins' ports at its next start.
func enablePlugins(c *ctl) error {
	c.announce(strings.Join(c.args, "\n"))
	listeners := plugins.Listeners(c.args)
	hasPort := len(listeners) > 0 || plugins.Serves(c.args, "management") || plugins.Serves(c.args, "prometheus")
	if err := checkPlugins(c); err != nil || !hasPort {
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
