package operate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// targetFlags adds --data and --url to a command.
func targetFlags(c *cobra.Command) {
	command.DataFlag(c, "data `folder` of a local broker")
	c.Flags().String("url", "",
		"URL of a remote broker, as in http://user:password@host:15672; set MILLRACE_URL instead to keep the password out of process lists")
}

// client sends the requests of one command, and notes whether they have changed the broker.
type client struct {
	broker   *remote.Broker
	chosen   choice.Choice
	changed  atomic.Bool
	dryRun   bool // requests that would change the broker are not sent
	consents bool // as with --yes
	cautious bool // at a terminal, the command also asks about messages that an undo can restore
	live     bool // the command refreshes its output, so one incomplete answer is no failure
}

// connect returns a client for the broker that the user has selected. Warnings go to stderr.
func connect(flags *pflag.FlagSet, stderr io.Writer) (*client, error) {
	chosen, err := choice.Broker(flags)
	if err != nil {
		return nil, err
	}
	broker, err := chosen.Connect()
	if err != nil {
		return nil, err
	}
	broker.Warnings = stderr
	return &client{broker: broker, chosen: chosen}, nil
}

// sayIfChanged names the broker if a request has changed it.
func (a *client) sayIfChanged(stderr io.Writer) {
	if a.changed.Load() {
		a.chosen.SayChanged(stderr)
	}
}

// path escapes names and joins them to an API path.
func path(names ...string) string {
	var b strings.Builder
	b.WriteString("/api")
	for _, name := range names {
		b.WriteString("/" + url.PathEscape(name))
	}
	return b.String()
}

// pathIn returns the path of a collection in one virtual host, or in all if vhost is empty.
func pathIn(kind, vhost string) string {
	switch {
	case vhost == "":
		return path(kind)
	case kind == "connections" || kind == "permissions" || kind == "topic-permissions":
		return path("vhosts", vhost, kind)
	}
	return path(kind, vhost)
}

// do is [remote.Broker.Do]. Any method but GET counts as a change.
func (a *client) do(ctx context.Context, method, path string, in, out any) error {
	return a.send(ctx, method != http.MethodGet, method, path, in, out)
}

// send is do for a request that may be a dry run, or a query with a body.
func (a *client) send(ctx context.Context, changes bool, method, path string, in, out any) error {
	if changes && a.dryRun {
		return nil
	}
	err := a.broker.Do(ctx, method, path, in, out)
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok {
		return refusalOf(refusal, method, path)
	}
	if err == nil && changes {
		a.changed.Store(true)
	}
	return err
}

// node describes the broker's process. In a cluster that is the leader's.
func (a *client) node(ctx context.Context) (object, error) {
	var all []object
	if err := a.do(ctx, http.MethodGet, path("nodes"), nil, &all); err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, errors.New("the broker reports no running node")
	}
	return all[0], nil
}

// find returns the object at a path, or nil if it does not exist.
func (a *client) find(ctx context.Context, path string) (object, error) {
	var o object
	if err := a.do(ctx, http.MethodGet, path, nil, &o); err != nil && !isMissing(err) {
		return nil, err
	}
	return o, nil
}

// object is a JSON object from the API.
type object map[string]any

// UnmarshalJSON keeps the digits of the numbers in a message's properties, which a float64 would round.
func (o *object) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, (*map[string]any)(o)); err != nil || (*o)["properties"] == nil {
		return err
	}
	var exact struct{ Properties exactValue }
	err := json.Unmarshal(data, &exact)
	(*o)["properties"] = exact.Properties.value
	return err
}

// exactValue is any JSON value, with a [json.Number] for each number.
type exactValue struct{ value any }

// UnmarshalJSON implements [json.Unmarshaler].
func (v *exactValue) UnmarshalJSON(data []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(&v.value)
}

// at returns the value at a dotted path, or nil.
func (o object) at(path string) any {
	name, rest, nested := strings.Cut(path, ".")
	if !nested {
		return o[name]
	}
	inner, _ := o[name].(map[string]any)
	return object(inner).at(rest)
}

func (o object) number(path string) float64 { n, _ := o.at(path).(float64); return n }
func (o object) text(path string) string    { t, _ := o.at(path).(string); return t }
func (o object) flag(path string) bool      { f, _ := o.at(path).(bool); return f }

// rate formats the rate that belongs to the counter at a path.
func (o object) rate(path string) string { return rateText(o.number(path + "_details.rate")) }

// objects returns the list of objects at a path.
func (o object) objects(path string) (all []object) {
	list, _ := o.at(path).([]any)
	for _, item := range list {
		if m, ok := item.(map[string]any); ok {
			all = append(all, m)
		}
	}
	return all
}
