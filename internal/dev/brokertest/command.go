package brokertest

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// Result is the outcome of a finished command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// commandTimeout is longer than Timeout because a command such as a benchmark computes for seconds, and for many times
// as long with the race detector on a busy machine.
const commandTimeout = 3 * time.Minute

// environment returns the variables of a process under test. They hide the user's saved contexts. They also skip the race detector's
// pause at exit, because races are reported immediately.
func environment() []string {
	return append(os.Environ(), "XDG_CONFIG_HOME="+scratch, "GORACE=atexit_sleep_ms=0")
}

// Run runs the binary and waits for it to exit. If a command that should fail starts serving instead, Run kills it and
// fails the test.
func Run(t testing.TB, args ...string) Result {
	t.Helper()
	return RunBinary(t, Binary(t), args...)
}

// RunBinary is like Run but runs any build of millrace, such as an older release.
func RunBinary(t testing.TB, path string, args ...string) Result {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Env = append(environment(), "GOGC=400") // a short command would spend a third of its CPU time on its first collections
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	p, err := proc.Start(cmd)
	check(t, err)
	timer := time.AfterFunc(commandTimeout, p.Kill)
	<-p.Exited
	if !timer.Stop() {
		t.Fatalf("millrace %s did not end; stdout %q, stderr %q", strings.Join(args, " "), &stdout, &stderr)
	}
	return Result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// WantRefusal checks that the command failed with the given exit code and printed the reason as one line on stderr. A command that
// has failed midway may first name the brokers that it has changed.
func (o Result) WantRefusal(t testing.TB, code int, words ...string) {
	t.Helper()
	if o.Code != code {
		t.Errorf("exit code %d, want %d", o.Code, code)
	}
	line, rest, _ := strings.Cut(o.Stderr, "\n")
	for strings.HasPrefix(line, "Changed the broker ") {
		line, rest, _ = strings.Cut(rest, "\n")
	}
	if rest != "" || !strings.HasPrefix(line, "millrace") {
		t.Errorf("stderr is not one line of millrace's:\n%s", o.Stderr)
	}
	for _, word := range words {
		if !strings.Contains(line, word) {
			t.Errorf("stderr does not name %q: %s", word, line)
		}
	}
	if strings.Contains(o.Stdout, "listening") {
		t.Errorf("said that it listens: %s", o.Stdout)
	}
}

// StoreOneMessage returns a data folder that contains a durable queue with one message.
func StoreOneMessage(t *testing.T) (dir string) {
	t.Helper()
	b := Start(t, t.TempDir())
	c := b.Connect(t)
	c.Declare("q", QueueSpec{Durable: true})
	c.ConfirmMode()
	c.SendConfirmed("", "q", Persistent("kept"))
	c.Disconnect()
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	return b.Dir
}

// Operate runs an operator command on the broker's data folder, as its owner, and returns stdout.
func (b *Broker) Operate(t testing.TB, args ...string) string {
	t.Helper()
	out := Run(t, append(args, "--data", b.Dir)...)
	if out.Code != 0 {
		t.Fatalf("millrace %s: exit code %d, %s%s", strings.Join(args, " "), out.Code, out.Stdout, out.Stderr)
	}
	return out.Stdout
}

// LogCommand runs a command that must succeed, and returns the lines of its stdout. It may warn only that the history is shorter than its range.
func LogCommand(t testing.TB, dir string, args ...string) []string {
	t.Helper()
	got := Run(t, append(append([]string{"log"}, args...), "--data", dir)...)
	onlyGap := strings.Count(got.Stderr, "\n") == 1 && strings.Contains(got.Stderr, api.HistoryGapWarning)
	if got.Code != 0 || got.Stderr != "" && !onlyGap {
		t.Errorf("log %s: exit code %d: %s", strings.Join(args, " "), got.Code, got.Stderr)
	}
	return slices.Collect(strings.Lines(got.Stdout))
}

// UseHeader turns on x-transaction-id or x-sequence in the virtual host / of the broker with a data folder.
func UseHeader(t testing.TB, dir, header string) {
	t.Helper()
	(&Broker{Dir: dir}).Operate(t, "vhost", "use-header", "/", header)
}
