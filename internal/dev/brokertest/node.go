package brokertest

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Node is one node of a [Cluster]. Its addresses stay the same across restarts. Changes to its other fields apply at its next start.
type Node struct {
	// Broker is the latest process, or nil before the first start. Each start replaces it.
	*Broker

	Name                   string // also its IP address
	AMQP, HTTP, MQTT, Peer string // host:port
	URL                    string // amqp://guest:guest@host:port/
	API                    string // http://host:port

	Dir        string   // data folder
	Peers      string   // value of --cluster-peers
	SecretFile string   // value of --cluster-secret-file
	Flags      []string // further flags; they override those of the harness
	Binary     string   // another build of millrace, or "" for this checkout's

	started, paused bool
	earlierLog      string // stderr of the earlier processes
}

// electionTimeout is longer than the broker's default, so that a busy machine causes few elections.
func electionTimeout() time.Duration {
	if RaceEnabled {
		return 2 * time.Second
	}
	return time.Second
}

// FreeAddress reserves one more address on the node's host until the test ends, for a flag such as --tls-listen or --metrics.
func (n *Node) FreeAddress(t testing.TB) string {
	t.Helper()
	return reserveAddress(t, n.Name)
}

// Launch starts the node's process and does not wait for it.
func (n *Node) Launch(t testing.TB) {
	t.Helper()
	if n.Running() {
		t.Fatalf("node %s is already running", n.Name)
	}
	binary := n.Binary
	if binary == "" {
		binary = Binary(t)
	}
	b, _, err := spawn(nil, binary, n.Dir, slices.Concat([]string{
		"--listen", n.AMQP, "--http", n.HTTP, "--mqtt", n.MQTT,
		"--cluster-peers", n.Peers, "--node-name", n.Name, "--cluster-secret-file", n.SecretFile,
		"--cluster-election-timeout", electionTimeout().String(),
	}, n.Flags))
	if err != nil {
		t.Fatal(err)
	}
	b.URL = n.URL
	n.earlierLog = n.Log()
	n.Broker, n.started, n.paused = b, true, false
}

// Start starts the node and returns once it reports its status. It may not have joined yet: see [Cluster.AwaitReady].
func (n *Node) Start(t testing.TB) {
	t.Helper()
	n.Launch(t)
	EventuallyWithin(t, ClusterTimeout, "the start of node "+n.Name, func() bool {
		if !n.Running() {
			t.Fatalf("node %s ended while starting: %v", n.Name, n.Cmd.ProcessState)
		}
		_, err := n.TryStatus()
		return err == nil && n.Probe("live") == nil
	})
}

// AwaitExit waits for the node to end by itself, as it does after a refusal.
func (n *Node) AwaitExit(t testing.TB) Result {
	t.Helper()
	EventuallyWithin(t, ClusterTimeout, "the exit of node "+n.Name, func() bool { return !n.Running() })
	n.started = false
	return Result{n.Cmd.ProcessState.ExitCode(), n.Stdout.String(), n.Stderr.String()}
}

// Running reports whether the node has a process.
func (n *Node) Running() bool { return n.Broker != nil && n.Broker.Running() }

// Kill sends SIGKILL and waits for the process to exit. It does nothing if the node is not running.
func (n *Node) Kill() {
	n.started = false
	if n.Running() {
		n.Broker.Kill()
	}
}

// Stop asks for a clean shutdown and returns the exit code, or -1 if the process had to be killed.
func (n *Node) Stop() int {
	n.Resume()
	n.started = false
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
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
}

// Pause freezes the process with SIGSTOP.
func (n *Node) Pause() {
	n.paused = true
	_ = n.Cmd.Process.Signal(syscall.SIGSTOP)
}

// Resume undoes Pause.
func (n *Node) Resume() {
	n.paused = false
	_ = n.Cmd.Process.Signal(syscall.SIGCONT)
}

// Log returns the stderr of all processes that the node has had.
func (n *Node) Log() string {
	if n.Broker == nil {
		return ""
	}
	return n.earlierLog + n.Stderr.String()
}

// AwaitLog waits until the stderr of the latest process contains text.
func (n *Node) AwaitLog(t testing.TB, text string) {
	t.Helper()
	EventuallyWithin(t, ClusterTimeout, text+" in the log of node "+n.Name, func() bool { return strings.Contains(n.Stderr.String(), text) })
}
