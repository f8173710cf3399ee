package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// RabbitMQ's tools are emulated for existing scripts and probes, with RabbitMQ's output and exit codes. The tool's name is either
// the name of a link to the executable or its first argument.

// rabbitMQNames are the emulated tools.
var rabbitMQNames = []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-upgrade", pluginsProgram, adminProgram}

// IsRabbitMQ reports whether a program, named by its path, is one of RabbitMQ's.
func IsRabbitMQ(program string) bool { return slices.Contains(rabbitMQNames, filepath.Base(program)) }

// Exit codes of RabbitMQ's programs.
const (
	codeUsage       = 64
	codeData        = 65
	codeUnavailable = 69
	codeSoftware    = 70
	codeTimeout     = 75
)

// coded is an error with its exit code.
type coded struct {
	code int
	text string
}

func (e *coded) Error() string { return e.text }

func failed(code int, format string, args ...any) error {
	return &coded{code, fmt.Sprintf(format, args...)}
}

// ctlCommand is an emulated command.
type ctlCommand struct {
	name, args string // as in the usage line; each <argument> is required
	equivalent string // the millrace command, or a hint in parentheses
	banner     string // printed first; see [ctl.expand]
	do         func(*ctl) error
}

// ctl is one invocation of a command.
type ctl struct {
	context.Context
	*client
	args    []string
	options *pflag.FlagSet
	flags   struct {
		vhost, formatter, user, applyTo, unit string
		timeout                               string
		priority, within                      int
		quiet, silent, noHeaders, onlyDown    bool
		ifEmpty, ifUnused, global, minimal    bool
		dryRun                                bool
	}
	streams command.Streams

	own, leader string // cache nodeNames
}

