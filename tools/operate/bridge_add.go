package operate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/tools/command"
)

// shovelEnd holds the flags of a shovel's source or destination.
type shovelEnd struct {
	flag, prefix                                     string // of its flags, and of its keys
	uri, passwordFile, queue, exchange, key, address string
}

func shovelEndFlags(c *cobra.Command, flag, prefix, role string) *shovelEnd {
	e, f := &shovelEnd{flag: flag, prefix: prefix}, c.Flags()
	f.StringVar(&e.uri, flag, "", "`URI` of the "+role+" broker, as in amqps://user@host/vhost; by default this broker and virtual host")
	f.StringVar(&e.passwordFile, flag+"-password-file", "", "read the password for --"+flag+" from this `file`; - is stdin or a prompt")
	f.StringVar(&e.queue, flag+"-queue", "", role+" `queue`; declared if it is missing")
	f.StringVar(&e.exchange, flag+"-exchange", "", role+" `exchange`, instead of a queue")
	f.StringVar(&e.key, flag+"-key", "", "routing `key` for --"+flag+"-exchange")
	f.StringVar(&e.address, flag+"-address", "", role+" `address` in AMQP 1.0, instead of a queue")
	return e
}

// addTo sets the keys of the end in a shovel's definition.
func (e *shovelEnd) addTo(value object, c *cobra.Command, vhost string) (err error) {
	given := 0
	for suffix, name := range map[string]string{"-queue": e.queue, "-exchange": e.exchange, "-address": e.address} {
		if c.Flags().Changed(e.flag + suffix) { // the default exchange has an empty name
			value[e.prefix+suffix] = name
			given++
		}
	}
	if given != 1 {
		return command.Usagef("give one of --%[1]s-queue, --%[1]s-exchange and --%[1]s-address", e.flag)
	}
	if c.Flags().Changed(e.flag + "-key") {
		if !c.Flags().Changed(e.flag + "-exchange") {
			return command.Usagef("--%[1]s-key needs --%[1]s-exchange", e.flag)
		}
		value[e.prefix+"-exchange-key"] = e.key
	}
	if e.address != "" {
		value[e.prefix+"-protocol"] = "amqp10"
	}
	if e.uri == "" {
		e.uri = "amqp:///" + url.PathEscape(vhost)
	}
	value[e.prefix+"-uri"], err = withPassword(c, e.uri, e.passwordFile)
	return err
}

// withPassword puts the password from a file, if one is named, into a URI. Its errors do not quote the URI.
func withPassword(c *cobra.Command, uri, file string) (string, error) {
	if file == "" {
		return uri, nil
	}
	u, err := url.Parse(uri)
	if err != nil || u.User.Username() == "" {
		return "", command.Usagef("a password file needs a URI with a user, as in amqps://user@host/vhost")
	}
	if _, has := u.User.Password(); has {
		return "", command.Usagef("give the password in the URI or in a file, not in both")
	}
	var password string
	if file == "-" {
		password, err = readPassword(c, u.User.Username()+" at "+u.Host)
	} else {
		password, err = passwordIn(file)
	}
	if err == nil && password == "" {
		err = command.Usagef("the password is empty")
	}
	u.User = url.UserPassword(u.User.Username(), password)
	return u.String(), err
}

// passwordIn returns the first line of a file.
func passwordIn(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	line, err := firstLine(f)
	if err == nil && line == "" {
		err = fmt.Errorf("%s has no password in its first line", file)
	}
	return line, err
}

// bridgeFlags holds the flags that shovels and upstreams share.
type bridgeFlags struct {
	vhost   *string
	pairs   *[]string
	replace *bool
}

// addBridgeFlags declares them. keys are offered by shell completion.
func addBridgeFlags(c *cobra.Command, keys string) bridgeFlags {
	f := bridgeFlags{
		vhost:   vhostFlag(c),
		pairs:   c.Flags().StringArray("set", nil, "any other setting as `KEY=VALUE`; can be repeated"),
		replace: c.Flags().Bool("replace", false, "replace a bridge of this kind and name; its settings are not kept"),
	}
	yesFlag(c)
	command.Prefixes(c, "set", strings.Fields(keys)...)
	return f
}

