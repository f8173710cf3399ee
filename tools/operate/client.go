package operate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/contexts"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// targetFlags adds --data and --url to a command.
func targetFlags(c *cobra.Command) {
	command.DataFlag(c, "data `folder` of a local broker")
	c.Flags().String("url", os.Getenv("MILLRACE_URL"),
		"URL of a remote broker, as in http://user:password@host:15672; set MILLRACE_URL instead to keep the password out of process lists")
	c.Flags().Lookup("url").DefValue = ""
}

// client calls the management API.
type client struct {
	base     string
	user     *url.Userinfo
	http     http.Client
	warnings io.Writer    // receives the broker's warnings; nil discards them
	missing  atomic.Value // the groups of the last warning that some are missing
}

// connect selects the broker by --url, MILLRACE_URL, an explicit --data, the current context or the default data folder, in that order.
func connect(flags *pflag.FlagSet) (*client, error) {
	address, data := flags.Lookup("url").Value.String(), flags.Lookup("data").Value.String()
	if address != "" {
		return clientAt(address)
	}
	if !flags.Changed("data") {
		all, err := contexts.Read()
		if err != nil {
			return nil, err
		}
		if saved := all.URLs[all.Current]; saved != "" {
			return clientAt(saved)
		}
		data = command.RunningDataFolder()
	}
	c, err := control.Dial(data)
	switch {
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("permission denied for the broker in %s; use sudo, or connect with --url", data)
	case errors.Is(err, control.ErrNoBroker):
		return nil, fmt.Errorf("no broker is running in %s; specify its data folder with --data, or its address with --url", data)
	case err != nil:
		return nil, err
	}
	return &client{base: "http://millrace", http: http.Client{Transport: c.Transport()}}, nil
}

// warnTo makes out the receiver of warnings. The first says if the environment has overridden the command line.
func (a *client) warnTo(out io.Writer, flags *pflag.FlagSet) {
	a.warnings = out
	if a.user != nil && flags.Changed("data") && !flags.Changed("url") {
		fmt.Fprintln(out, "warning: --data is ignored, because MILLRACE_URL selects", a.base)
	}
}

// clientAt returns a client for a remote broker.
func clientAt(address string) (*client, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, command.Usagef("invalid broker URL; expected http://user:password@host:port, or https:// for TLS")
	}
	a := &client{user: u.User, base: u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/")}
	if a.user == nil {
		a.user = url.UserPassword("guest", "guest")
	}
	return a, nil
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

// do sends a request. in and out are encoded as JSON, except that a []byte and a *[]byte are passed unchanged.
func (a *client) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	switch in := in.(type) {
	case nil:
	case []byte:
		body = bytes.NewReader(in)
	default:
		text, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, a.base+path, body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Requested-With", "millrace") // routing keys may be MQTT topics
	if a.user != nil {
		password, _ := a.user.Password()
		request.SetBasicAuth(a.user.Username(), password)
	}
	response, err := a.http.Do(request)
	if err != nil {
		return remote.RequestFailed(err)
	}
	defer response.Body.Close()
	for _, warning := range response.Header.Values(api.WarningHeader) {
		if a.warnings != nil {
			fmt.Fprintln(a.warnings, "warning:", safeLines(warning))
		}
	}
	a.warnOfMissingGroups(response)
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		return refusalOf(response, path, answer)
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = answer
		return nil
	}
	return json.Unmarshal(answer, out)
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
