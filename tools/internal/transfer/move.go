package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// move holds the flags of 'millrace move'.
type move struct {
	command       *cobra.Command
	fromURL       string
	to            destination
	definitions   string
	trust         client.TLS
	follow        bool
	declare       bool
	withoutUserID bool
	force         bool
	streams       streamFlags

	// These have the delayed exchanges of a definitions file, and its queues that cannot move, by virtual host.
	delayed, leftOut map[string][]string
	reserved         map[string][]string // those of leftOut whose names begin with "amq."
}

// MoveCommand is 'millrace move'.
func MoveCommand() *cobra.Command {
	m := &move{}
	c := &cobra.Command{
		Use:     "move [QUEUE…]",
		Short:   "move queued messages to another broker",
		GroupID: command.GroupHistory,
		Long: `Move messages to the queues of the same names on another broker, Millrace or RabbitMQ. Order, routing keys and
properties are preserved. The TTL starts again, and CC and BCC headers are not applied a second time.

A message is acked on the source only after the target has confirmed it, so none is lost if the command or a broker
stops. Run the command again to resume; a few messages may then arrive twice.

A Millrace source requeues unmoved messages unchanged. Other brokers count a delivery, and a quorum queue drops
messages at its delivery limit. So the command takes nothing from them unless the target is certain to accept it,
or you use --force.

Name the queues, or pass the source's definitions file with --definitions to move all its queues. A virtual host in
--from-url limits the move to that host. Without --to-url or --data, the target is the broker of MILLRACE_URL,
MILLRACE_DATA, the current context, or this machine.

The command exits when the queues are empty, and with 1 if a queue is full or messages stay behind.
With --follow it keeps moving new messages until Ctrl-C or SIGTERM, and then exits with 1 if any stay behind.
A full queue then stays behind, and the others keep moving.

The queues must exist on the target, except the temporary queues in a definitions file. If messages have a user-id
property, log in to the target as a user with the impersonator tag.

A message that the target will never take goes to the source's queue set-aside.move.QUEUE. The others move, and the
command exits with 1. Once the cause is fixed, move that queue with --declare, and run 'millrace queue retry' for it
on the target.

With --streams, the names are streams. They are copied as far as they reach now, and the source keeps them. Run the
command again to add newer messages; none arrives twice.`,
		Example: `
  millrace move --definitions rabbit.json --from-url amqp://me:secret@rabbit/ --to-url amqp://me:secret@millrace/ --follow
  millrace move orders invoices --from-url amqp://me:secret@rabbit/shop --to-url amqp://me:secret@millrace/shop`,
	}
	m.command, c.Args = c, cobra.ArbitraryArgs
	f := c.Flags()
	f.StringVar(&m.fromURL, "from-url", "", "move messages from this broker: amqp://user:password@host:port/vhost, or amqps:// for TLS")
	m.to.declare(c, "to-url", "")
	command.DataFlag(c, "send messages to the broker that runs in this data `folder`")
	f.StringVar(&m.definitions, "definitions", "", "move all queues in this definitions `file`, as written by 'rabbitmqctl export_definitions'")
	f.BoolVar(&m.follow, "follow", false, "keep moving new messages until interrupted")
	f.BoolVar(&m.declare, "declare", false, "create missing queues, durable and without arguments")
	f.BoolVar(&m.withoutUserID, "without-user-id", false, "remove the user-id property, which must otherwise match the logged-in user")
	f.BoolVar(&m.force, "force", false, "continue even if a broker would count deliveries or change routing keys")
	m.streams.declare(f)
	tlsFlags(c, &m.trust)
	c.RunE = func(c *cobra.Command, queues []string) error {
		if err := m.checkStreamFlags(); err != nil {
			return err
		}
		all, err := m.plan(queues)
		if err != nil {
			return err
		}
		if m.streams.enabled {
			return m.copyStreams(c.Context(), all[0])
		}
		return m.run(c.Context(), all)
	}
	return c
}

