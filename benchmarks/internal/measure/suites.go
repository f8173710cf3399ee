package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// plan says how to run a suite.
type plan struct {
	suite   string
	scale   float64
	amqp091 bool   // LavinMQ and RabbitMQ 3 can run it too
	omit    string // a workload that another suite has too
}

var (
	comparePlan  = plan{suite: "compare", scale: 0.25, amqp091: true}
	appsPlan     = plan{suite: "apps", scale: 0.5, amqp091: true}
	ordinaryPlan = plan{suite: "ordinary", scale: 0.6, amqp091: true, omit: "rate-5000"} // that is W9
	streamsPlan  = plan{suite: "streams", scale: 0.5}
)

// rivals says which other brokers take turns with Millrace.
type rivals struct{ rabbitMQ, lavinMQ bool }

// measure runs the suite beside the installed brokers. A stored result leaves LavinMQ to the part lavinmq.
func (p plan) measure(ctx context.Context, t *trial) error {
	if err := t.checkRabbitMQToStore(); err != nil {
		return err
	}
	r, err := p.run(ctx, t, rivals{
		rabbitMQ: t.flags.withRabbitMQ && (proc.RabbitMQ4Home() != "" || p.amqp091 && proc.RabbitMQHome() != ""),
		lavinMQ:  p.amqp091 && !t.flags.store && lavinMQInstalled(),
	})
	if err != nil || !t.flags.store {
		return err
	}
	t.sheet.result.Beside, t.sheet.result.Tables = r.Versions[1:], summarize(r.Medians(), len(r.Brokers))
	return r.Write(filepath.Join(resultsFolder, t.part))
}

// run starts the other brokers, and runs the suite.
func (p plan) run(ctx context.Context, t *trial, with rivals) (_ *suite.Report, err error) {
	var ports proc.Ports
	defer ports.Release()
	var rabbitTLS, stream string
	cert, key, err := contender.WriteCertificate(t.folder.Path)
	if err = errors.Join(err, ports.Assign("127.0.0.1", &rabbitTLS, &stream)); err != nil {
		return nil, err
	}
	var others []string
	if with.rabbitMQ {
		config := proc.RabbitMQ{Settings: fmt.Sprintf("log.file.level = warning\nlisteners.ssl.1 = %s\nssl_options.certfile = %s\n"+
			"ssl_options.keyfile = %s\nssl_options.verify = verify_none\n", rabbitTLS, cert, key)}
		if p == streamsPlan {
			config.Settings, config.Plugins = config.Settings+"stream.listeners.tcp.1 = "+stream+"\n", []string{"rabbitmq_stream"}
		}
		r, startErr := startRabbitMQ(ctx, t.brokers.data, 1, config)
		if startErr != nil {
			return nil, startErr
		}
		defer func() { err = errors.Join(err, r.stop()) }()
		n := r.Nodes[0]
		err = n.AwaitPort(ctx, rabbitTLS)
		others = append(others, fmt.Sprintf("rabbitmq=amqp://guest:guest@%s/,tls=%s,stream=%s,pid=%d,pid=%d", n.AMQP, rabbitTLS, stream, r.EPMD.PID(), n.PID()))
	}
	if with.lavinMQ {
		lavin, plain, secure, startErr := startLavinMQ(t, p, &ports, cert, key)
		if startErr != nil {
			return nil, startErr
		}
		defer lavin.Kill()
		err = errors.Join(err, lavin.AwaitAMQP(ctx, plain), lavin.AwaitPort(ctx, secure))
		others = append(others, fmt.Sprintf("lavinmq=amqp://guest:guest@%s/,tls=%s,pid=%d", plain, secure, lavin.PID()))
	}
	if err != nil {
		return nil, err
	}
	return runSuite(ctx, t, p, client.TLS{CA: cert}, others...)
}

// runSuite prints a suite's whole report, and returns it. The other brokers are given as to [contender.Parse].
func runSuite(ctx context.Context, t *trial, p plan, trust client.TLS, others ...string) (_ *suite.Report, err error) {
	cfg := suite.Config{
		Contenders: []contender.Contender{t.brokers.contender}, Settings: contender.Settings{Data: t.brokers.data}, Generator: t.brokers.millrace, Patience: load.DefaultPatience,
		Rounds: t.flags.rounds, Scale: p.scale * t.flags.scale, RunTime: 3 * time.Second, Only: strings.Fields(strings.ReplaceAll(t.flags.match, ",", " ")),
		Begin: func(c suite.Case, broker string, round int) {
			fmt.Fprintf(t.progress, "round %d: %s on %s\n", round+1, c.Workload.Name, broker)
		},
	}
	if t.flags.given["run-time"] {
		cfg.RunTime = t.flags.runTime
	}
	cfg.Suite, err = suite.Find(p.suite)
	cfg.Suite.Cases = slices.DeleteFunc(cfg.Suite.Cases, func(c suite.Case) bool { return c.Workload.Name == p.omit })
	for _, other := range others {
		c, parseErr := contender.Parse(other, trust)
		cfg.Contenders, err = append(cfg.Contenders, c), errors.Join(err, parseErr)
	}
	r := &suite.Report{Title: "Suite " + p.suite, Notes: append(lab.Notes(), "commit "+cmp.Or(t.sheet.result.Commit, notRecorded), fmt.Sprint("scale ", cfg.Scale))}
	if err == nil {
		r.Outcome, err = suite.Run(ctx, cfg)
	}
	if err != nil {
		return nil, err
	}
	fmt.Fprint(t.sheet.Out, r.Markdown(false))
	if r.Failed() {
		return nil, errors.New("a run failed; see the faults in the report")
	}
	return r, nil
}

// summarize picks the manual's tables from those of a report.
func summarize(report map[string][][]string, brokers int) (tables []*table) {
	if costs := report["Broker CPU time"]; costs != nil {
		t := &table{Columns: []string{"", "workload"}}
		for _, unit := range []string{" /s", " µs"} {
			for _, name := range costs[0][2 : 2+brokers] {
				t.Columns = append(t.Columns, name+unit)
			}
		}
		t.Columns = append(t.Columns, costs[0][2+brokers:]...)
		for _, cost := range costs[1:] {
			rates := make([]string, brokers) // a paced workload has none
			if i := slices.IndexFunc(report["Rate"], func(row []string) bool { return slices.Equal(row[:2], cost[:2]) }); i >= 0 {
				copy(rates, report["Rate"][i][2:])
			}
			t.Rows = append(t.Rows, slices.Concat(cost[:2], rates, cost[2:]))
		}
		tables = append(tables, t)
	}
	if rows := report["Latency"]; rows != nil {
		tables = append(tables, (&table{Columns: rows[0], Rows: rows[1:]}).without("^broker$"))
	}
	return tables
}
