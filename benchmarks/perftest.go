package benchmarks

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/command"
)

// perfTestFlags lists the flags of RabbitMQ's PerfTest that have another name here. A test compares it with the manual's table.
var perfTestFlags = []struct{ theirs, ours string }{
	{"--uri --uris -h", "--url"},
	{"-x", "--producers"},
	{"-y", "--consumers"},
	{"--time -z", "--duration"},
	{"--pmessages -C --cmessages -D", "--messages"},
	{"-r", "--rate"},
	{"-R", "--consumer-rate"},
	{"-s", "--size"},
	{"--confirm -c", "--window"},
	{"--qos -q", "--prefetch"},
	{"--autoack -a", "--auto-ack"},
	{"--multi-ack-every -A", "--ack-every"},
	{"--flag -f", "--persistent"},
	{"--queue -u", "--queue-name, or --from-queue for an existing one"},
	{"--queue-pattern --queue-pattern-from --queue-pattern-to", "--queues with --queue-name"},
	{"--queue-args -qa", "--queue-arg"},
	{"--quorum-queue -qq", "--queue-arg x-queue-type=quorum"},
	{"--consumer-args -ca", "--consumer-arg"},
	{"--predeclared -e", "--to-exchange and --from-queue"},
	{"--type -t", "--exchange"},
	{"-k --random-routing-key -K", "--routing-key"},
	{"--message-properties -mp", "--property and --header"},
	{"--json-body", "--body-template"},
	{"--consumer-latency -L", "--consumer-time"},
	{"--nack", "--requeue or --reject"},
	{"--variable-rate -vr --variable-size -vs --variable-latency -vl", "--phase"},
	{"--id -d --expected-instances", "--run-id and --instance"},
}

// withPerfTestHint adds our flag to an error about one of PerfTest's.
func withPerfTestHint(err error, flag string) error {
	for _, f := range perfTestFlags {
		if slices.Contains(strings.Fields(f.theirs), flag) {
			return fmt.Errorf("%w; for PerfTest's %s, use %s", err, flag, f.ours)
		}
	}
	return err
}

// helpPerfTestUsers makes a command's errors name our flags for PerfTest's.
func helpPerfTestUsers(c *cobra.Command) {
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
			err = withPerfTestHint(err, "-"+cmp.Or(unknown.GetSpecifiedShortnames(), "-"+unknown.GetSpecifiedName()))
		} else if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = withPerfTestHint(err, "--"+invalid.GetFlag().Name)
		} else if stray, ok := errors.AsType[command.StrayWord](err); ok { // our -y and -f take no value
			err = withPerfTestHint(err, stray.After)
		}
		return command.Usage(err)
	})
}
