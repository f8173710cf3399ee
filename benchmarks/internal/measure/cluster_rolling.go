package measure

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	python  = "/usr/bin/python3" // the one that sees the distribution's packages
	jobTime = 5 * time.Second
	// rollingTimeout ends a run whose clients hang.
	rollingTimeout = 10 * time.Minute
)

//go:embed rolling_clients.py
var rollingClients string

// rollingResult is what the clients saw of one broker's rolling restart.
type rollingResult struct {
	broker string

	Confirmed, Lost, LostBindings, Jobs, Repeated int
	Disconnects                                   map[string]int // by client
	Unserved                                      []string       // clients that waited in vain after a restart
}

// measureRolling restarts each node in turn behind a load balancer, under clients with default settings.
func measureRolling(ctx context.Context, t *trial) error {
	_, err := findHAProxy()
	if err = errors.Join(err, exec.CommandContext(ctx, python, "-c", "import pika, paho.mqtt.client").Run()); err != nil {
		return fmt.Errorf("install the packages haproxy, python3-pika and python3-paho-mqtt: %w", err)
	}
	own, err := rollMillrace(ctx, t)
	if err != nil {
		return err
	}
	results := []rollingResult{own}
	switch {
	case !t.flags.withRabbitMQ:
	case proc.RabbitMQ4Home() == "":
		fmt.Fprintln(t.progress, "RabbitMQ is skipped: version 4 is not on the PATH; see CONTRIBUTING.md")
	default:
		var other rollingResult
		if other, err = rollRabbitMQ(ctx, t); err == nil {
			results = append(results, other)
		}
	}
	reportRolling(t, results)
	t.sheet.Target(own.Lost+own.LostBindings == 0, "%d messages and %d bindings are lost; the target is none", own.Lost, own.LostBindings)
	t.sheet.Target(own.Repeated == 0, "%d jobs were repeated; the target is none", own.Repeated)
	t.sheet.Target(len(own.Unserved) == 0, "%d clients were not served after a restart; the target is none", len(own.Unserved))
	return err
}

func reportRolling(t *trial, results []rollingResult) {
	cells := func(name string, value func(rollingResult) any) []string {
		row := []string{name}
		for _, r := range results {
			row = append(row, fmt.Sprint(value(r)))
		}
		return row
	}
	t.sheet.Table(fmt.Sprintf("A rolling restart behind haproxy, Millrace's leader last, with jobs of %v", jobTime), cells("", func(r rollingResult) any { return r.broker })...)
	t.sheet.Row(cells("confirmed messages lost", func(r rollingResult) any { return fmt.Sprint(r.Lost, " of ", r.Confirmed) })...)
	t.sheet.Row(cells("bindings lost", func(r rollingResult) any { return r.LostBindings })...)
	t.sheet.Row(cells("jobs repeated", func(r rollingResult) any { return fmt.Sprint(r.Repeated, " of ", r.Jobs) })...)
	t.sheet.Row(cells("clients not served", func(r rollingResult) any { return cmp.Or(strings.Join(r.Unserved, ", "), "none") })...)
	for _, name := range slices.Sorted(maps.Keys(results[0].Disconnects)) {
		t.sheet.Row(cells("disconnects of "+name, func(r rollingResult) any { return r.Disconnects[name] })...)
	}
}

func rollMillrace(ctx context.Context, t *trial) (result rollingResult, err error) {
	flags := []string{"--cluster-handover-wait", (2 * jobTime).String()}
	err = t.brokers.withStoppedNodes(3, flags, func(c *cluster) error {
		if err := c.nodes.Start(); err != nil {
			return err
		}
		leader, err := c.nodes.AwaitReady(ctx)
		if err != nil {
			return err
		}
		nodes := c.leaderFirst(leader)
		var addresses []endpoints
		for _, n := range nodes {
			addresses = append(addresses, endpoints{n.AMQP, n.MQTT, n.HTTP})
		}
		result, err = roll(ctx, t, c.folder, addresses, func(i int) error { return c.restart(ctx, nodes[i]) })
		return err
	})
	result.broker = "Millrace, " + strings.Join(slices.Concat(flags, strings.Fields(t.brokers.serve)), " ")
	return result, err
}

// restart stops a node in good order, starts it, and waits until it has caught up.
func (c *cluster) restart(ctx context.Context, n *proc.Node) error {
	if err := c.nodes.Await(ctx, func() error { return n.Probe("may-stop") }); err != nil {
		return err
	}
	if code := n.Process.Stop(proc.ClusterTimeout); code != 0 {
		return fmt.Errorf("node %s stopped with exit code %d", n, code)
	}
	if err := n.Start(); err != nil {
		return err
	}
	_, err := c.nodes.AwaitReady(ctx)
	return err
}

// rollRabbitMQ makes quorum queues the default, because RabbitMQ does not replicate classic queues.
func rollRabbitMQ(ctx context.Context, t *trial) (rollingResult, error) {
	r, err := startRabbitMQ(ctx, t.brokers.data, 3, proc.RabbitMQ{Settings: "default_queue_type = quorum\n", MQTT: true})
	if err != nil {
		return rollingResult{}, err
	}
	var addresses []endpoints
	for _, n := range r.Nodes {
		addresses = append(addresses, endpoints{amqp: n.AMQP, mqtt: n.MQTT})
	}
	result, err := roll(ctx, t, r.folder, addresses, func(i int) error { return r.Restart(ctx, r.Nodes[i]) })
	result.broker = r.version + ", quorum queues"
	return result, errors.Join(err, r.stop())
}

// roll runs the clients behind a load balancer, and restarts the nodes from the last to the first.
func roll(ctx context.Context, t *trial, folder *scratch.Folder, nodes []endpoints, restart func(node int) error) (result rollingResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, rollingTimeout)
	defer cancel()
	err = withHAProxy(ctx, folder, nodes, func(front endpoints) error {
		cmd := exec.CommandContext(ctx, python, "-c", rollingClients, front.amqp, front.mqtt, fmt.Sprint(jobTime.Seconds()))
		cmd.Stderr = t.progress
		input, inputErr := cmd.StdinPipe()
		output, outputErr := cmd.StdoutPipe()
		if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
			return err
		}
		defer func() {
			cancel()
			_ = cmd.Wait() // its answers count, not its exit code
		}()
		answers := json.NewDecoder(output)
		awaitClients := func() error {
			fmt.Fprintln(input)
			if err := answers.Decode(new(string)); err != nil {
				return fmt.Errorf("wait for the clients: %w", err)
			}
			return lab.Sleep(ctx, jobTime/2) // the next stop meets running jobs, and the load balancer has found all nodes
		}
		if err := awaitClients(); err != nil {
			return err
		}
		for i, n := range slices.Backward(nodes) {
			fmt.Fprintln(t.progress, "restarting the node at", n.amqp)
			if err := errors.Join(restart(i), awaitClients()); err != nil {
				return err
			}
		}
		return errors.Join(input.Close(), answers.Decode(&result))
	})
	return result, err
}
