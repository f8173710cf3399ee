package measure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// measureConnections finds the highest rate of W12, whose own rate is more than a small machine can both generate and serve.
func measureConnections(ctx context.Context, t *trial) (err error) {
	step := 2 * time.Second
	if t.flags.given["run-time"] {
		step = t.flags.runTime
	}
	args := []string{
		"bench", "--workload", "W12", "--find-limit", "100ms", "--rate", "1500", "--warm-up", "1s", "--duration", step.String(),
		"--data", t.brokers.data, "--json", "--against", "millrace",
	}
	if home := proc.RabbitMQ4Home(); t.flags.withRabbitMQ && home != "" {
		r, startErr := startRabbitMQ(ctx, t.brokers.data, 1, proc.RabbitMQ{Settings: "log.file.level = warning\n"})
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, r.stop()) }()
		args = append(args, "--against", fmt.Sprintf("rabbitmq=amqp://guest:guest@%s/,pid=%d", r.Nodes[0].AMQP, r.Nodes[0].PID()))
		t.sheet.result.Beside = []string{"RabbitMQ " + proc.RabbitMQVersion(home)}
	}
	search := t.command(ctx, t.brokers.millrace, args...)
	search.Stdout = nil
	text, err := search.Output()
	if err != nil {
		return err
	}
	var report suite.LimitReport
	if err := json.Unmarshal(text, &report); err != nil {
		return err
	}
	cells := report.Summary()
	t.sheet.Table(fmt.Sprintf("The highest rate of W12 with p99 within %v, in steps of %v", report.Bound, step), cells[0]...)
	for _, row := range cells[1:] {
		t.sheet.Row(row...)
	}
	if !t.flags.store {
		return nil
	}
	return report.Write(filepath.Join(resultsFolder, t.part))
}

// unreached stands for a latency in a suite's table if the broker fell behind.
const unreached = "rate not reached"

// linkToLimitOfW12 points from the latencies that W12 lacks to the search for its limit.
func (t *table) linkToLimitOfW12() {
	for _, row := range t.Rows {
		for i, cell := range row {
			if row[0] == "W12" && cell == unreached {
				row[i] = "[overloaded](#the-limit-of-w12)"
			}
		}
	}
}
