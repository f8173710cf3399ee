package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// delivery sends messages to a broker, as the flags of a command say.
type delivery struct {
	command *cobra.Command
	source  source
	archive *archiveSource // the source, if it is an archive
	destination
	trust     client.TLS
	exchange  string
	key       string
	published bool
	only      []string // with Route.Queues, the only queues that get messages; nil for all
	config    republish.Config
	asJSON    bool
	total     int64 // messages that will be sent; 0: not known

	host        *string           // the virtual host of the messages, once one has been read
	checkedFrom segment.LSN       // the first record of the rehearsal
	checkedUpTo segment.LSN       // its last; the log may have grown since
	newest      time.Time         // the latest time of a message that each has read
	shards      map[string]string // by queue: see shardOf
	skipped     skippedCopies     // by the last call of each
}

// deliveryFlags gives a command the flags for the destination. broker is the name of the flag for its URL.
func deliveryFlags(c *cobra.Command, broker string) *delivery {
	d := &delivery{command: c, shards: make(map[string]string)}
	f := c.Flags()
	d.declare(c, broker, "; without a vhost, messages stay in their own")
	tlsFlags(c, &d.trust)
	f.BoolVar(&d.published, "as-published", false, "send each message to its original exchange, with its original routing key")
	f.BoolVar(&d.config.Route.Queues, "to-queues", false, "send each message directly to the queues that received it")
	f.StringVar(&d.config.Route.Queue, "to-queue", "", "send all messages directly to the queue with this `name`")
	f.StringVar(&d.exchange, "to-exchange", "", "send all messages to the exchange with this `name`, with their routing keys; '' is the default exchange")
	f.StringVar(&d.key, "to-key", "", "send all messages with this routing `key`")
	f.BoolVar(&d.config.Declare, "declare", false, "when sending directly to queues, create missing ones with their known arguments and bindings")
	f.IntVar(&d.config.Window, "window", 1000, "maximum number of unconfirmed messages")
	f.BoolVar(&d.config.DeadLetters, "dead-letters", false, "also send dead letters and moved copies, which would repeat their originals")
	f.BoolVar(&d.config.WithoutUserID, "without-user-id", false, "remove the user-id property, which must otherwise match the logged-in user")
	f.BoolVar(&d.config.Force, "force", false, "continue even if a broker would count deliveries, change routing keys, apply CC headers again or drop older messages")
	f.BoolVar(&d.config.AllowUnrouted, "allow-unrouted", false, "continue, and exit with 0, even if messages are unroutable")
	f.BoolVar(&d.asJSON, "json", false, "print JSON, one object per line")
	return d
}

// tlsFlags gives a command the flags for verifying certificates.
func tlsFlags(c *cobra.Command, trust *client.TLS) {
	c.Flags().StringVar(&trust.CA, "tls-ca", os.Getenv(remote.CAVariable), "trust the certificates in this `file` for amqps:// and https://; can also be set with "+remote.CAVariable)
	c.Flags().Lookup("tls-ca").DefValue = ""
	c.Flags().BoolVar(&trust.Insecure, "tls-insecure", false, "accept any certificate for amqps:// and https://")
}

// check validates the flags and completes the configuration. find sets the destination.
func (d *delivery) check(find func(*cobra.Command, client.TLS) error) error {
	flags := d.command.Flags()
	r := &d.config.Route
	switch {
	case countGiven(flags, "as-published", "to-queues", "to-queue", "to-exchange") > 1:
		return command.Usagef("use only one of --as-published, --to-queues, --to-queue and --to-exchange")
	case flags.Changed("to-queue") && r.Queue == "":
		return command.Usagef("--to-queue needs the name of a queue")
	case flags.Changed("to-key") && (r.Queues || r.Queue != ""):
		return command.Usagef("--to-key has no effect with --to-queue or --to-queues: messages go directly to queues")
	case d.config.Window < 1:
		return command.Usagef("--window %d must be at least 1", d.config.Window)
	}
	if flags.Changed("to-exchange") {
		r.Exchange = &d.exchange
	}
	if flags.Changed("to-key") {
		r.Key = &d.key
	}
	d.config.Product, d.config.Blocked = product, d.warnBlocked
	err := find(d.command, d.trust)
	d.config.Address, d.config.Connect = d.address, d.connect
	return err
}