// vhostMove is the part of a move that concerns one virtual host.
type vhostMove struct {
	from, to client.Address
	queues   []string
	// temporary has all queues of a definitions file. It is true for those that a broker deletes by itself, which are left out once
	// either broker has done so.
	temporary map[string]bool
}

// parts separates the temporary queues from the others. They move on connections of their own, so that their end disturbs no other queue.
func (b vhostMove) parts() (parts []vhostMove) {
	for _, temporary := range []bool{false, true} {
		part := b
		part.queues = slices.DeleteFunc(slices.Clone(b.queues), func(q string) bool { return b.temporary[q] != temporary })
		if len(part.queues) > 0 {
			parts = append(parts, part)
		}
	}
	return parts
}

// plan reads the flags, and the file that they name.
func (m *move) plan(queues []string) ([]vhostMove, error) {
	if m.fromURL == "" {
		return nil, command.Usagef("--from-url is missing; it names the source broker")
	}
	if (m.definitions == "") == (len(queues) == 0) {
		return nil, command.Usagef("name the queues to move, or use --definitions")
	}
	from, err := client.ParseURL(m.fromURL, m.trust)
	if err != nil {
		return nil, command.Usage(err)
	}
	if err := m.to.find(m.command, m.trust); err != nil || m.to.absent != nil {
		return nil, cmp.Or(err, m.to.absent)
	}
	to := m.to.address
	if len(queues) > 0 {
		return []vhostMove{{from, to, slices.Compact(slices.Sorted(slices.Values(queues))), nil}}, nil
	}
	found, err := m.queuesOf(m.definitions, from.VHost)
	if err != nil {
		return nil, err
	}
	var all []vhostMove
	for _, vhost := range slices.Sorted(maps.Keys(found)) {
		b := vhostMove{from, to, slices.Sorted(maps.Keys(found[vhost])), found[vhost]}
		b.from.VHost = vhost
		if !namesHost(m.to.url) {
			b.to.VHost = vhost
		}
		all = append(all, b)
	}
	if len(all) > 1 && namesHost(m.to.url) {
		return nil, command.Usagef("--to-url names a virtual host, but %s has queues in %d; name one in --from-url too", m.definitions, len(all))
	}
	return all, nil
}

// queuesOf reads the queues of a definitions file, by virtual host, and whether each is temporary. Files of a single virtual host
// do not name it.
func (m *move) queuesOf(path, vhost string) (map[string]map[string]bool, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file struct {
		Queues []struct {
			Name       string
			VHost      *string
			Durable    any
			AutoDelete any `json:"auto_delete"`
			Arguments  map[string]any
		}
		Exchanges []struct {
			Name, Type string
			VHost      *string
		}
	}
	if err := json.Unmarshal(textfile.Decode(data), &file); err != nil {
		return nil, fmt.Errorf("definitions file %s: %w", path, err)
	}
	found, only := map[string]map[string]bool{}, vhost
	m.delayed, m.leftOut, m.reserved = map[string][]string{}, map[string][]string{}, map[string][]string{}
	for _, x := range file.Exchanges {
		if host := *cmp.Or(x.VHost, &vhost); x.Type == "x-delayed-message" {
			m.delayed[host] = append(m.delayed[host], x.Name)
		}
	}
	for _, q := range file.Queues {
		if q.VHost != nil {
			vhost = *q.VHost
		}
		switch {
		case namesHost(m.fromURL) && vhost != only:
		case q.Arguments["x-queue-type"] == "stream":
			m.leftOut[vhost] = append(m.leftOut[vhost], q.Name)
			command.Undone(m.command, "queue %s in vhost %s is not moved: it is a stream; copy it with --streams", q.Name, vhost)
		case strings.HasPrefix(q.Name, "amq."):
			m.leftOut[vhost] = append(m.leftOut[vhost], q.Name)
			m.reserved[vhost] = append(m.reserved[vhost], q.Name)
		default:
			if found[vhost] == nil {
				found[vhost] = map[string]bool{}
			}
			found[vhost][q.Name] = q.Durable == false || q.AutoDelete == true || q.Arguments["x-expires"] != nil
		}
	}
	return found, nil
}

