package transfer

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/selection"
)

// ImportCommand is 'millrace log import'.
func ImportCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "publish the messages of an archive, JSON lines or plain lines",
		Long: `Publish messages to Millrace or RabbitMQ, at full speed and with confirms. FILE is an archive from 'millrace log
export', or the JSON lines of 'log cat', 'log tail', 'log queue' or 'queue download', which jq may have edited. With
--lines, each line of a text is the body of a message. FILE can be - for standard input, or several files joined with
cat. All of it is checked before the first message is sent, and a wrong line is named by its number.

Messages are sent unchanged and in order to their own virtual host, unless --url names another. Their TTL starts
again. Without --url or --data, the broker is that of MILLRACE_URL, MILLRACE_DATA, the current context, or this machine.

The contents of a queue (export --held, log queue, queue download) go directly to the queue of the same name. Other
messages are published to the original exchanges with the original routing keys. The --to flags choose another target.

The exchanges must exist. So must the queues, unless you use --declare. For an archive made with --held, --declare
also restores queue arguments and bindings, and reports each binding whose exchange is missing.

--dry-run asks the broker which queues the messages would reach, and sends nothing.

The exit code is 1 if any message was unroutable.`,
		Example: `
  millrace log import shipping.archive --url amqp://me:secret@test:5672/ --declare
  millrace log import orders.archive --to-queue orders.again --declare
  millrace log import orders.archive --key 'order.*.eu' --to-exchange orders
  millrace queue download dead | jq '.properties.headers.tenant = "north"' | millrace log import - --to-queue billing
  millrace log import orders.txt --lines --to-queue orders`,
		Args: command.Args("FILE"),
	}
	s := &archiveSource{command: c}
	d := deliveryFlags(c, "url")
	command.DataFlag(c, "send messages to the broker that runs in this data `folder`")
	selected := selection.Flags(c.Flags())
	command.Values(c, api.DecodeAsFlag, bodies.Choices)
	c.Flags().BoolVar(&s.skipDamaged, "skip-damaged", false, "skip damaged parts of the archive")
	c.Flags().BoolVar(&s.plain, "lines", false, "publish each line of a text as the body of a persistent message")
	dryRun := c.Flags().Bool("dry-run", false, "send nothing; show which queues would get how many messages")
	c.RunE = func(c *cobra.Command, args []string) error {
		s.path, s.selected, s.now = args[0], *selected, time.Now()
		s.filtered = selectionText(c.Flags()) != ""
		if s.plain && countGiven(c.Flags(), "to-queue", "to-exchange", "to-key") == 0 {
			return command.Usagef("--lines needs --to-queue or --to-exchange")
		}
		if err := d.check(d.find); err != nil {
			return err
		}
		d.config.Spares = !d.config.Force
		if err := d.fromArchive(s); err != nil {
			return err
		}
		var err error
		if *dryRun {
			r := &replay{delivery: d, routes: newRouteAsker(c.Context(), &d.destination)}
			err = r.showPlan(c)
		} else {
			err = d.rehearse(c.Context(), func(*archive.Message) {})
		}
		if s.lines != nil {
			err = cmp.Or(s.lines.check(), s.lines.explain(err))
		}
		if err != nil || *dryRun {
			return err
		}
		return d.run(c.Context(), "import")
	}
	return c
}

// fromArchive checks the selection, opens the archive and makes it the source.
func (d *delivery) fromArchive(s *archiveSource) error {
	if _, err := selection.Compile(&s.selected, s.now, &s.names); err != nil {
		return command.Usage(err)
	}
	s.delivery = d
	if err := s.open(); err != nil {
		return err
	}
	d.source, d.archive = s, s
	d.setDefaultRoute(&s.head)
	return nil
}

// setDefaultRoute sends an archive of queue contents directly to queues, unless a flag sets the route.
func (d *delivery) setDefaultRoute(head *archive.Head) {
	if d.routeUnset() {
		d.config.Route.Queues = head.Content == archive.Held || d.only != nil
	}
}

// routeUnset reports whether no flag sets the route.
func (d *delivery) routeUnset() bool {
	r := &d.config.Route
	return !d.command.Flags().Changed("to-queues") && !d.published && r.Exchange == nil && r.Queue == "" && r.Key == nil
}
