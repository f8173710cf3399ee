package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/client"
)

// plan says how to run the suite that has the part's name, beside RabbitMQ and perhaps LavinMQ, if they are installed.
type plan struct {
	rounds  int
	scale   float64
	lavinMQ bool
}

func (p plan) measure(ctx context.Context, t *trial) (err error) {
	var ports proc.Ports
	defer ports.Release()
	var rabbitTLS, stream string
	cert, key, err := contender.WriteCertificate(t.folder.Path)
	if err = errors.Join(err, ports.Assign("127.0.0.1", &rabbitTLS, &stream)); err != nil {
		return err
	}
	var others []string
	// The protocols that LavinMQ lacks also need version 4 of RabbitMQ.
	if t.flags.withRabbitMQ && (proc.RabbitMQ4Home() != "" || p.lavinMQ && proc.RabbitMQHome() != "") {
		config := proc.RabbitMQ{Settings: fmt.Sprintf("log.file.level = warning\nlisteners.ssl.1 = %s\nssl_options.certfile = %s\n"+
			"ssl_options.keyfile = %s\nssl_options.verify = verify_none\n", rabbitTLS, cert, key)}
		if t.part == "streams" {
			config.Settings, config.Plugins = config.Settings+"stream.listeners.tcp.1 = "+stream+"\n", []string{"rabbitmq_stream"}
		}
		r, startErr := startRabbitMQ(ctx, t.brokers.data, 1, config)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, r.stop()) }()
		n := r.Nodes[0]
		err = n.AwaitPort(ctx, rabbitTLS)
		others = append(others, fmt.Sprintf("rabbitmq=amqp://guest:guest@%s/,tls=%s,stream=%s,pid=%d,pid=%d", n.AMQP, rabbitTLS, stream, r.EPMD.PID(), n.PID()))
	}
	if _, missing := exec.LookPath("lavinmq"); p.lavinMQ && missing == nil {
		lavin, plain, secure, startErr := startLavinMQ(t, &ports, cert, key)
		if startErr != nil {
			return startErr
		}
		defer lavin.Kill()
		err = errors.Join(err, lavin.AwaitAMQP(ctx, plain), lavin.AwaitPort(ctx, secure))
		others = append(others, fmt.Sprintf("lavinmq=amqp://guest:guest@%s/,tls=%s,pid=%d", plain, secure, lavin.PID()))
	}
	if err != nil {
		return err
	}
	return runSuite(ctx, t, p, client.TLS{CA: cert}, others...)
}

// startLavinMQ starts LavinMQ on loopback, and returns its addresses without and with TLS.
func startLavinMQ(t *trial, ports *proc.Ports, cert, key string) (p *proc.Process, plain, secure string, err error) {
	config := fmt.Appendf(nil, "[main]\ntcp_nodelay = %t\n", t.part == "apps") // without it, the rates of apps would only show a delayed TCP ack
	free, err := ports.Reserve("127.0.0.1", 5)
	if err = errors.Join(err, os.WriteFile(filepath.Join(t.folder.Path, "lavinmq.ini"), config, 0o600)); err != nil {
		return nil, "", "", err
	}
	cmd := exec.Command("lavinmq", "--cert", cert, "--key", key, "--mqtts-port=-1", "--config=lavinmq.ini", "--data-dir=data",
		"--control-unix-path=control", "--log-level=warn", "--bind=127.0.0.1")
	for i, name := range []string{"amqp", "amqps", "http", "mqtt", "metrics-http"} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("--%s-port=%d", name, free[i]))
	}
	cmd.Dir = t.folder.Path
	p, err = proc.Start(cmd)
	return p, fmt.Sprint("127.0.0.1:", free[0]), fmt.Sprint("127.0.0.1:", free[1]), err
}

// runSuite prints a suite's whole report, and adds its summary to the result. The other brokers are given as to [contender.Parse].
func runSuite(ctx context.Context, t *trial, p plan, trust client.TLS, others ...string) (err error) {
	cfg := suite.Config{
		Contenders: []contender.Contender{t.brokers.contender}, Settings: contender.Settings{Data: t.brokers.data}, Generator: t.brokers.millrace, Patience: load.DefaultPatience,
		Rounds: p.rounds, Scale: p.scale * t.flags.scale, RunTime: 3 * time.Second, Only: strings.Fields(strings.ReplaceAll(t.flags.match, ",", " ")),
		Begin: func(c suite.Case, broker string, round int) {
			fmt.Fprintf(t.progress, "round %d: %s on %s\n", round+1, c.Workload.Name, broker)
		},
	}
	if t.flags.given["rounds"] {
		cfg.Rounds = t.flags.rounds
	}
	if t.flags.given["run-time"] {
		cfg.RunTime = t.flags.runTime
	}
	cfg.Suite, err = suite.Find(t.part)
	for _, other := range others {
		c, parseErr := contender.Parse(other, trust)
		cfg.Contenders, err = append(cfg.Contenders, c), errors.Join(err, parseErr)
	}
	r := suite.Report{Title: "Suite " + t.part, Notes: append(lab.Notes(), "commit "+cmp.Or(t.sheet.result.Commit, notRecorded), fmt.Sprint("scale ", cfg.Scale))}
	if err == nil {
		r.Outcome, err = suite.Run(ctx, cfg)
	}
	if err != nil {
		return err
	}
	fmt.Fprint(t.sheet.Out, r.Markdown(false))
	if r.Failed() {
		return errors.New("a run failed; see the faults in the report")
	}
	if !t.flags.store {
		return nil
	}
	t.sheet.result.Beside, t.sheet.result.Tables = r.Versions[1:], summarize(r.Medians(), len(r.Brokers))
	t.sheet.result.Tables[0].Title = fmt.Sprintf("Medians; rounds: %d. CPU times include kernel threads", r.Rounds)
	return r.Write(filepath.Join(resultsFolder, t.part))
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
