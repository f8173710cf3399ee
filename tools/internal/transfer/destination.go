package transfer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// defaultPort is the last local default. It serves a user who has selected no broker, and has no data folder that could name a port.
const defaultPort = "amqp://guest:guest@127.0.0.1:5672/"

// destination is the broker to which a command sends messages.
type destination struct {
	flag string // names the destination's URL
	url  string // the value of flag

	// Set by find:
	chosen  choice.Choice
	address client.Address
	via     *remote.Broker // the management API that carries the connections, if any
	// absent says why the broker of the chosen folder cannot take messages. Only a dry run goes on after that.
	absent error
}

// declare gives a command the flag for the destination's URL.
func (d *destination) declare(c *cobra.Command, flag, more string) {
	d.flag = flag
	c.Flags().StringVar(&d.url, flag, "", "send messages to this broker: amqp://user:password@host:port/vhost, amqps:// for TLS, or Millrace's management URL"+more)
}

// find takes the destination from its flag, or else chooses it like any broker that a command changes.
func (d *destination) find(c *cobra.Command, trust client.TLS) error {
	if c.Flags().Changed(d.flag) && c.Flags().Changed("data") {
		return command.Usagef("use only one of --data and --%s", d.flag)
	}
	if c.Flags().Changed(d.flag) {
		return d.atFlag(trust)
	}
	chosen, err := choice.Broker(c.Flags())
	if err != nil {
		return err
	}
	err = d.at(c.Context(), chosen, trust)
	if absent, ok := errors.AsType[*choice.Absent](d.absent); ok && chosen.Origin == "" {
		if _, missing := os.Lstat(chosen.Address); missing != nil || absent.Denied {
			d.chosen, d.absent = choice.Choice{Remote: true, Address: defaultPort, Origin: "the default port"}, nil
		}
	}
	return err
}

// atFlag makes the URL of the flag the destination. Only there may it be an AMQP URL.
func (d *destination) atFlag(trust client.TLS) (err error) {
	d.chosen = choice.Choice{Remote: true, Address: d.url, Origin: "--" + d.flag}
	if remote.IsURL(d.url) {
		return d.throughAPI(trust)
	}
	d.address, err = client.ParseURL(d.url, trust)
	return command.Usage(err)
}

// at makes a chosen broker the destination.
func (d *destination) at(ctx context.Context, chosen choice.Choice, trust client.TLS) (err error) {
	if d.chosen = chosen; chosen.Remote {
		return d.throughAPI(trust)
	}
	if d.address, err = client.ParseURL(defaultPort, trust); err != nil {
		return err
	}
	var ports []string
	running, err := chosen.Connect()
	if err == nil {
		ports, err = running.LocalPorts(ctx)
	}
	switch absent, ok := errors.AsType[*choice.Absent](err); {
	case ok:
		absent.Advice = "name the destination with --" + d.flag
		d.absent = absent
	case err != nil:
		d.absent = fmt.Errorf("%w; name the destination with --%s", err, d.flag)
	case len(ports) == 0:
		d.absent = fmt.Errorf("%s has no AMQP port without TLS; use --%s", chosen, d.flag)
	default:
		d.address.Host = ports[0]
	}
	return nil
}

func (d *destination) throughAPI(trust client.TLS) (err error) {
	if d.via, err = d.chosen.Connect(); err != nil {
		return err
	}
	d.address, err = d.via.AMQP(trust)
	return command.Usage(err)
}

// connect opens a connection for AMQP.
func (d *destination) connect(ctx context.Context, a client.Address) (net.Conn, error) {
	if d.via != nil {
		return d.via.Connect(ctx, a)
	}
	return client.Connect(ctx, a)
}

// describe names the broker at an address that differs from d's only in the virtual host.
func (d *destination) describe(a client.Address) string {
	if d.via != nil {
		return d.via.String()
	}
	return a.String()
}

// explain adds advice to a refused login that the user has not supplied.
func (d *destination) explain(err error) error {
	closed, ok := errors.AsType[*client.Closed](err)
	if ok && d.via == nil && d.url == "" && (closed.Code == amqp.AccessRefused || closed.Code == amqp.NotAllowed) {
		return fmt.Errorf("without a URL, messages are sent as user %q; give another login with --%s: %w", d.address.User, d.flag, err)
	}
	return err
}
