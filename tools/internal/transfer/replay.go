package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/user"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/selection"
)

// replay holds the flags of 'millrace replay'.
type replay struct {
	routes    *routeAsker // only in the dry run of an import
	delivery  *delivery
	log       logSource
	archive   archiveSource
	broker    brokerSource
	remote    *remoteSource // nil unless it is the source
	selected  *logquery.Selection
	chosen    choice.Choice // has the log; the folder in log may be that of a group
	fromURL   string
	speed     string
	rate      float64
	flatOut   bool
	noHeaders bool
	dryRun    bool
	yes       bool
}

// ReplayCommand is 'millrace replay'.
func ReplayCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "replay",
		Short:   "publish past messages again",
		GroupID: command.GroupHistory,
		Long: `Publish past messages again, with confirms, to Millrace or RabbitMQ. The source is a data folder (--data; its broker
can be running), the log of a remote broker (--url), an archive (--archive), or a queue on a running broker (--from-url
and --from-queue). With --queue, messages go to that queue and no other. Otherwise they go to their original exchanges.
--to-queue, --to-exchange and --as-published name another destination. Without --to-url, the messages of a log go back
to its broker. Others go to the broker of --url, --data, MILLRACE_URL, MILLRACE_DATA, the current context, or this
machine. So do those of a continuous backup (--backup).

Messages stay in their virtual host unless --to-url names another; %2F names /. All are checked before the first is
sent. At a terminal, the command then shows how many each queue will receive, and asks, unless you add --yes.
Without a terminal, it needs a filter or --yes.

Without --since or --from, the selection begins with the history, and the command says when that is.
The exit code is 1 if the history lacks a part of the selection, or if a message does not arrive: it is unroutable, a
queue drops it as a duplicate, or a queue is full. Messages that go directly to a queue are not deduplicated.

Messages are sent at their original pace. --speed 10x is ten times faster, --rate sets a fixed publish rate, and
--flat-out sends at full speed. Copies from a queue have no timestamps and are sent at full speed. After a stall of
more than a second, the replay does not speed up to catch up. --dry-run counts the messages and checks --to-url.

Each message gets two headers: x-millrace-lsn, its record number, and x-millrace-time, the time it was logged.
Everything else is unchanged, including the routing key. A replay to the original exchanges applies CC and BCC
headers, and skips dead letters. A message that was retried, moved, delayed or replayed has several records, but is
sent once; --dead-letters sends all. Scheduled messages are sent in the order in which they were due.

--progress-file records which messages are selected and confirmed, so that the same command can resume. After a crash
it may send the last second again, but it skips none. Ctrl-C waits for outstanding confirms, saves the file and
exits with code 130.

--follow sends new messages as they are logged, until Ctrl-C, and touches no queue at the source. It begins now, or at
--since or --from. It keeps its place in a file, and goes on from there after a lost connection or when it is started
again. It may repeat messages then, but fails rather than skip any. It never sends its own copies.

Copying a Millrace queue does not change it. Other brokers must deliver and requeue the messages, which counts
towards a quorum queue's delivery limit. That needs --force, even with --dry-run.`,
		Example: `
  millrace replay --since 1h --exchange orders --to-queue orders.again --declare --flat-out
  millrace replay --from 2026-01-02T15:00:00Z --to 2026-01-02T16:00:00Z --speed 10x --to-url amqp://test-broker/
  millrace replay --backup s3://backups/prod --from 2026-01-02 --to 2026-01-02 --body 4711 --to-queue billing
  millrace replay --follow --exchange orders --url https://ann:secret@production:15671 --to-url amqp://staging/
  millrace replay --archive orders.archive --rate 500 --progress-file orders.progress
  millrace replay --from-url amqp://production/ --from-queue poison --to-queue poison.copy --declare
  millrace replay --url https://ann:secret@broker:15671 --since 1h --selector "body.total > 100" --dry-run`,
	}
	r := &replay{}
	f := c.Flags()
	data := logscan.SourceFlags(c)
	f.StringVar(&r.archive.path, "archive", "", "replay this archive `file` from 'millrace log export', or JSON lines; - is standard input")
	f.StringVar(&r.fromURL, "from-url", "", "copy messages from the running broker at this `URL`, with --from-queue")
	f.StringVar(&r.broker.queue, "from-queue", "", "copy the messages of this `queue`, with --from-url")
	r.delivery = deliveryFlags(c, "to-url")
	f.StringVar(&r.speed, "speed", "", "replay this many `times` faster than the original, such as 10x (default 1x)")
	f.Float64Var(&r.rate, "rate", 0, "send this many `messages` per second")
	f.BoolVar(&r.flatOut, "flat-out", false, "send at full speed")
	f.BoolVar(&r.noHeaders, "no-headers", false, "do not add the headers x-millrace-lsn and x-millrace-time")
	f.BoolVar(&r.dryRun, "dry-run", false, "send nothing; show what would be sent, by exchange and queue")
	f.BoolVarP(&r.yes, "yes", "y", false, "do not ask for confirmation; needed without a terminal if there is no filter")
	f.StringVar(&r.delivery.config.Progress, "progress-file", "", "save the progress in this `file`, so that the same command can resume")
	f.BoolVar(&r.archive.skipDamaged, "skip-damaged", false, "skip damaged parts of the archive")
	q := logscan.QueryFlags(c, logquery.Export)
	f.BoolVarP(&q.Follow, "follow", "f", false, "keep sending new messages until interrupted")
	r.selected, r.archive.command, r.delivery.command = &q.Selection, c, c
	c.PreRunE = func(*cobra.Command, []string) (err error) { // before --data is set to a group's folder
		r.chosen, err = choice.Broker(f)
		return err
	}
	return logscan.InGroups(c, q, func(c *cobra.Command, remote *logscan.Logs) error {
		r.log = *newLogSource(logscan.JobOf(c, q, *data))
		r.log.replays, r.log.namesHost = true, namesHost(c.Flag("to-url").Value.String())
		r.archive.selected, r.archive.now, r.archive.filtered = *r.selected, r.log.now, selectionText(f) != ""
		if remote != nil {
			r.remote = &remoteSource{flags: &r.log, logs: remote}
		}
		if err := r.check(c); err != nil {
			return err
		}
		if err := r.checkConsent(c); err != nil {
			return errors.Join(err, r.delivery.source.finish())
		}
		if q.Follow {
			return r.runFeed(c)
		}
		return r.run(c)
	})
}

