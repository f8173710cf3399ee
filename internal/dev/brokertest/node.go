package brokertest

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// Node is one node of a [Cluster]. Its name is also its IP address. If its Binary is "", it runs this checkout's.
type Node struct {
	*proc.Node
	latest

	URL string // amqp://guest:guest@host:port/
	API string // http://host:port

	// KeepsHandoverWait leaves --cluster-handover-wait at its default. Otherwise this checkout's binary starts with 0, because many tests
	// stop a node while they hold a message. Flags override both.
	KeepsHandoverWait bool

	ownBinary  bool   // the kit has chosen Binary; a released one may lack that flag
	earlierLog string // stderr of the earlier processes
}

// latest holds a node's latest process, or nil before the first start. Because of this extra level of embedding, the fields and methods
// of proc.Node take precedence over those of Broker.
type latest struct{ *Broker }

// electionTimeout is longer than the broker's default, so that a busy machine causes few elections.
func electionTimeout() time.Duration {
	if RaceEnabled {
		return 2 * time.Second
	}
	return time.Second
}

// Launch starts the node's process and does not wait for it.
func (n *Node) Launch(t testing.TB) {
	t.Helper()
	if n.Binary == "" {
		n.Binary, n.ownBinary = Binary(t), true
	}
	b := &Broker{URL: n.URL, Dir: n.Dir}
	n.Prepare = func(cmd *exec.Cmd) {
		b.prepare(cmd)
		cmd.Args = append(cmd.Args, "--segment-size", segmentSize, "--cluster-election-timeout", electionTimeout().String())
		if n.ownBinary && !n.KeepsHandoverWait {
			cmd.Args = append(cmd.Args, "--cluster-handover-wait", "0")
		}
	}
	check(t, n.Node.Start())
	b.Process, n.earlierLog = n.Process, n.Log()
	n.Broker = b
}

// Start starts the node and returns once it reports its status. It may not have joined yet: see [Cluster.AwaitReady].
func (n *Node) Start(t testing.TB) {
	t.Helper()
	n.Launch(t)
	check(t, proc.Cluster{n.Node}.Await(context.Background(), func() error {
		_, err := n.TryStatus()
		return errors.Join(err, n.Probe("live"))
	}))
}

// AwaitExit waits for the node to end by itself, as it does after a refusal.
func (n *Node) AwaitExit(t testing.TB) Result {
	t.Helper()
	EventuallyWithin(t, ClusterTimeout, "the exit of node "+n.Name, func() bool { return !n.Running() })
	n.ExpectExit()
	return Result{n.Cmd.ProcessState.ExitCode(), n.Stdout.String(), n.Stderr.String()}
}

// Stop asks for a clean shutdown and returns the exit code, or -1 if the process had to be killed.
func (n *Node) Stop() int {
	n.Signal(syscall.SIGCONT)
	n.ExpectExit()
	return n.Broker.Stop()
}

// Restart stops the node cleanly and starts it again.
func (n *Node) Restart(t testing.TB) {
	t.Helper()
	if code := n.Stop(); code != 0 {
		t.Fatalf("clean stop of node %s: exit code %d", n.Name, code)
	}
	n.Start(t)
}

// Empty kills the node and deletes its data folder, as if its disk were lost.
func (n *Node) Empty(t testing.TB) {
	t.Helper()
	n.Kill()
	check(t, os.RemoveAll(n.Dir))
}

// Log returns the stderr of all processes that the node has had.
func (n *Node) Log() string {
	if n.Broker == nil {
		return ""
	}
	return n.earlierLog + n.Stderr.String()
}

// Status returns the node's view of its cluster.
func (n *Node) Status(t testing.TB) api.ClusterStatus {
	t.Helper()
	status, err := n.TryStatus()
	check(t, err)
	return status
}

// TryStatus is like Status, for a node that may not answer.
func (n *Node) TryStatus() (api.ClusterStatus, error) { return n.Node.Status(context.Background()) }

// Request calls the management API through the node's control socket, which needs no user. Body and reply are JSON, and may be nil.
// Any status but a success is an error.
func (n *Node) Request(method, path string, body, reply any) error {
	return n.Socket().Request(method, path, body, reply)
}
