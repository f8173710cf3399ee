package operate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// ctlCommands are in the order of the help.
var ctlCommands = slices.Concat(ctlAccess, ctlVHosts, ctlObjects, ctlSettings, ctlBridges, ctlNode, ctlCluster, ctlUnsupported)

// listing makes a command that lists what the API has at a path; "$p" in it is the virtual host.
func listing(at string, fields ...string) func(*ctl) error {
	return func(c *ctl) error {
		var all []object
		if err := c.ask(http.MethodGet, strings.ReplaceAll(at, "$p", url.PathEscape(c.flags.vhost)), nil, &all); err != nil {
			return err
		}
		return c.table(all, fields...)
	}
}

// changing makes a command that asks for one change. $1 and so on in the path are arguments.
func changing(method, at string, body func(*ctl) (any, error)) func(*ctl) error {
	return func(c *ctl) error {
		var sent any
		if body != nil {
			var err error
			if sent, err = body(c); err != nil {
				return err
			}
		}
		at := strings.ReplaceAll(at, "$p", url.PathEscape(c.flags.vhost))
		for i, arg := range c.args {
			at = strings.ReplaceAll(at, fmt.Sprint("$", i+1), url.PathEscape(arg))
		}
		return c.ask(method, at, sent, nil)
	}
}

// saying makes a command that only prints text.
func saying(text string) func(*ctl) error {
	return func(c *ctl) error { _, err := fmt.Fprintln(c.streams.Out, text); return err }
}

// checking makes a health check; it prints ok on success.
func checking(at, ok string) func(*ctl) error {
	return func(c *ctl) error {
		if err := inWords(changing(http.MethodGet, at, nil))(c); err != nil || ok == "" {
			return err
		}
		return saying(terminal.Safe(c.expand(ok)))(c)
	}
}

// missing replaces a command's "not found" error with RabbitMQ's text and exit code.
func missing(do func(*ctl) error, code int, text string) func(*ctl) error {
	return func(c *ctl) error {
		err := do(c)
		if isMissing(err) {
			return failed(code, "%s", c.expand(text))
		}
		return err
	}
}

// instead makes a command that always fails, with a text that names the alternative.
func instead(text string) func(*ctl) error {
	return func(*ctl) error { return failed(codeUnavailable, "%s", text) }
}

// inWords makes a command fail with the API's text and exit code 69, whatever the HTTP status.
func inWords(do func(*ctl) error) func(*ctl) error {
	return func(c *ctl) error {
		err := do(c)
		if answer, ok := errors.AsType[*refused](err); ok {
			return failed(codeUnavailable, "%s", answer.reason)
		}
		return err
	}
}

func field(at string, names ...string) func(*ctl) error {
	return func(c *ctl) error {
		var o object
		if err := c.get(&o, names...); err != nil {
			return err
		}
		return saying(terminal.Safe(cell(o.at(at))))(c)
	}
}

// jsonArgument reads an argument that is JSON.
func jsonArgument(c *ctl, i int) (v map[string]any, err error) {
	if err := json.Unmarshal([]byte(c.args[i]), &v); err != nil {
		return nil, failed(codeData, "%s is not valid JSON: %s", c.args[i], err)
	}
	return v, nil
}

// valueAt reads the argument that is a parameter's value, which is JSON.
func valueAt(i int) func(*ctl) (any, error) {
	return func(c *ctl) (any, error) {
		if !json.Valid([]byte(c.args[i])) {
			return nil, failed(codeUnavailable, "JSON decoding error. Reason: badarg")
		}
		return object{"value": json.RawMessage(c.args[i])}, nil
	}
}

// password is an argument, or the first line of standard input.
func (c *ctl) password(i int) (string, error) {
	if len(c.args) > i {
		return c.args[i], nil
	}
	data, err := io.ReadAll(io.LimitReader(c.streams.In, 4096))
	line, _, _ := strings.Cut(string(data), "\n")
	if line = strings.TrimRight(line, "\r"); err == nil && line == "" {
		err = failed(codeUsage, "Error (argument validation): not enough arguments.")
	}
	return line, err
}