// check validates the flags and chooses the source.
func (r *replay) check(c *cobra.Command) error {
	flags := c.Flags()
	if countGiven(flags, "archive", "from-url") > 1 {
		return command.Usagef("use only one of --archive and --from-url")
	}
	if err := checkFollow(c); r.log.job.Follow && err != nil {
		return err
	}
	if err := r.delivery.check(r.findDestination); err != nil {
		return err
	}
	if err := r.pace(flags.Changed("rate")); err != nil {
		return err
	}
	d, queues := r.delivery, r.selected.Queues
	d.config.Stamp, d.config.Spares = !r.noHeaders, !d.config.Force
	d.config.Replay, d.config.Name = cmp.Or(strings.Join(queues, ", "), r.broker.queue, "history"), replayConnectionName()
	if (len(queues) > 0 || selection.NeedsOutcomes(r.selected)) && d.routeUnset() {
		d.only, d.config.Route.Queues = queues, true
	}
	switch {
	case flags.Changed("archive"):
		return d.fromArchive(&r.archive)
	case flags.Changed("from-url") || flags.Changed("from-queue"):
		return r.fromBroker(c)
	}
	return r.fromLog()
}

// replayConnectionName names the operator in the log, also if the command logs in as guest.
func replayConnectionName() string {
	if operator, err := user.Current(); err == nil {
		return "millrace replay by " + operator.Username
	}
	return "millrace replay"
}

// checkConsent refuses to send the whole history unasked.
func (r *replay) checkConsent(c *cobra.Command) error {
	s := *r.selected
	s.VHosts, s.Decoding, s.IncludeUndecoded = nil, nil, false // these leave out none of a virtual host's messages
	chosen := !reflect.ValueOf(s).IsZero() || r.broker.queue != "" || r.archive.lines != nil || r.archive.head.Selection != ""
	if chosen || r.yes || r.dryRun || command.Interactive(c) {
		return nil
	}
	return command.Usagef("without a filter, all past messages would be sent again; select some, as with --queue or --since, or add --yes")
}

