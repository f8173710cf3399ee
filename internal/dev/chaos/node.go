package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/wal"
)

// The login of all clients. The user guest would be admitted only from a node's own namespace.
const user, password = "chaos", "chaos"

// profiles make the nodes differ, in turn. Small segments and a short history cause many rotations, compactions and snapshots.
var profiles = []struct {
	disk  smalldisk.Kind
	flags string
}{
	{smalldisk.Ext4, "--segment-size 128KiB --retain-bytes 512KiB --checkpoint-every 1s --disk-free-limit 16MiB"},
	{smalldisk.XFS, "--segment-size 256KiB --retain-bytes 2MiB --checkpoint-every 5s --disk-free-limit 8MiB --direct-writes always"},
	{smalldisk.Ext4, "--segment-size 1MiB --retain-bytes 1MiB --checkpoint-every 2s --disk-free-limit 0 --direct-writes never"},
}

var crashLine = regexp.MustCompile(`^panic: |^fatal error: |DATA RACE|internal error`)

// isCrash reports whether no fault excuses a log line. A failed disk closes connections with an internal error; its exit is checked instead.
func isCrash(line []byte) bool {
	return crashLine.Match(line) && !bytes.Contains(line, []byte(`error="`+wal.ErrStopped.Error()))
}

// node is one member of the cluster, through all its processes.
type node struct {
	name             string
	host             string
	amqp, mqtt, peer string   // addresses
	enter            []string // command that enters its network namespace, if it has one
	command          []string
	data, clock      string // paths of the data folder and of the file with the clock's offset
	disk             *smalldisk.Volume
	log              *logFile

	process *process // nil while the node is down
	frozen  bool     // its disk hangs

	removed atomic.Bool // it is not a member, so clients avoid it
	// minority is not 0 for a group while the node cannot reach a majority of it that can sync. Each such period has another value.
	minority [maxGroups]atomic.Uint64
}

// process is one run of a node's broker.
type process struct {
	cmd      *exec.Cmd
	expected atomic.Bool   // it may end
	ended    chan struct{} // closed when it has ended and its log has been read
}

func (n *node) String() string { return n.name }

// start starts the broker. fail is called if it crashes, or ends without being asked to.
func (n *node) start(fail func(error)) error {
	args := slices.Concat(n.enter, n.command)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MILLRACE_") })
	cmd.Env = append(cmd.Env, clockVariable+"="+n.clock)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start node %s: %w", n, err)
	}
	p := &process{cmd: cmd, ended: make(chan struct{})}
	n.process = p
	go func() {
		defer close(p.ended)
		for lines := bufio.NewReaderSize(output, 64<<10); ; {
			line, _, err := lines.ReadLine()
			if err != nil {
				break
			}
			n.log.add(string(line))
			if isCrash(line) {
				fail(fmt.Errorf("node %s logged: %s", n, line))
			}
		}
		_ = cmd.Wait() // ProcessState has the result
		n.log.note("the process ended: %v", cmd.ProcessState)
		if !p.expected.Load() {
			fail(fmt.Errorf("node %s ended unexpectedly: %v", n, cmd.ProcessState))
		}
	}()
	return nil
}

// signal sends a signal to the broker, if it runs.
func (n *node) signal(s syscall.Signal) {
	if n.process == nil {
		return
	}
	if s != syscall.SIGSTOP && s != syscall.SIGCONT {
		n.process.expected.Store(true)
	}
	_ = n.process.cmd.Process.Signal(s) // the goroutine of start reports a process that has ended
}

// wait waits for the broker's end, and returns its exit code, or -1 if a signal ended it.
func (n *node) wait(ctx context.Context) (int, error) {
	if n.process == nil {
		return -1, nil
	}
	select {
	case <-n.process.ended:
		code := n.process.cmd.ProcessState.ExitCode()
		n.process = nil
		return code, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("node %s does not end: %w", n, ctx.Err())
	}
}

// setClock sets the difference between the node's time of day and the machine's.
func (n *node) setClock(offset time.Duration) error {
	if err := os.WriteFile(n.clock+".new", []byte(offset.String()), 0o600); err != nil {
		return err
	}
	return os.Rename(n.clock+".new", n.clock)
}

// memory returns the broker's resident anonymous memory in bytes, or 0 if it is unknown.
func (n *node) memory() int64 {
	if n.process == nil {
		return 0
	}
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.process.cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes << 10
}

// folder returns the path of a part of the node's replica of a group.
func (n *node) folder(group int, part string) string {
	return filepath.Join(groupdir.Path(n.data, group), part)
}

// status is the part of GET /api/cluster that the checks use.
type status struct {
	groupStatus // of group 0
	Cluster     string
	Ready       bool
	Groups      []groupStatus
}

type groupStatus struct {
	Leader, Waiting string
	Term, Committed uint64
	Members         []memberStatus
}

type memberStatus struct {
	Name, Role string
	Up         bool
	CaughtUp   bool `json:"caught_up"`
}

// status returns the node's view. It lists a single group too.
func (n *node) status(ctx context.Context) (s status, err error) {
	body, err := n.request(ctx, http.MethodGet, "/api/cluster", "")
	if err != nil {
		return s, err
	}
	if err = json.Unmarshal(body, &s); len(s.Groups) == 0 {
		s.Groups = []groupStatus{s.groupStatus}
	}
	return s, err
}

// request sends a request to the node's control socket, which also answers while the node knows no users.
func (n *node) request(ctx context.Context, method, path, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	client, err := control.Dial(n.data)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://millrace"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Transport().RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, bytes.TrimSpace(answer))
	}
	return answer, err
}
