package measure

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// trial is one run of a part, with the things that every part needs.
type trial struct {
	part     string
	flags    commonFlags
	brokers  *launcher
	sheet    *sheet
	folder   *scratch.Folder // removed after the part
	progress io.Writer
}

// command prepares a run of a tool. Tests that it runs use the measured executable.
func (t *trial) command(ctx context.Context, tool string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, tool, args...)
	workIn(t.folder)(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) } // the group includes the test binary
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), "MILLRACE_TEST_BINARY="+t.brokers.millrace), t.progress, 30*time.Second
	return cmd
}

// checkRabbitMQToStore refuses to replace a stored comparison with a result that has only Millrace.
func (t *trial) checkRabbitMQToStore() error {
	if t.flags.store && (!t.flags.withRabbitMQ || proc.RabbitMQ4Home() == "") {
		return errors.New("-store needs RabbitMQ 4 on the PATH, because the manual compares with it")
	}
	return nil
}

// commonFlags are the flags that unrelated parts share.
type commonFlags struct {
	match               string
	scale               float64
	rounds, messages    int
	runTime             time.Duration
	store, withRabbitMQ bool
	given               map[string]bool // the flags on the command line
}

func (c *commonFlags) declare(flags *flag.FlagSet) {
	flags.BoolVar(&c.store, "store", false, "store the results in docs/results, and render the pages")
	flags.StringVar(&c.match, "match", "", "suites: only these workloads, such as W3,W9")
	flags.Float64Var(&c.scale, "scale", 1, "suites: multiply the usual size; below 1, restarts and mqtt run at their smallest")
	flags.IntVar(&c.rounds, "rounds", 3, "suites, lavinmq, throughput, backup, log-queries: number of rounds")
	flags.DurationVar(&c.runTime, "run-time", 5*time.Second, "throughput, serial: duration of each run; connections: of each step, 2s by default; suites: its limit, 3s by default")
	flags.BoolVar(&c.withRabbitMQ, "rabbitmq", true, "suites, connections, throughput, disruptions, aged-streams, volume: also measure the RabbitMQ whose rabbitmq-server is on the PATH")
	flags.IntVar(&c.messages, "messages", 500_000, "backup: messages in each run")
}