// findDestination sends the messages of a log back to its broker, unless --to-url names another. With any other source, --url and --data
// name the destination.
func (r *replay) findDestination(c *cobra.Command, trust client.TLS) error {
	flags, d := c.Flags(), r.delivery
	switch fromLog := countGiven(flags, "archive", "backup", "from-url", "from-queue") == 0; {
	case !fromLog && countGiven(flags, "data", "url", "to-url") > 1:
		return command.Usagef("use only one of --data, --url and --to-url with this source")
	case flags.Changed("to-url"):
		return d.atFlag(trust)
	case fromLog, flags.Changed("url"):
		return d.at(c.Context(), r.chosen, trust)
	}
	return d.find(c, trust)
}

// fromLog makes a log the source: that of a remote broker, or of a data folder.
func (r *replay) fromLog() error {
	d := r.delivery
	if err := r.log.check(); err != nil {
		return err
	}
	if r.log.held {
		d.setDefaultRoute(&archive.Head{Content: archive.Held})
	}
	if d.source = &r.log; r.remote != nil {
		d.source = r.remote
	}
	return nil
}

func (r *replay) fromBroker(c *cobra.Command) (err error) {
	if r.fromURL == "" || r.broker.queue == "" {
		return command.Usagef("--from-url and --from-queue must be used together")
	}
	if words := selectionText(c.Flags(), "held", "at"); words != "" {
		return command.Usagef("%s cannot be used with --from-url: it copies the whole queue; to filter messages, use --data", words)
	}
	if r.delivery.config.Progress != "" {
		return command.Usagef("--progress-file cannot be used with --from-url: it needs record numbers")
	}
	r.broker.address, err = client.ParseURL(r.fromURL, r.delivery.trust)
	r.delivery.source = &r.broker
	return command.Usage(err)
}

// pace reads --speed, --rate and --flat-out.
func (r *replay) pace(rated bool) error {
	given := 0
	for _, is := range []bool{r.speed != "", rated, r.flatOut} {
		if is {
			given++
		}
	}
	pace := &r.delivery.config.Pace
	switch {
	case given > 1:
		return command.Usagef("use only one of --speed, --rate and --flat-out")
	case rated && !(r.rate > 0):
		return command.Usagef("--rate %v must be a positive number of messages per second", r.rate)
	case rated:
		pace.Rate = r.rate
	case !r.flatOut && !r.log.job.Follow:
		pace.Speed = 1
	}
	if r.speed != "" {
		speed, err := strconv.ParseFloat(strings.TrimSuffix(r.speed, "x"), 64)
		if err != nil || !(speed > 0) {
			return command.Usagef("--speed %q must be a factor such as 10x or 0.5x", r.speed)
		}
		pace.Speed = speed
	}
	return nil
}

func (r *replay) run(c *cobra.Command) error {
	d, ctx := r.delivery, c.Context()
	if err := r.loadProgress(c); err != nil {
		return err
	}
	if d.source == source(&r.broker) {
		if err := r.broker.open(ctx, d.config.Force); err != nil {
			return err
		}
		defer r.broker.conn.HangUp()
		if err := d.takeHost(r.broker.address.VHost); err != nil {
			return err
		}
	}
	if !r.dryRun && (r.remote != nil || d.source == source(&r.broker)) {
		d.source = &spooledSource{source: d.source}
	}
	if hosts := r.selected.VHosts; len(hosts) == 1 && !namesHost(d.url) { // also if no message matches
		d.config.Address.VHost = hosts[0]
	}
	if r.log.progressLabel = "check"; r.dryRun {
		return r.showPlan(c)
	}
	if err := r.prepare(c); err != nil {
		return err
	}
	r.warnIfComplete(c, uint64(d.total))
	if err := r.saveSelection(); err != nil {
		return errors.Join(err, d.source.finish())
	}
	r.log.progressLabel = ""
	return d.run(ctx, "replay")
}

// loadProgress reads the progress file, if there is one, and makes the source select what the first run did.
func (r *replay) loadProgress(c *cobra.Command) (err error) {
	d, p := r.delivery, &r.delivery.config.Begin
	if d.config.Progress == "" {
		return nil
	}
	begin := republish.Progress{Source: d.source.String(), Selection: selectionText(c.Flags(), "held", "at"), Target: d.target(), Begun: r.log.now}
	begin.Scheduled = new(republish.Place)
	if *p, err = republish.LoadProgress(d.config.Progress, begin); err != nil {
		return err
	}
	if p.End != 0 && !namesHost(d.url) { // also if no message is left
		d.config.Address.VHost = p.VHost
	}
	r.archive.now, r.archive.ordered = p.Begun, true
	return r.log.resume(p)
}