// RabbitMQ runs a command of one of RabbitMQ's tools and returns its exit code.
func RabbitMQ(ctx context.Context, program string, streams command.Streams, args []string) int {
	c := &ctl{Context: ctx, streams: streams}
	f := pflag.NewFlagSet(program, pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	c.options = f
	f.String("data", "", "")
	f.String("url", "", "")
	help := f.BoolP("help", "h", false, "")
	if filepath.Base(program) == adminProgram {
		return c.exit(c.runAdmin(f, args))
	}
	c.declare(f)
	err := f.Parse(args)
	c.args = f.Args()
	if err != nil {
		return c.exit(&coded{codeUsage, err.Error()})
	}
	if *help || len(c.args) == 0 || c.args[0] == "help" {
		fmt.Fprint(streams.Out, ctlHelp(program))
		if len(c.args) == 0 && !*help {
			return codeUsage
		}
		return 0
	}
	name := c.args[0]
	commands := commandsOf(program)
	i := slices.IndexFunc(commands, func(o ctlCommand) bool { return o.name == name })
	if i < 0 {
		return c.exit(failed(codeUsage, "Command '%s' not found. \nRun '%s help' to list the supported commands.", name, program))
	}
	o := &commands[i]
	c.args = c.args[1:]
	if least := strings.Count(o.args, "<"); len(c.args) < least {
		return c.exit(failed(codeUsage, "Error (argument validation): not enough arguments.\nUsage: %s %s %s", program, o.name, o.args))
	}
	if slices.ContainsFunc(ctlUnsupported, func(u ctlCommand) bool { return u.name == name }) { // these need no broker
		return c.exit(o.do(c))
	}
	if err := c.connectFor(name, f); err != nil {
		return c.exit(failed(codeUnavailable, "%s", err))
	}
	if o.banner != "" && !c.flags.quiet && !c.flags.silent && c.flags.formatter != "json" {
		fmt.Fprintln(streams.Out, safeLines(c.expand(o.banner)))
	}
	if c.flags.dryRun {
		return 0
	}
	err = o.do(c)
	if c.client != nil && !c.flags.quiet && !c.flags.silent {
		c.sayIfChanged(streams.Err)
	}
	return c.exit(err)
}

// changingVerbs are the first words of the emulated commands that change a broker.
var changingVerbs = strings.Fields("add change clear close delete disable enable forget import purge restart set shutdown stop trace update")

// connectFor finds the broker for a command. Start scripts enable plugins before they start the broker, and then wait for it.
func (c *ctl) connectFor(name string, f *pflag.FlagSet) (err error) {
	timeout, _ := c.timeout(startTimeout)
	verb, _, _ := strings.Cut(name, "_")
	for {
		switch c.client, err = connect(f, name == "disable" || !slices.Contains(changingVerbs, verb), c.streams.Err); {
		case err == nil:
			return nil
		case name == "enable":
			c.own, c.leader = singleNode, singleNode
			return nil
		case name != "wait" && name != "await_startup":
			return err
		}
		select {
		case <-time.After(awaitEvery):
		case <-timeout:
			return err
		case <-c.Done():
			return err
		}
	}
}

// declare adds the flags of all commands, including those that are accepted and ignored.
func (c *ctl) declare(f *pflag.FlagSet) {
	f.StringVarP(&c.flags.vhost, "vhost", "p", "/", "")
	f.StringVar(&c.flags.formatter, "formatter", "table", "")
	f.StringVar(&c.flags.user, "user", "", "")
	f.StringVar(&c.flags.applyTo, "apply-to", "all", "")
	f.StringVar(&c.flags.unit, "unit", "weeks", "")
	f.IntVar(&c.flags.priority, "priority", 0, "")
	f.IntVar(&c.flags.within, "within", 4, "")
	f.BoolVarP(&c.flags.quiet, "quiet", "q", false, "")
	f.BoolVarP(&c.flags.silent, "silent", "s", false, "")
	f.BoolVar(&c.flags.noHeaders, "no-table-headers", false, "")
	f.BoolVarP(&c.flags.ifEmpty, "if-empty", "e", false, "")
	f.BoolVarP(&c.flags.ifUnused, "if-unused", "u", false, "")
	f.BoolVar(&c.flags.global, "global", false, "")
	f.BoolVar(&c.flags.onlyDown, "only-down", false, "")
	f.BoolVarP(&c.flags.minimal, "minimal", "m", false, "")
	f.BoolVar(&c.flags.dryRun, "dry-run", false, "")
	f.BoolP("enabled", "E", false, "")
	f.BoolP("verbose", "v", false, "")
	for _, ignored := range []string{"longnames", "local", "online", "offline", "implicitly-enabled", "all", "ram", "disc", "errors-only"} {
		f.Bool(ignored, false, "")
	}
	for _, ignored := range []string{"vhost-pattern", "queue-pattern", "membership", "address", "erlang-cookie"} {
		f.String(ignored, "", "")
	}
	for _, name := range []string{"description", "tags", "default-queue-type", "hashing-algorithm"} {
		f.String(name, "", "")
	}
	for _, name := range strings.Fields("pre-hashed-password protected-from-deletion no-protected-from-deletion opt-in experimental used table-headers") {
		f.Bool(name, false, "")
	}
	f.StringP("pid", "P", "", "")
	f.StringP("node", "n", "", "")
	f.StringVarP(&c.flags.timeout, "timeout", "t", "", "")
}

func (c *ctl) option(name string) string { return c.options.Lookup(name).Value.String() }
func (c *ctl) isOn(name string) bool     { return c.option(name) == "true" }

// commandsOf returns the commands of a tool.
func commandsOf(program string) []ctlCommand {
	switch filepath.Base(program) {
	case pluginsProgram:
		return ctlPlugins
	case adminProgram:
		return ctlAdmin
	}
	return ctlCommands
}

// expand fills in arguments ($1, $2, …), a parameter's value ($v), the virtual host ($p), the node that is asked ($n) and its leader ($l).
func (c *ctl) expand(text string) string {
	if strings.Contains(text, "$n") || strings.Contains(text, "$l") {
		own, leader := c.nodeNames()
		text = strings.NewReplacer("$n", own, "$l", leader).Replace(text)
	}
	if strings.Contains(text, "$v") {
		value := c.args[len(c.args)-1]
		if strings.Contains(value, "@") || strings.Contains(value, "password") { // a bridge's URI may hold a password, and scripts log their output
			value = "(hidden)"
		}
		text = strings.ReplaceAll(text, "$v", value)
	}
	text = strings.ReplaceAll(text, "$p", c.flags.vhost)
	for i, arg := range c.args {
		text = strings.ReplaceAll(text, fmt.Sprint("$", i+1), arg)
	}
	return text
}

// exit prints an error, if there is one, and returns the exit code.
func (c *ctl) exit(err error) int {
	if err == nil {
		return 0
	}
	code := codeUnavailable
	if own, ok := errors.AsType[*coded](err); ok {
		code = own.code
	} else if answer, ok := errors.AsType[*refused](err); ok && answer.status == http.StatusBadRequest {
		code = codeData
	}
	fmt.Fprintf(c.streams.Err, "Error:\n%s\n", safeLines(err.Error()))
	return code
}

// safeLines is [terminal.Safe] for a text of several lines.
func safeLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = terminal.Safe(lines[i])
	}
	return strings.Join(lines, "\n")
}

