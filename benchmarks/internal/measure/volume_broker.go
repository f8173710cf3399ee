package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/slowdisk"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// volumeBroker is a broker whose nodes each have a throttled disk.
type volumeBroker struct {
	name, version string
	*volumeNode   // the one that serves clients

	nodes   []*volumeNode
	cluster proc.Cluster // in the order of nodes; nil for a single node
	ports   proc.Ports
	stop    func() // kills the processes
}

type volumeNode struct {
	disk          *slowdisk.Disk
	process       *proc.Process
	amqp, streams string
}

func (n *volumeNode) data() string { return filepath.Join(n.disk.Folder, "data") }

func (n *volumeNode) dropCache() error { return n.disk.DropCache(n.process.PID()) }

// count returns the figure of an action, which returns its number of messages.
func (n *volumeNode) count(action func() (messages int, err error)) (f volumeFigure, err error) {
	before, err := n.disk.Counts()
	if err != nil {
		return f, err
	}
	began := time.Now()
	if f.Messages, err = action(); err != nil {
		return f, err
	}
	f.Elapsed = time.Since(began)
	after, err := n.disk.Counts()
	f.Disk = after.Since(before)
	return f, err
}

// start starts a broker with default settings, apart from the flags. The caller closes it.
func (r *volumeRun) start(ctx context.Context, name string, nodes int, flags ...string) (_ *volumeBroker, err error) {
	b := &volumeBroker{name: name, stop: func() {}}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.close())
		}
	}()
	var dir string
	for range nodes {
		n := &volumeNode{}
		if dir, err = os.MkdirTemp(r.folder.Path, ""); err != nil {
			return nil, err
		}
		if n.disk, err = slowdisk.Mount(dir); err != nil {
			return nil, err
		}
		b.nodes, b.volumeNode = append(b.nodes, n), n
		if err := b.ports.Assign("127.0.0.1", &n.amqp, &n.streams); err != nil {
			return nil, err
		}
	}
	switch {
	case name == theirs:
		return b, r.startRabbitMQ(ctx, b)
	case nodes > 1:
		return b, r.startCluster(ctx, b, dir)
	}
	return b, r.startMillrace(ctx, b, flags...)
}

// withBroker calls use with a new single node.
func (r *volumeRun) withBroker(ctx context.Context, name string, flags []string, use func(*volumeBroker) error) error {
	b, err := r.start(ctx, name, 1, flags...)
	if err != nil {
		return err
	}
	return errors.Join(use(b), b.process.CheckRunning(), b.close())
}

// prepare makes a command work in the run's folder and memory group.
func (r *volumeRun) prepare(cmd *exec.Cmd) {
	workIn(r.folder)(cmd)
	if r.memory != "" {
		cmd.Args = slices.Concat(r.memory.Wrapper(), []string{cmd.Path}, cmd.Args[1:])
		cmd.Path = cmd.Args[0]
	}
}

func (r *volumeRun) startMillrace(ctx context.Context, b *volumeBroker, flags ...string) (err error) {
	args := []string{"serve", "--data", b.data(), "--listen", b.amqp, "--stream", b.streams, "--http=none", "--mqtt=none"}
	cmd := exec.Command(r.brokers.millrace, slices.Concat(args, flags, strings.Fields(r.brokers.serve))...)
	r.prepare(cmd)
	process, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	b.process, b.stop = process, process.Kill
	return process.AwaitAMQP(ctx, b.amqp)
}

func (r *volumeRun) startRabbitMQ(ctx context.Context, b *volumeBroker) error {
	rabbit := &proc.RabbitMQ{
		Home: proc.RabbitMQ4Home(), Dir: b.disk.Folder, Prepare: r.prepare, Plugins: []string{"rabbitmq_stream"},
		Settings: fmt.Sprintf("stream.listeners.tcp.1 = %s\n", b.streams),
	}
	if r.memory != "" { // it does not find the limit of a nested group
		rabbit.Settings += fmt.Sprintf("total_memory_available_override_value = %d\n", busyMemory)
	}
	b.version, b.stop = "RabbitMQ "+proc.RabbitMQVersion(rabbit.Home), rabbit.Close
	if err := rabbit.Start(ctx, 1); err != nil {
		return err
	}
	b.process, b.amqp = rabbit.Nodes[0].Process, rabbit.Nodes[0].AMQP
	return b.process.AwaitPort(ctx, b.streams)
}

func (r *volumeRun) startCluster(ctx context.Context, b *volumeBroker, dir string) (err error) {
	if b.cluster, err = proc.NewCluster(r.brokers.millrace, dir, len(b.nodes), &b.ports); err != nil {
		return err
	}
	b.stop = b.cluster.Kill
	for i, member := range b.cluster {
		n := b.nodes[i]
		member.Dir, member.MQTT, member.Prepare = n.data(), "", workIn(r.folder)
		member.Flags = append(strings.Fields(r.brokers.serve), "--stream", n.streams)
		if err := member.Start(); err != nil {
			return err
		}
		n.process, n.amqp = member.Process, member.AMQP
	}
	return b.findLeader(ctx)
}

func (b *volumeBroker) findLeader(ctx context.Context) error {
	leader, err := b.cluster.AwaitReady(ctx)
	if err == nil {
		b.volumeNode = b.nodes[slices.Index(b.cluster, leader)]
	}
	return err
}

// replaceLeader kills a cluster's leader, and waits for the next.
func (b *volumeBroker) replaceLeader(ctx context.Context) error {
	if err := b.findLeader(ctx); err != nil {
		return err
	}
	b.cluster[slices.Index(b.nodes, b.volumeNode)].Kill()
	return b.findLeader(ctx)
}

// close kills the processes, and deletes their disks.
func (b *volumeBroker) close() (err error) {
	b.stop()
	b.ports.Release()
	for _, n := range b.nodes {
		err = errors.Join(err, n.disk.Close())
	}
	return err
}
