package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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
	codeNoUser      = 67
	codeUnavailable = 69
	codeSoftware    = 70
	codeTimeout     = 75
)

// coded is an error with its exit code.
type coded struct {
	code int
	text string // all that is printed
}

func (e *coded) Error() string { return e.text }

// failed returns an error whose text follows the line "Error:", as most of RabbitMQ's do.
func failed(code int, format string, args ...any) error {
	return &coded{code, "Error:\n" + fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return &coded{codeUsage, "Error (argument validation): " + fmt.Sprintf(format, args...)}
}

// failedInJSON is for the few errors that RabbitMQ's JSON format changes.
func failedInJSON(o object) error {
	o["result"] = "error"
	return &coded{codeUnavailable, jsonText(o)}
}

// ctlCommand is an emulated command.
type ctlCommand struct {
	name, args string // as in the usage line; each <argument> is required, and only one with … can be repeated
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
	ctx, result := command.NewResult(ctx, &streams)
	code := emulate(ctx, program, streams, args)
	if err := result.Err(); code == 0 && err != nil {
		fmt.Fprintln(streams.Err, "Error:", command.Line(err))
		return command.ExitFailed
	}
	return code
}

func emulate(ctx context.Context, program string, streams command.Streams, args []string) int {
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
		if name, unknown := strings.CutPrefix(err.Error(), "unknown flag: "); unknown {
			return c.exit(invalid("Invalid options for this command:\n%s : ", name))
		}
		return c.exit(invalid("%s", err))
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
		return c.exit(&coded{codeUsage, fmt.Sprintf("\nCommand '%s' not found. \n\nRun '%s help' to list the supported commands.", name, program)})
	}
	o := &commands[i]
	c.args = c.args[1:]
	if err := c.checkUsage(program, o); err != nil {
		return c.exit(err)
	}
	return c.exit(c.run(o))
}

func (c *ctl) run(o *ctlCommand) error {
	if o.name == "eval" && (len(c.args) == 0 || !loginCheck.MatchString(c.args[0])) {
		return failed(codeUnavailable, noErlang)
	}
	if slices.ContainsFunc(ctlUnsupported, func(u ctlCommand) bool { return u.name == o.name }) { // these need no broker
		return o.do(c)
	}
	if err := c.connectFor(o.name, c.options); err != nil {
		return failed(codeUnavailable, "%s", err)
	}
	if err := c.checkNode(o.name); err != nil {
		return err
	}
	c.announce(c.expand(o.banner))
	if c.flags.dryRun {
		return nil
	}
	if c.wantsJSON() {
		c.nodeNames() // while the node still runs
	}
	out := &notingWriter{Writer: c.streams.Out}
	c.streams.Out = out
	err := o.do(c)
	if err == nil && !out.used {
		err = c.answer("", c.fromNode(object{"result": "ok"}))
	}
	if err == nil && strings.HasPrefix(o.name, "list_") {
		err = c.failIfIncomplete()
	}
	if c.client != nil && !c.isQuiet() {
		c.sayIfChanged(c.streams.Err)
	}
	return err
}

// failIfIncomplete fails a command whose list lacks a raft group.
func (c *ctl) failIfIncomplete() error {
	if err := c.broker.Incomplete(); err != nil {
		return failed(command.ExitFailed, "Error: %s", err)
	}
	return nil
}

// connectFor finds the broker for a command. Start scripts enable plugins before they start the broker, and then wait for it.
func (c *ctl) connectFor(name string, f *pflag.FlagSet) (err error) {
	timeout := c.timeout(startTimeout)
	for {
		switch c.client, err = connect(f, c.streams.Err); {
		case err == nil, command.IsUsage(err):
			return err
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

// declare adds the flags of all commands, including those that make no difference to Millrace. See also [ctlOptionUsers].
func (c *ctl) declare(f *pflag.FlagSet) {
	f.StringVarP(&c.flags.vhost, "vhost", "p", "/", "")
	f.StringVar(&c.flags.formatter, "formatter", "table", "")
	f.StringVar(&c.flags.user, "user", "guest", "")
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
	f.BoolP("longnames", "l", false, "")
	for _, ignored := range []string{"local", "online", "offline", "implicitly-enabled", "all", "ram", "disc", "errors-only"} {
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

// expand fills in these placeholders. Text that it has filled in is not expanded again.
//
//	$1, $2, $3  arguments               $p  the virtual host
//	$*          all after the first     $n  the node that is asked
//	$v          a parameter's value     $l  its leader
//	$r          a policy's priority
func (c *ctl) expand(text string) string {
	fill := []string{"$p", c.flags.vhost, "$r", strconv.Itoa(c.flags.priority), "$*", strings.Join(c.args[min(1, len(c.args)):], ", ")}
	if strings.Contains(text, "$n") || strings.Contains(text, "$l") {
		own, leader := c.nodeNames()
		fill = append(fill, "$n", own, "$l", leader)
	}
	if strings.Contains(text, "$v") {
		fill = append(fill, "$v", withoutSecrets(c.args[len(c.args)-1]))
	}
	for i, arg := range slices.Concat(c.args, []string{"", "", ""})[:3] {
		fill = append(fill, fmt.Sprint("$", i+1), arg)
	}
	return strings.NewReplacer(fill...).Replace(text)
}

// withoutSecrets hides a value that may hold a password, such as a bridge's URI. Scripts log their output.
func withoutSecrets(value string) string {
	if strings.Contains(value, "@") || strings.Contains(value, "password") {
		return "(hidden)"
	}
	return value
}

// exit prints an error, if there is one, and returns the exit code.
func (c *ctl) exit(err error) int {
	if err == nil {
		return 0
	}
	code, text := codeUnavailable, "Error:\n"+err.Error()
	if own, ok := errors.AsType[*coded](err); ok {
		code, text = own.code, own.text
	} else if answer, ok := errors.AsType[*refused](err); ok && answer.status == http.StatusBadRequest {
		code = codeData
	}
	fmt.Fprintln(c.streams.Err, safeLines(text))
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
	fmt.Fprintf(&b, "Usage: %s [--vhost NAME] [--quiet] [--formatter json|csv] COMMAND\n\nRabbitMQ's commands and their Millrace equivalents:\n\n", program)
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
func (c *ctl) ask(method, path string, in, out any) error {
	if method == http.MethodGet || !withSideEffects.MatchString(path) {
		return c.do(c, method, path, in, out)
	}
	_, err := c.applyAtOnce(c, c.streams.Err, newAction(method, path, in))
	return err
}

// withSideEffects matches the paths of the settings whose changes may lose more than they name. Those changes have no answer.
var withSideEffects = regexp.MustCompile(`^/api/((operator-)?policies|parameters|definitions|users)(/|$)`)

func (c *ctl) get(out any, names ...string) error {
	return c.ask(http.MethodGet, path(names...), nil, out)
}