func (d *delivery) warnBlocked(reason string) {
	if reason != "" {
		display.Warn(d.command, "the broker is blocking publishers (%s); waiting", reason)
	} else {
		display.Warn(d.command, "the broker has unblocked publishers")
	}
}

// target describes the destination.
func (d *delivery) target() string {
	r, where := &d.config.Route, ", as they were published"
	switch {
	case d.only != nil:
		where = ", to queue " + strings.Join(d.only, ", ")
	case r.Queues:
		where = ", to their queues"
	case r.Queue != "":
		where = ", to queue " + r.Queue
	case r.Exchange != nil:
		where = ", to exchange " + display.Exchange(*r.Exchange)
	}
	if r.Key != nil {
		where += ", with key " + strconv.Quote(*r.Key)
	}
	return d.describe(d.config.Address) + where
}

// run sends all messages of the source and prints the result.
func (d *delivery) run(ctx context.Context, what string) error {
	progress := terminal.NewProgress(d.command.ErrOrStderr(), what, cmp.Or(d.total, -1), terminal.Messages)
	defer progress.Close()
	d.config.Confirmed = progress.Add
	var unbound []republish.Unbound // of queues that exist before the first message is sent
	all := make(senders)
	_, err := all.open(ctx, d, "")
	if err != nil {
		return err
	}
	compared, ordered := false, orderedSending{config: &d.config}
	defer ordered.stash.close()
	err = d.each(ctx, func(m *archive.Message) error {
		if m.LSN > d.checkedUpTo {
			return nil
		}
		if err := d.takeHost(m.VHost); err != nil {
			return err
		}
		if !compared {
			compared, unbound = true, d.source.unbound()
		}
		sender, err := all.open(ctx, d, d.shardOf(m))
		if err != nil {
			return err
		}
		return ordered.send(ctx, sender, m)
	})
	if err == nil {
		err = ordered.flush()
	}
	result, finished := all.finish(ctx)
	if err == nil || errors.Is(finished, err) {
		err = finished
	}
	result.Letters += d.skipped.letters
	if err != nil && ordered.firstPostponed != 0 { // later records may have been sent before it
		result.Last = min(result.Last, ordered.firstPostponed-1)
	}
	progress.Close()
	for _, b := range unbound {
		if r := &d.config.Route; r.Queues || r.Queue == b.Queue {
			result.Unbound = append(result.Unbound, b)
		}
	}
	if result.Publishes > 0 || d.config.Declare && err == nil {
		defer d.chosen.SayChanged(d.command.ErrOrStderr())
	}
	faults := d.source.finish()
	if err == nil || result.Publishes > 0 {
		if printErr := d.printResult(d.command.OutOrStdout(), &result, err); err == nil {
			err = printErr
		}
	}
	if !d.isComplete(&result) {
		faults = cmp.Or(faults, failForGap(d.command, d.source), command.ErrFaults)
	}
	return cmp.Or(d.explainRefusal(err), faults)
}

// isComplete reports whether the source had all the selected messages, and all that were sent have arrived or need not.
func (d *delivery) isComplete(r *republish.Result) bool {
	unrouted := r.Lost() > 0 || d.only != nil && r.Nowhere > 0
	vanished := d.config.Replay != "" && r.Messages < uint64(d.total) // since the rehearsal, as by an erasure
	return !gapOf(d.source).Incomplete() && !vanished && r.Duplicates == 0 && (!unrouted || d.config.AllowUnrouted)
}

// explainRefusal says how a replay can get past a full queue.
func (d *delivery) explainRefusal(err error) error {
	if _, refused := errors.AsType[*client.Refused](err); refused && d.config.Replay != "" && d.config.Spares {
		return fmt.Errorf("%w; make room, or use --force to let a queue drop its oldest messages", err)
	}
	return err
}

