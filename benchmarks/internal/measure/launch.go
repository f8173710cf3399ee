package measure

import (
	"context"
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// launcher starts brokers and clusters of the measured executable, each with a new data folder.
type launcher struct {
	millrace  string // the path of the executable
	data      string // the parent of the data folders
	serve     string // more flags for cluster nodes
	mqtt      bool   // cluster nodes have an MQTT port
	contender contender.Contender
}

func (l *launcher) declare(flags *flag.FlagSet) {
	flags.StringVar(&l.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&l.data, "data", os.TempDir(), "folder for the brokers' temporary data")
	flags.StringVar(&l.serve, "serve", "", "clusters, aged, volume: more flags of millrace serve, separated by spaces")
}

// locate makes the executable's path absolute, and returns how it was built.
func (l *launcher) locate() (info *buildinfo.BuildInfo, err error) {
	if l.millrace, err = filepath.Abs(l.millrace); err != nil {
		return nil, err
	}
	if info, err = buildinfo.ReadFile(l.millrace); err != nil {
		return nil, fmt.Errorf("-millrace must be the path of an executable: %w", err)
	}
	l.contender, err = contender.Parse("millrace="+l.millrace, client.TLS{})
	return info, err
}

// withBroker calls use with a new single node that has default settings. It backs up to the target, unless that is empty.
func (l *launcher) withBroker(ctx context.Context, target string, use func(*contender.Running) error) error {
	broker, err := l.contender.Start(ctx, contender.Settings{Data: l.data, Backup: target})
	if err != nil {
		return err
	}
	return errors.Join(use(broker), broker.Stop())
}

// runLoad runs a checked workload, and returns the result of its first phase with the peak memory of all phases.
func runLoad(ctx context.Context, w load.Workload, address client.Address, meter load.Meter) (load.Result, error) {
	results, err := lab.RunChecked(ctx, load.Measurement{Workload: w, Address: address, Meter: meter})
	if len(results) == 0 {
		return load.Result{}, err
	}
	for _, r := range results {
		if cost := results[0].Broker; cost != nil && r.Broker != nil {
			cost.PeakRSS, cost.PeakAnon = max(cost.PeakRSS, r.Broker.PeakRSS), max(cost.PeakAnon, r.Broker.PeakAnon)
		}
	}
	return results[0], err
}

// cluster is Millrace nodes on 127.0.0.1, 127.0.0.2 and so on.
type cluster struct {
	folder *scratch.Folder
	nodes  proc.Cluster
}

// withMQTT returns a launcher whose clusters also serve MQTT.
func (l *launcher) withMQTT() *launcher {
	changed := *l
	changed.mqtt = true
	return &changed
}

// withCluster starts three nodes, calls use once they are ready, and then kills them and deletes their data.
func (l *launcher) withCluster(ctx context.Context, flags []string, use func(c *cluster, leader *proc.Node) error) error {
	return l.withNodes(3, flags, func(c *cluster) error {
		leader, err := c.nodes.AwaitReady(ctx)
		if err != nil {
			return err
		}
		return use(c, leader)
	})
}

// withNodes is like withCluster for any number of nodes, but does not wait for them.
func (l *launcher) withNodes(count int, flags []string, use func(*cluster) error) (err error) {
	c := &cluster{}
	if c.folder, err = scratch.Make(l.data, scratch.Bench); err != nil {
		return err
	}
	var ports proc.Ports
	defer func() {
		if err != nil {
			for _, p := range c.nodes.Processes() {
				err = errors.Join(err, p.CheckRunning())
			}
		}
		c.nodes.Kill()
		ports.Release()
		err = errors.Join(err, c.folder.Remove())
	}()
	if c.nodes, err = proc.NewCluster(l.millrace, c.folder.Path, count, &ports, slices.Concat(flags, strings.Fields(l.serve))...); err != nil {
		return err
	}
	for _, n := range c.nodes {
		if n.Prepare = workIn(c.folder); !l.mqtt {
			n.MQTT = ""
		}
	}
	if err := c.nodes.Start(); err != nil {
		return err
	}
	return use(c)
}

// leaderFirst returns the leader and then its followers.
func (c *cluster) leaderFirst(leader *proc.Node) proc.Cluster {
	i := slices.Index(c.nodes, leader)
	return slices.Concat(c.nodes[i:], c.nodes[:i])
}

// asGuest returns the address with which the user guest connects to host:port.
func asGuest(host string) client.Address {
	return client.Address{Host: host, User: "guest", Password: "guest", VHost: "/"}
}

// rabbitMQ is a private RabbitMQ of one or more nodes.
type rabbitMQ struct {
	proc.RabbitMQ
	folder  *scratch.Folder
	version string
}

// startRabbitMQ starts the installed RabbitMQ, and returns once its nodes form a cluster. Without one, it returns exec.ErrNotFound.
func startRabbitMQ(ctx context.Context, data string, nodes int, config proc.RabbitMQ) (*rabbitMQ, error) {
	home := proc.RabbitMQHome()
	if home == "" {
		return nil, fmt.Errorf("rabbitmq-server: %w", exec.ErrNotFound)
	}
	folder, err := scratch.Make(data, scratch.Bench)
	if err != nil {
		return nil, err
	}
	config.Home, config.Dir, config.Prepare = home, folder.Path, workIn(folder)
	r := &rabbitMQ{RabbitMQ: config, folder: folder}
	if err = r.Start(ctx, nodes); err == nil {
		r.version, err = client.Identify(ctx, asGuest(r.Nodes[0].AMQP), client.Config{})
	}
	if err != nil {
		return nil, errors.Join(err, r.stop())
	}
	return r, nil
}

func (r *rabbitMQ) processes() (all []*proc.Process) {
	for _, n := range r.Nodes {
		all = append(all, n.Process)
	}
	return all
}

// stop kills the processes and deletes their data.
func (r *rabbitMQ) stop() error {
	r.Close()
	return r.folder.Remove()
}

// workIn returns a function that prepares a command to work in folder. The process holds the folder's lease, and has its own process
// group so that Ctrl-C reaches only the benchmark.
func workIn(folder *scratch.Folder) func(*exec.Cmd) {
	return func(cmd *exec.Cmd) {
		cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{folder.Lease}, &syscall.SysProcAttr{Setpgid: true}
	}
}

// meters measures several processes one by one. To package load it gives their sum.
type meters struct {
	each []*contender.Meter
	cpu  []time.Duration // of each, between the last Begin and End
}

func newMeters(processes []*proc.Process) *meters {
	m := &meters{cpu: make([]time.Duration, len(processes))}
	for _, p := range processes {
		m.each = append(m.each, contender.NewMeter(p.PID()))
	}
	return m
}

func (m *meters) Begin() error {
	for i, meter := range m.each {
		if err := meter.Begin(); err != nil {
			for _, begun := range m.each[:i] {
				_, _ = begun.End() // only to stop its goroutine
			}
			return err
		}
	}
	return nil
}

func (m *meters) End() (sum contender.Usage, err error) {
	for i, meter := range m.each {
		used, endErr := meter.End()
		m.cpu[i], err = used.CPU, errors.Join(err, endErr)
		sum.CPU += used.CPU
	}
	return sum, err
}

// Resident returns 0, because no part reports memory.
func (m *meters) Resident() (int64, error) { return 0, nil }