// warnIfComplete explains why a resumed replay has no message left.
func (r *replay) warnIfComplete(c *cobra.Command, left uint64) {
	if config := &r.delivery.config; left == 0 && config.Begin.End != 0 && config.Begin.LSN >= config.Begin.End {
		display.Warn(c, "%s says that this replay is complete; remove the file to start another", config.Progress)
	}
}

// saveSelection writes what the first run has selected from a log to the progress file. That must precede the first publish: after a
// kill, the log may have copies that no file knows of.
func (r *replay) saveSelection() error {
	d, p := r.delivery, &r.delivery.config.Begin
	if d.config.Progress == "" || p.End != 0 || d.archive != nil || d.checkedUpTo == 0 {
		return nil
	}
	p.VHost, p.LSN, p.End, p.HeldAt = *d.host, d.checkedFrom-1, d.checkedUpTo, r.log.heldAt()
	p.Newest = d.newest
	if r.remote != nil {
		p.HeldAt = r.remote.facts.HeldAt
	}
	p.Updated = time.Now().UTC().Truncate(time.Second)
	return p.Save(d.config.Progress)
}

// showPlan is the dry run. It checks the destination only if the user has named one, and a refusal is only a warning.
func (r *replay) showPlan(c *cobra.Command) error {
	d := r.delivery
	plan, f, refusal := newPlan(&d.config), newForecast(r), error(nil)
	checks, connects := rehearsal{d, make(senders)}, c.Flags().Changed("to-url") || d.via != nil || r.routes != nil && d.absent == nil
	ctx, giveUp := context.WithCancelCause(c.Context())
	defer giveUp(nil)
	d.config.Blocked = func(reason string) { giveUp(fmt.Errorf("the broker is blocking publishers (%s)", reason)) }
	err := d.each(c.Context(), func(m *archive.Message) error {
		if refusal == nil && connects {
			refusal = checks.add(ctx, m)
		} else if refusal == nil {
			refusal = d.takeHost(m.VHost)
		}
		plan.add(m, f.add(m))
		return nil
	})
	if err == nil {
		r.warnIfComplete(c, plan.totals.Messages)
		err = plan.print(c.OutOrStdout(), d)
	}
	if r.remote != nil && f.basis != "" {
		display.Warn(c, "these are the original routes; the bindings may have changed since")
	}
	for _, warning := range f.warnings(!connects) {
		display.Warn(c, "%s", warning)
	}
	if refusal = checks.finish(ctx, refusal); refusal == nil {
		refusal = r.checkFormerHost(c)
	}
	if refusal = cmp.Or(refusal, d.absent); refusal != nil {
		if r.routes != nil {
			return errors.Join(err, fmt.Errorf("this import would be refused: %w", refusal), d.source.finish())
		}
		display.Warn(c, "this replay would be refused: %v", refusal)
	}
	return errors.Join(err, d.source.finish())
}

// prepare checks all messages, and asks for confirmation at a terminal.
func (r *replay) prepare(c *cobra.Command) error {
	d := r.delivery
	f, asks := newForecast(r), !r.yes && command.Interactive(c)
	err := d.rehearse(c.Context(), func(m *archive.Message) {
		if asks {
			f.add(m)
		}
	})
	if err != nil {
		return err
	}
	if err := r.checkFormerHost(c); err != nil || !asks {
		return err
	}
	return f.confirm(c)
}

// checkFormerHost refuses the messages of a deleted virtual host whose name is in use again, or only warns if the user has named the
// destination. All messages have been read.
func (r *replay) checkFormerHost(c *cobra.Command) error {
	if r.remote != nil && r.remote.facts.FormerHost != "" && !namesHost(r.delivery.url) {
		return errors.New(r.remote.facts.FormerHost)
	}
	reader := r.log.reader
	if reader == nil {
		return nil
	}
	reader.HideProgress()
	former := reader.Former
	reader.Former, r.log.former = logscan.FormerHosts{}, logscan.FormerHosts{} // so that the warning is not repeated
	if !namesHost(r.delivery.url) {
		return former.Refuse(r.delivery.config.Address.VHost)
	}
	former.Warn(r.log.job)
	return nil
}