// sentMessages is the result that --json prints.
type sentMessages struct {
	Kind       string            `json:"kind"` // sent
	Target     string            `json:"target"`
	Messages   uint64            `json:"messages"` // confirmed
	Arrived    uint64            `json:"arrived"`  // of those, in all their queues
	Duplicates uint64            `json:"duplicates,omitempty"`
	Publishes  uint64            `json:"publishes"` // made for them
	BodyBytes  uint64            `json:"body_bytes"`
	Last       uint64            `json:"last"` // all up to this record are confirmed
	Unrouted   map[string]uint64 `json:"unrouted,omitempty"`
	Nowhere    uint64            `json:"nowhere,omitempty"`
	Letters    uint64            `json:"dead_letters_left_out,omitempty"`
	Moved      uint64            `json:"moved_copies_left_out,omitempty"`
	Complete   bool              `json:"complete"`
	Unbound    []missingBinding  `json:"unbound,omitempty"` // bindings that the queues have lost
	Gap        *api.HistoryGap   `json:"history_gap,omitempty"`
	Undecoded  api.Undecoded     `json:"undecoded,omitzero"`
}

func (d *delivery) printResult(out io.Writer, r *republish.Result, failed error) error {
	if d.asJSON {
		return display.JSON(out, sentMessages{
			"sent",
			d.target(), r.Messages, r.Arrived(), r.Duplicates, r.Publishes, r.BodyBytes, uint64(r.Last), r.Unrouted, r.Nowhere, r.Letters, d.skipped.moved, failed == nil && d.isComplete(r), missingBindings(r.Unbound),
			gapOf(d.source), undecodedOf(d.source),
		})
	}
	var text strings.Builder
	if selected := uint64(d.total); d.config.Replay != "" && r.Arrived() < selected {
		fmt.Fprintf(&text, "%d of %s arrived at %s\n", r.Arrived(), units.Count(selected, "message"), terminal.Safe(d.target()))
	} else {
		fmt.Fprintf(&text, "%s, %s: confirmed by %s\n",
			units.Count(r.Messages, "message"), units.Count(r.BodyBytes, "payload byte"), terminal.Safe(d.target()))
	}
	if r.Duplicates > 0 {
		fmt.Fprintf(&text, "dropped as duplicates: %d; --to-queues bypasses deduplication\n", r.Duplicates)
	}
	if failed != nil && r.Last != 0 {
		fmt.Fprintf(&text, "confirmed up to record %d\n", r.Last)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Unrouted)) {
		fmt.Fprintf(&text, "not routed to any queue: %d to %s\n", r.Unrouted[name], name)
	}
	if r.Nowhere > 0 {
		fmt.Fprintf(&text, "%s not sent: not routed to any named queue\n", units.Count(r.Nowhere, "message"))
	}
	_ = d.printSkipped(&text, r.Letters)
	if err := printMissingBindings(&text, r.Unbound, d.config.Address.VHost); err != nil {
		return err
	}
	return display.Print(out, text.String())
}

// printSkipped counts the dead letters and moved copies that are left out.
func (d *delivery) printSkipped(out io.Writer, letters uint64) (err error) {
	const line = "%s skipped: %d; use --dead-letters to include them\n"
	if letters > 0 {
		err = display.Printf(out, line, "dead letters", letters)
	}
	if moved := d.skipped.moved - d.skipped.replayed; moved > 0 && err == nil {
		err = display.Printf(out, line, "moved copies", moved)
	}
	if d.skipped.replayed > 0 && err == nil {
		err = display.Printf(out, "copies from earlier replays skipped: %d\n", d.skipped.replayed)
	}
	return err
}

// countGiven returns how many of the flags are on the command line.
func countGiven(flags *pflag.FlagSet, names ...string) int {
	return len(slices.DeleteFunc(names, func(name string) bool { return !flags.Changed(name) }))
}