// put adds the settings of --set to a definition, and stores it.
func (f bridgeFlags) put(ctx context.Context, c *cobra.Command, a *client, kind, name string, value object) error {
	given, err := settings(*f.pairs)
	if err != nil {
		return err
	}
	maps.Copy(value, given)
	at := bridgePath(kind, *f.vhost, name)
	if previous, err := a.find(ctx, at); err != nil {
		return err
	} else if previous != nil && !*f.replace {
		return fmt.Errorf("%s %q already exists; add --replace to change it", kind, name)
	}
	return a.set(ctx, c, newAction(http.MethodPut, at, object{"value": value}))
}

func shovelAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "shovel NAME", Short: "move messages from a queue to a queue or exchange, on any broker", Args: command.Args("NAME"),
		Long: "Add a shovel, which keeps moving messages from a source to a destination. Each end is on this broker unless it has a URI.\n" +
			"A message leaves the source only when the destination has confirmed it. 'millrace bridge ls' shows whether it runs.\n\n" +
			"--set takes the keys of RabbitMQ's dynamic shovels, such as src-prefetch-count, reconnect-delay, ack-mode and\n" +
			"src-delete-after. A password file keeps the password out of process lists and the shell's history.",
		Example: "\n  millrace bridge add shovel orders-to-cloud --from-queue orders --to-queue orders \\\n" +
			"      --to amqps://edge@cloud.example.com/shop --to-password-file cloud.txt\n" +
			"  millrace bridge add shovel drain --from-queue old --to-exchange shop --to-key order.new --set src-delete-after=queue-length",
	}
	from, to := shovelEndFlags(c, "from", "src", "source"), shovelEndFlags(c, "to", "dest", "destination")
	flags := addBridgeFlags(c, `ack-mode=on-confirm ack-mode=on-publish ack-mode=no-ack dest-add-forward-headers=true dest-add-timestamp-header=true
		dest-predeclared=true dest-publish-properties= dest-queue-args= reconnect-delay= src-consumer-args= src-delete-after=
		src-predeclared=true src-prefetch-count= src-queue-args=`)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if from.passwordFile == "-" && to.passwordFile == "-" && !isPrompt(c) {
			return command.Usagef("only one password can come from stdin")
		}
		value := object{}
		for _, end := range []*shovelEnd{from, to} {
			if err := end.addTo(value, c, *flags.vhost); err != nil {
				return err
			}
		}
		return flags.put(ctx, c, a, api.Shovel, args[0], value)
	})
}

func mqttBridgeAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "mqtt NAME URI TOPIC…", Short: "share MQTT topics with another broker", Args: command.Args("NAME", "URI", "TOPIC…"),
		Long: "Add a shovel that carries MQTT topics to and from another broker. Each TOPIC is like a topic line of mosquitto.conf:\n" +
			"'PATTERN [in|out|both [QOS [LOCAL-PREFIX REMOTE-PREFIX]]]'.\n\n" +
			"The client ID at the other broker is NAME with a random suffix, so several sites can use one name. --replace keeps it,\n" +
			"and --set mqtt-client-id=ID chooses it.",
		Example: "\n  millrace bridge add mqtt home-17 mqtts://home@cloud.example.com 'sensors/# out 1' 'lamps/# in 2' --password-file cloud.txt",
	}
	file := c.Flags().String("password-file", "", "read the password for the URI from this `file`; - is stdin or a prompt")
	flags := addBridgeFlags(c, `mqtt-client-id= mqtt-max-packet-size= mqtt-notification-topic= mqtt-notifications=both mqtt-notifications=local
		mqtt-retain=false mqtt-try-private=false mqtt-version=3.1.1 reconnect-delay=`)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		uri, err := withPassword(c, args[1], *file)
		if err != nil {
			return err
		}
		previous, err := a.find(ctx, bridgePath(api.Shovel, *flags.vhost, args[0]))
		if err != nil {
			return err
		}
		stored, _ := previous["value"].(map[string]any)
		id, exists := stored["mqtt-client-id"]
		if !exists {
			id = fmt.Sprintf("%.50s-%.8s", args[0], strings.ToLower(rand.Text()))
		}
		return flags.put(ctx, c, a, api.Shovel, args[0], object{"uri": uri, "mqtt-topics": args[2:], "mqtt-client-id": id})
	})
}

// federated are the targets of an upstream's policies, and the flags that give their patterns.
var federated = []string{"exchanges", "queues"}

func federationPolicy(name, target string) string { return "federate-" + name + "-" + target }

func upstreamAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "upstream NAME URI", Short: "federate exchanges or queues with those of another broker", Args: command.Args("NAME", "URI"),
		Long: "Add a federation upstream. A federated exchange also gets the messages that are published to the upstream's exchange of\n" +
			"the same name. A federated queue fetches messages from the upstream's queue while its own consumers are idle.\n\n" +
			"--exchanges and --queues set the policies federate-NAME-exchanges and federate-NAME-queues, which turn federation on.\n" +
			"They are additive: an exchange or queue keeps its other policy and its other upstreams. With --replace, either flag\n" +
			"replaces both policies.\n\n" +
			"--set takes the keys of RabbitMQ's upstreams, such as max-hops, prefetch-count, expires and message-ttl.",
		Example: "\n  millrace bridge add upstream paris amqps://berlin@paris.example.com/shop --password-file paris.txt --exchanges '^events$'",
	}
	passwordFile := c.Flags().String("password-file", "", "read the URI's password from this `file`; - is stdin or a prompt")
	for _, target := range federated {
		c.Flags().String(target, "", "federate the "+target+" whose names match this regular `expression`")
	}
	flags := addBridgeFlags(c, `ack-mode=on-confirm ack-mode=on-publish ack-mode=no-ack consumer-tag= exchange= expires= max-hops= message-ttl=
		prefetch-count= queue= queue-type= reconnect-delay= resource-cleanup-mode=never trust-user-id=true`)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		uri, err := withPassword(c, args[1], *passwordFile)
		if err == nil {
			err = flags.put(ctx, c, a, api.Upstream, args[0], object{"uri": uri})
		}
		for _, target := range federated {
			switch {
			case err != nil:
			case c.Flags().Changed(target):
				err = a.federate(ctx, c, *flags.vhost, args[0], target)
			case *flags.replace && (c.Flags().Changed("exchanges") || c.Flags().Changed("queues")):
				err = a.dropFederationPolicy(ctx, c, *flags.vhost, args[0], target)
			}
		}
		return err
	})
}

// federate sets the policy that applies an upstream to exchanges or queues.
func (a *client) federate(ctx context.Context, c *cobra.Command, vhost, name, target string) error {
	policyName, source := federationPolicy(name, target), c.Flag(target).Value.String()
	at := path("policies", vhost, policyName)
	previous, err := a.find(ctx, at)
	if err != nil {
		return err
	}
	next := object{"pattern": source, "apply-to": target, "definition": object{policy.KeyUpstream: name, policy.KeyAdditive: true}}
	if previous != nil && !onlyFederates(previous, name) {
		if previous.text("pattern") == source && previous.text("definition."+policy.KeyUpstream) == name {
			return nil
		}
		return fmt.Errorf("the upstream was added, but policy %q has other settings; change it with 'millrace policy set'", policyName)
	}
	err = a.set(ctx, c, newAction(http.MethodPut, at, next))
	if answer, ok := errors.AsType[*refused](err); ok {
		return fmt.Errorf("the upstream was added, but not its policy; repeat the command with --replace: %s", plainReason(answer.reason, "policy"))
	}
	var all []object
	if err == nil {
		err = a.do(ctx, http.MethodGet, path(target, vhost)+"?columns=name", nil, &all)
	}
	if names, invalid := pattern.Compile(source); err == nil && invalid == nil &&
		!slices.ContainsFunc(all, func(o object) bool { return names.Match(o.text("name")) }) {
		note(c, "Policy %q matches no %s yet.", policyName, target)
	}
	return err
}

// onlyFederates reports whether a policy does nothing but apply an upstream.
func onlyFederates(p object, upstream string) bool {
	definition, _ := p["definition"].(map[string]any)
	definition = maps.Clone(definition)
	delete(definition, policy.KeyAdditive)
	return len(definition) == 1 && definition[policy.KeyUpstream] == upstream
}

// dropFederationPolicy deletes a policy that federate has set, unless it has been given other settings since.
func (a *client) dropFederationPolicy(ctx context.Context, c *cobra.Command, vhost, name, target string) error {
	at := path("policies", vhost, federationPolicy(name, target))
	p, err := a.find(ctx, at)
	if err != nil || !onlyFederates(p, name) {
		return err
	}
	return a.act(ctx, c, newAction(http.MethodDelete, at, nil))
}
