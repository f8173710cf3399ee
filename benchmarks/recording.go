package benchmarks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/internal/recording"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
)

const (
	// recordingWindow is the default of --window for a recording. Only a confirmed message can be called lost.
	recordingWindow = 1000
	// recordingConnections is how many connections the consumers of a recording with many queues share.
	recordingConnections = 200
)

// notForRecordings are the flags for what a recording decides itself, and those that would leave queues behind.
var notForRecordings = []string{
	"workload", "size", "body", "body-lines", "body-content-type", "persistent", "queues", "queue-name", "consumer-arg", "idle-queues", "exchange",
	"bindings", "idle-bindings", "binding-key", "routing-key", "super-stream", "prefill", "publish-only", "consume-only",
	"to-exchange", "from-queue", "header", "property", "body-template", "phase",
}

// recordingOptions are --recording and the flags that go with it.
type recordingOptions struct {
	path, speed, vhost, api string
	flatOut                 bool
	selected                logquery.Selection
}

func (r *recordingOptions) declare(flags *pflag.FlagSet) {
	flags.StringVar(&r.path, "recording", "", "play the data folder or archive at this `path`, on a temporary broker or in an empty virtual host")
	flags.StringVar(&r.speed, "speed", "", "play the recording this many `times` faster, such as 10x (default 1x); --rate sets its mean rate instead")
	flags.BoolVar(&r.flatOut, "flat-out", false, "play the recording at full speed")
	flags.StringVarP(&r.vhost, "vhost", "p", "", "play the recording's virtual host with this `name`, if it has several")
	flags.StringVar(&r.selected.From, "from", "", "start the recording at this record number or `time`, such as 10m (ago) or '2026-01-02 15:04'")
	flags.StringVar(&r.selected.To, "to", "", "end the recording at this record number or `time`")
	flags.StringVar(&r.api, "api-url", "", "`URL` of the management API at --url, to check that a recording's virtual host is empty (default: port 15672, or 15671 for TLS)")
}

// check refuses the flags that do not go with a recording, or need one.
func (r *recordingOptions) check(flags *pflag.FlagSet) error {
	given := func(names ...string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !flags.Changed(name) })
	}
	needy, unfit := given("speed", "flat-out", "vhost", "from", "to", "api-url"), given(notForRecordings...)
	switch {
	case !flags.Changed("recording") && len(needy) > 0:
		return fmt.Errorf("--%s requires --recording", needy[0])
	case !flags.Changed("recording"):
	case r.path == "":
		return errors.New("--recording needs the path of a data folder or an archive")
	case len(unfit) > 0:
		return fmt.Errorf("--%s cannot be used with --recording", unfit[0])
	case flags.Lookup("protocol").Value.String() != protocolAMQP:
		return errors.New("--protocol cannot be used with --recording, which is always played over AMQP 0-9-1")
	case len(given("speed", "rate", "flat-out")) > 1:
		return errors.New("use only one of --speed, --rate and --flat-out")
	case len(given("flat-out", "find-limit")) > 1:
		return errors.New("--flat-out cannot be used with --find-limit, which chooses the rates")
	case r.api != "" && !flags.Changed("url"):
		return errors.New("--api-url requires --url; with --against, write ,api=URL after the broker")
	}
	return nil
}

// apply sets the defaults of a recording, which is not read yet.
func (r *recordingOptions) apply(flags *pflag.FlagSet, workloads []load.Workload) error {
	if err := r.check(flags); err != nil || r.path == "" || len(workloads) == 0 {
		return err
	}
	w := &workloads[0]
	w.Name, w.Summary, w.Latency = "recording", "the traffic in "+r.path, true
	if !flags.Changed("window") {
		w.Window = recordingWindow
	}
	for name, value := range w.Arguments {
		if name != "x-queue-type" || value != "classic" && value != "quorum" {
			return errors.New("with --recording, --queue-arg can only set x-queue-type to classic or quorum")
		}
	}
	speed, err := strconv.ParseFloat(strings.TrimSuffix(cmp.Or(r.speed, "1"), "x"), 64)
	if err != nil || !(speed > 0) || math.IsInf(speed+1/speed, 0) {
		return fmt.Errorf("--speed %q must be a factor such as 10x or 0.5x", r.speed)
	}
	if !r.flatOut && !flags.Changed("rate") {
		w.Speed = speed
	}
	if r.vhost != "" {
		r.selected.VHosts = []string{r.vhost}
	}
	return nil
}

// withRecording reads the recording into the workload, if there is one, and calls run while it is open.
func (o *options) withRecording(ctx context.Context, c *cobra.Command, run func() error) error {
	if o.recording.path == "" {
		return run()
	}
	builder, err := recording.NewBuilder(o.settings.Data)
	if err != nil {
		return err
	}
	defer builder.Close()
	defer c.SetContext(c.Context())
	c.SetContext(ctx)
	if err := tools.ReadTraffic(c, o.recording.path, o.recording.selected, builder); err != nil {
		return err
	}
	r, err := builder.Finish(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", o.recording.path, err)
	}
	if err := play(&o.workloads[0], r, c.Flags().Changed); err != nil {
		return command.Usage(err)
	}
	fmt.Fprintf(c.ErrOrStderr(), "The recording has %s to %s, over %v.\n",
		units.Count(r.Len(), "message"), units.Count(r.Active, "queue"), units.RoundDuration(r.Period()))
	return run()
}

// play completes a workload with its recording.
func play(w *load.Workload, r *recording.Recording, given func(flag string) bool) error {
	if !given("duration") && !given("find-limit") {
		w.Duration = 0
	}
	w.Play(r)
	if !given("consumers") {
		w.Consumers = w.Queues
	}
	if !given("connections") && w.Consumers > recordingConnections && w.ConsumerTime == 0 && w.ConsumerRate == 0 && !w.StopReading {
		w.Connections = recordingConnections
	}
	return w.Validate()
}

// checkEmpty refuses to play a recording in a virtual host that is in use.
func (o *options) checkEmpty(ctx context.Context, w *load.Workload) error {
	if w.Recording == nil || o.broker.Started() {
		return nil
	}
	return onAnyNode(ctx, o.broker, func(a client.Address) error {
		if _, err := load.Reach(ctx, a, o.patience); err != nil {
			return err
		}
		return recording.CheckEmpty(ctx, a, cmp.Or(o.recording.api, o.broker.API))
	})
}
