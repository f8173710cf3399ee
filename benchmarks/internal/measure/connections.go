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
func measureConnections(b *bench, ctx context.Context) (err error) {
	step := 2 * time.Second
	if b.given["run-time"] {
		step = b.runTime
	}
	args := []string{
		"bench", "--workload", "W12", "--find-limit", "100ms", "--rate", "1500", "--warm-up", "1s", "--duration", step.String(),
		"--data", b.data, "--json", "--against", "millrace",
	}
	if home := proc.RabbitMQ4Home(); b.withRabbitMQ && home != "" {
		r, startErr := startRabbitMQ(ctx, b.data, 1, proc.RabbitMQ{Settings: "log.file.level = warning\n"})
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, r.stop()) }()
		args = append(args, "--against", fmt.Sprintf("rabbitmq=amqp://guest:guest@%s/,pid=%d", r.Nodes[0].AMQP, r.Nodes[0].PID()))
		b.result.Beside = []string{"RabbitMQ " + proc.RabbitMQVersion(home)}
	}
	search := b.command(ctx, b.millrace, args...)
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
	b.Table(fmt.Sprintf("The highest rate of W12 with p99 within %v, in steps of %v", report.Bound, step), cells[0]...)
	for _, row := range cells[1:] {
		b.Row(row...)
	}
	if !b.store {
		return nil
	}
	return report.Write(filepath.Join(resultsFolder, b.part))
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
