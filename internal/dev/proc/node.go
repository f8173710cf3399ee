package proc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
)

// Node is one member of a cluster, across restarts. Changes to its fields apply at its next start.
// Only one goroutine at a time may start and signal it.
type Node struct {
	Name                   string
	AMQP, HTTP, MQTT, Peer string // host:port; an empty HTTP or MQTT turns that listener off

	Binary     string   // path of millrace
	Dir        string   // data folder
	Peers      string   // value of --cluster-peers
	SecretFile string   // value of --cluster-secret-file
	Flags      []string // further flags, which override all others

	Wrapper []string        // optional command that executes its arguments, such as nsenter
	Prepare func(*exec.Cmd) // optional; may set the environment and the output, or add flags, before each start

	Process *Process // the latest, or nil before the first start

	wanted, paused bool // wanted: started, and not expected to exit
}

func (n *Node) String() string { return n.Name }

// Start starts a process for the node, and does not wait for it.
func (n *Node) Start() error {
	if n.Running() {
		return fmt.Errorf("node %s is already running", n)
	}
	args := slices.Concat(n.Wrapper, []string{
		n.Binary, "serve", "--data", n.Dir, "--listen", n.AMQP, "--http", cmp.Or(n.HTTP, "none"), "--mqtt", cmp.Or(n.MQTT, "none"),
		"--cluster-peers", n.Peers, "--node-name", n.Name, "--cluster-secret-file", n.SecretFile,
	})
	cmd := exec.Command(args[0], args[1:]...)
	if n.Prepare != nil {
		n.Prepare(cmd)
	}
	cmd.Args = append(cmd.Args, n.Flags...)
	p, err := Start(cmd)
	if err != nil {
		return fmt.Errorf("start node %s: %w", n, err)
	}
	n.Process, n.wanted, n.paused = p, true, false
	return nil
}

// Running reports whether the node has a process that has not exited.
func (n *Node) Running() bool { return n.Process != nil && n.Process.Running() }

// Active reports whether the node should be serving: it has been started, and has not been stopped or paused since.
func (n *Node) Active() bool { return n.wanted && !n.paused }

// ExpectExit makes the node inactive until its next start, so that a [Cluster] no longer waits for it.
func (n *Node) ExpectExit() { n.wanted = false }

// Signal sends a signal if the node is running. SIGSTOP, SIGTERM and SIGKILL make it inactive, and SIGCONT undoes SIGSTOP.
func (n *Node) Signal(s syscall.Signal) {
	switch s {
	case syscall.SIGSTOP, syscall.SIGCONT:
		n.paused = s == syscall.SIGSTOP
	case syscall.SIGTERM, syscall.SIGKILL:
		n.ExpectExit()
	}
	if n.Process != nil {
		n.Process.Signal(s)
	}
}

// Kill sends SIGKILL if the node is running, and waits for the process to exit.
func (n *Node) Kill() {
	n.Signal(syscall.SIGKILL)
	if n.Process != nil {
		<-n.Process.Exited
	}
}

// Status returns the node's view of its cluster.
func (n *Node) Status(ctx context.Context) (status api.ClusterStatus, err error) {
	answer, err := n.Request(ctx, http.MethodGet, "/api/cluster", "")
	if err == nil {
		err = json.Unmarshal(answer, &status)
	}
	return status, err
}

// requestTimeout limits the wait for a node that is paused or cut off.
const requestTimeout = 20 * time.Second

// Probe asks the probe "live", "ready", "leader" or "may-stop" on the HTTP port, and returns nil if it succeeds.
func (n *Node) Probe(name string) error {
	port := apitest.Client{URL: "http://" + n.HTTP, HTTP: http.Client{Timeout: requestTimeout}}
	return port.Request(http.MethodGet, "/health/"+name, nil, nil)
}

// Socket returns a client for the node's control socket.
func (n *Node) Socket() apitest.Client {
	socket := apitest.Socket(n.Dir)
	socket.URL, socket.HTTP.Timeout = "http://"+n.Name, requestTimeout // the name shows in errors
	return socket
}

// Request sends JSON to the node's control socket, and returns the answer. Any status but a success is an error.
func (n *Node) Request(ctx context.Context, method, path, body string) ([]byte, error) {
	answer, err := n.Socket().Fetch(ctx, method, path, body)
	return []byte(answer), err
}
