//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/groupdir"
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

var crashLine = regexp.MustCompile(`^panic: |^fatal error: |DATA RACE|panic in a bridge|internal error`)

// isCrash reports whether a log line shows a crash. A failed disk closes connections with an internal error; the node's exit is checked
// instead. A bridge quotes such a refusal without its cause, so only the line of the node that refused is judged.
func isCrash(line string) bool {
	line = strings.ReplaceAll(line, "internal error; the broker's log has the details", "")
	return crashLine.MatchString(line) && !strings.Contains(line, `error="`+wal.ErrStopped.Error())
}

// node is a member of the cluster, with its disk, clock and log. Its Wrapper enters its network namespace, if it has one.
type node struct {
	proc.Node
	host   string
	stream string   // the address for the stream protocol
	clock  string   // path of the file with the clock's offset
	env    []string // more variables of the broker
	disk   *smalldisk.Volume
	log    *logFile

	watcher *watcher      // nil while the node is down
	frozen  bool          // its disk hangs
	tracer  *proc.Process // delays its syncs, or is nil

	removed atomic.Bool // it is not a member, so clients avoid it
	// minority is not 0 for a group while the node cannot reach a majority of it that can sync. Each such period has another value.
	minority [maxGroups]atomic.Uint64
}

// watcher reports an unexpected exit of one broker process.
type watcher struct {
	expected atomic.Bool   // the process may exit
	ended    chan struct{} // closed when the exit has been logged and checked
}

// start starts the broker. fail is called if it crashes, or exits unexpectedly.
func (n *node) start(fail func(error)) error {
	n.Prepare = func(cmd *exec.Cmd) {
		cmd.Args = append(cmd.Args, "--stream", n.stream)
		cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MILLRACE_") })
		cmd.Env = append(cmd.Env, clockVariable+"="+n.clock, "GODEBUG=netdns=go") // libc might ask a daemon of the machine
		cmd.Env = append(cmd.Env, n.env...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Stdout = proc.EachLine(func(line string) {
			n.log.add(line)
			if isCrash(line) {
				fail(fmt.Errorf("node %s logged: %s", n, line))
			}
		})
		cmd.Stderr = cmd.Stdout
	}
	if err := n.Start(); err != nil {
		return err
	}
	p, w := n.Process, &watcher{ended: make(chan struct{})}
	n.watcher = w
	go func() {
		defer close(w.ended)
		<-p.Exited
		n.log.note("the process ended: %v", p.Cmd.ProcessState)
		if !w.expected.Load() {
			fail(fmt.Errorf("node %s ended unexpectedly: %v", n, p.Cmd.ProcessState))
		}
	}()
	return nil
}

// signal sends a signal to the broker, if it runs.
func (n *node) signal(s syscall.Signal) {
	if n.watcher == nil {
		return
	}
	if s != syscall.SIGSTOP && s != syscall.SIGCONT {
		n.watcher.expected.Store(true)
	}
	n.Signal(s)
}

// wait waits for the broker's end, and returns its exit code, or -1 if a signal ended it.
func (n *node) wait(ctx context.Context) (int, error) {
	if n.watcher == nil {
		return -1, nil
	}
	select {
	case <-n.watcher.ended:
		n.watcher = nil
		return n.Process.Cmd.ProcessState.ExitCode(), nil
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

// slowSyncs starts a tracer that delays each sync of the running broker.
func (n *node) slowSyncs(delay time.Duration) (err error) {
	inject := fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds())
	n.tracer, err = proc.Start(exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace=fsync,fdatasync", "-e", inject, "-p", fmt.Sprint(n.Process.PID())))
	return err
}

func (n *node) endSlowSyncs() {
	if n.tracer != nil {
		n.tracer.Stop(5 * time.Second)
		n.tracer = nil
	}
}

// memory returns the broker's resident anonymous memory in bytes, or 0 if it is unknown.
func (n *node) memory() int64 {
	if n.watcher == nil {
		return 0
	}
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process.PID()))
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes << 10
}

// folder returns the path of a part of the node's replica of a group.
func (n *node) folder(group int, part string) string {
	return filepath.Join(groupdir.Path(n.Dir, group), part)
}

// segments returns the paths of the node's log files of a group, the oldest first.
func (n *node) segments(group int) []string {
	files, _ := filepath.Glob(filepath.Join(n.folder(group, "log"), "[0-9]*.seg"))
	return files
}

// view is like Status, but also fills Groups if there is only one group.
func (n *node) view(ctx context.Context) (api.ClusterStatus, error) {
	s, err := n.Status(ctx)
	if len(s.Groups) == 0 {
		s.Groups = []api.GroupStatus{{Leader: s.Leader, Term: s.Term, Committed: s.Committed, Waiting: s.Waiting, Members: s.Members}}
	}
	return s, err
}

// maxLogSize is the size at which a log file replaces its predecessor, NAME.1.
const maxLogSize = 8 << 20

// logFile is a text log of bounded size. Any goroutine may use it. It ignores write errors: the checks do not depend on it.
type logFile struct {
	path string

	mu   sync.Mutex
	file *os.File
	size int
}

func (l *logFile) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size > maxLogSize {
		l.file.Close()
		_ = os.Rename(l.path, l.path+".1")
		l.file, l.size = nil, 0
	}
	if l.file == nil {
		l.file, _ = os.Create(l.path)
	}
	n, _ := l.file.WriteString(line + "\n")
	l.size += n
}

// note adds a line of our own, with the machine's time.
func (l *logFile) note(format string, args ...any) {
	l.add(time.Now().Format("2006-01-02T15:04:05.000") + " chaos: " + fmt.Sprintf(format, args...))
}