// ctlHelp lists a tool's commands and their equivalents.
func ctlHelp(program string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s [--vhost NAME] [--quiet] [--formatter json] COMMAND\n\nRabbitMQ's commands and their Millrace equivalents:\n\n", program)
	for _, o := range commandsOf(program) {
		equivalent := o.equivalent
		if !strings.HasPrefix(equivalent, "(") {
			equivalent = "millrace " + equivalent
		}
		fmt.Fprintf(&b, "  %-34s %s\n", o.name, equivalent)
	}
	return b.String()
}

// ask sends a request with c's context.
func (c *ctl) ask(method, path string, in, out any) error { return c.do(c, method, path, in, out) }

func (c *ctl) get(out any, names ...string) error {
	return c.ask(http.MethodGet, path(names...), nil, out)
}

// table prints the requested fields, separated by tabs, as RabbitMQ does. An empty list has no heading.
func (c *ctl) table(all []object, standard ...string) error {
	fields := standard
	if len(c.args) > 0 {
		fields = c.args
	}
	if unknown := unknownFields(all, fields); len(unknown) > 0 {
		return failed(codeUsage, "Error (argument validation): Info key(s) %s are not supported", strings.Join(unknown, ","))
	}
	if c.flags.formatter == "json" {
		fmt.Fprintln(c.streams.Out, "[")
		for i, o := range all {
			shown := object{}
			for _, f := range fields {
				shown[f] = o.field(f)
			}
			line, err := json.Marshal(shown)
			if err != nil {
				return err
			}
			if i > 0 {
				fmt.Fprint(c.streams.Out, ",")
			}
			fmt.Fprintln(c.streams.Out, string(line))
		}
		fmt.Fprintln(c.streams.Out, "]")
		return nil
	}
	if len(all) > 0 && !c.flags.silent && !c.flags.noHeaders {
		fmt.Fprintln(c.streams.Out, strings.Join(fields, "\t"))
	}
	for _, o := range all {
		cells := make([]string, len(fields))
		for i, f := range fields {
			cells[i] = terminal.Safe(strings.ReplaceAll(cell(o.field(f)), "\t", " "))
		}
		fmt.Fprintln(c.streams.Out, strings.Join(cells, "\t"))
	}
	return nil
}

// otherFields are valid in RabbitMQ but may be missing here. Their cells are empty.
var otherFields = strings.Fields(`owner_pid exclusive_consumer_pid slave_pids synchronised_slave_pids mirror_pids synchronised_mirror_pids disk_reads disk_writes
	messages_ready_ram messages_unacknowledged_ram messages_persistent message_bytes_persistent open_files policy operator_policy leader members online
	idle_since message_stats owner_pid_details user_provided_name client_properties container_id connected_at last_blocked_by last_blocked_age limits`)

// unknownFields returns the fields that no object has. A misspelt one would look like an empty column.
func unknownFields(all []object, fields []string) (unknown []string) {
	for _, f := range fields {
		known := len(all) == 0 || slices.Contains(otherFields, f) || f == "source_kind" || f == "user" || aliases[f] != ""
		for i := 0; i < len(all) && !known; i++ {
			_, known = all[i][f]
		}
		if !known {
			unknown = append(unknown, f)
		}
	}
	return unknown
}

// aliases maps the field names of RabbitMQ's tools to those of its API.
var aliases = map[string]string{
	"source_name": "source", "destination_name": "destination", "destination_kind": "destination_type", "pid": "name", "tag_name": "consumer_tag",
	"queue_name": "queue.name", "channel_pid": "channel_details.name",
}

func (o object) field(name string) any {
	switch {
	case name == "source_kind":
		return "exchange"
	case name == "limits" && o["limits"] == nil: // in a list of limits
		name = "value"
	case name == "user" && o["user"] == nil: // of a user
		name = "name"
	}
	if other, ok := aliases[name]; ok {
		return o.at(other)
	}
	return o.at(name)
}

// cell is a value in a table.
func cell(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case []any:
		words := make([]string, len(v))
		for i := range v {
			words[i] = cell(v[i])
		}
		return "[" + strings.Join(words, ", ") + "]"
	case map[string]any:
		if len(v) == 0 {
			return "[]"
		}
	}
	text, err := json.Marshal(v)
	if err != nil {
		return ""
	}
	return string(text)
}