// confirmTimeout is how long an interrupted move waits for outstanding confirms.
const confirmTimeout = 10 * time.Second

// run moves the queues of all virtual hosts at the same time, once all of them have been checked. An error in one ends all.
func (m *move) run(ctx context.Context, all []vhostMove) error {
	progress := terminal.NewProgress(m.command.ErrOrStderr(), "move", -1, terminal.Messages)
	defer progress.Close()
	interrupted := ctx
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var movers []*mover
	var notFull atomic.Int64
	for _, b := range all {
		notFull.Add(int64(len(b.queues)))
		for _, part := range b.parts() {
			movers = append(movers, &mover{
				vhostMove: part, command: m.command, destination: &m.to, follow: m.follow, force: m.force,
				refusals: refusals{setAside: map[string]int{}}, confirmed: map[string]int64{}, full: map[string]bool{}, notFull: &notFull,
			})
		}
	}
	errs := make([]error, len(movers))
	// A batch in flight is finished after the context ends. Otherwise its messages would be at both brokers.
	work, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(confirmTimeout, func() { end(context.Cause(ctx)) })
	})()
	var running, checking sync.WaitGroup
	checking.Add(len(movers))
	for i, mover := range movers {
		running.Go(func() {
			config := m.senderConfig(mover.vhostMove, progress)
			err := mover.open(work, config)
			if err == nil {
				mover.lengthsBefore, err = mover.countAtTarget(work)
			}
			if err != nil {
				stop(err)
			}
			checking.Done()
			checking.Wait()
			if ctx.Err() == nil {
				err = mover.runWhileQueuesVanish(ctx, work, config)
			}
			if errs[i] = mover.close(work, err); errs[i] != nil {
				stop(errs[i])
			}
		})
	}
	running.Wait()
	progress.Close()
	moved := map[string]int64{}
	for _, mover := range movers {
		moved[mover.from.VHost] += mover.moved
	}
	anyMoved := slices.ContainsFunc(movers, func(part *mover) bool { return part.moved > 0 })
	if anyMoved || m.declare && ctx.Err() == nil {
		defer m.to.chosen.SayChanged(m.command.ErrOrStderr())
	}
	if anyMoved {
		defer choice.Choice{Remote: true, Address: m.fromURL}.SayChanged(m.command.ErrOrStderr())
	}
	for _, b := range all {
		if err := display.Printf(m.command.OutOrStdout(), "%s: moved %s from %s to %s\n",
			terminal.Safe(b.from.String()), units.Count(moved[b.from.VHost], "message"), units.Count(len(b.queues), "queue"), terminal.Safe(m.to.describe(b.to))); err != nil {
			return err
		}
	}
	if !m.follow || interrupted.Err() == nil { // an interruption is the normal end of --follow
		errs = []error{context.Cause(ctx)}
	}
	for _, mover := range movers {
		errs = append(errs, mover.refusals.err())
	}
	if err := inOneLine(errs...); err != nil {
		return err
	}
	if m.follow {
		ctx = context.WithoutCancel(ctx)
	}
	for _, mover := range movers {
		errs = append(errs, mover.reportDrops(ctx))
	}
	for _, b := range all {
		errs = append(errs, m.reportLeftovers(ctx, b))
	}
	for _, vhost := range slices.Sorted(maps.Keys(m.reserved)) {
		errs = append(errs, m.reportReserved(ctx, vhost))
	}
	return inOneLine(errs...)
}

func (m *move) senderConfig(b vhostMove, progress *terminal.Progress) republish.Config {
	return republish.Config{
		Address: b.to, Connect: m.to.connect, Product: product, Route: republish.Route{Queues: true}, Declare: m.declare, Window: batchSize, Force: m.force, Spares: true,
		WithoutUserID: m.withoutUserID, Confirmed: progress.Add, Blocked: func(reason string) {
			if reason != "" {
				display.Warn(m.command, "%s is blocking publishers (%s); waiting", b.to, reason)
			}
		},
	}
}
