package brokertest

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Broker is the broker under test: a `millrace serve` process with its own data folder or, if MILLRACE_TEST_URL is set,
// an external broker.
type Broker struct {
	URL       string // amqp://guest:guest@host:port/
	Dir       string // data folder; "" for an external broker
	StartLine string // the line that the process printed to stdout when it was ready

	Cmd    *exec.Cmd
	Stdout LockedBuffer
	Stderr LockedBuffer
	Exited chan struct{} // closed when the process has ended

	binary string // differs from Cmd.Path if a wrapper started the process
	isSite bool   // it has no Cmd, but ends with the test
}

var listening = regexp.MustCompile(`listening (?:with TLS )?on (127\.0\.0\.\d+:\d+)`)

// New starts a broker for the test, or returns the one at MILLRACE_TEST_URL.
func New(t testing.TB, flags ...string) *Broker {
	t.Helper()
	if url := os.Getenv("MILLRACE_TEST_URL"); url != "" {
		return &Broker{URL: url}
	}
	return Start(t, t.TempDir(), flags...)
}

// External reports whether the broker was started outside the tests.
func (b *Broker) External() bool { return b.Cmd == nil }

// NeedsProcess marks a test that starts, stops or damages a broker. It skips the test
// with -short or if MILLRACE_TEST_URL is set.
func NeedsProcess(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	if os.Getenv("MILLRACE_TEST_URL") != "" {
		t.Skip("needs a broker process of its own")
	}
}

// ServeArgs returns the arguments that every test broker starts with: a free port, and segments small enough that a
// test fills several.
func ServeArgs(dir string, flags ...string) []string {
	return append([]string{"serve", "--data", dir, "--listen", "127.0.0.1:0", "--segment-size", "1MiB"}, flags...)
}

// Start runs the binary on the data folder and returns once it is listening. The process is stopped when the test ends,
// and the test fails if the shutdown is not clean.
func Start(t testing.TB, dir string, flags ...string) *Broker {
	t.Helper()
	b, err := Launch(Binary(t), dir, flags...)
	if b != nil {
		t.Cleanup(func() { b.Finish(t) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Launch is like Start but needs no test, and runs any build of millrace, such as an older release. It returns the broker even on error,
// so that the caller can read its stderr.
func Launch(path, dir string, flags ...string) (*Broker, error) {
	return launch(nil, path, dir, flags)
}

// launch runs the binary through wrapper, a command that ends by executing its arguments. The wrapper may be empty.
func launch(wrapper []string, path, dir string, flags []string) (*Broker, error) {
	b, line, err := spawn(wrapper, path, dir, flags)
	if err != nil {
		return nil, err
	}
	select {
	case b.StartLine = <-line:
		b.URL = "amqp://guest:guest@" + listening.FindStringSubmatch(b.StartLine)[1] + "/"
		return b, nil
	case <-b.Exited:
		return b, errors.New("broker ended before it was ready:\n" + b.Stderr.String())
	case <-time.After(Timeout):
		return b, errors.New("broker was not ready in time:\n" + b.Stderr.String())
	}
}

// spawn starts the process and does not wait for it. The channel gets the line in which the broker says that it listens.
func spawn(wrapper []string, path, dir string, flags []string) (*Broker, <-chan string, error) {
	b := &Broker{Dir: dir, Exited: make(chan struct{}), binary: path}
	args := slices.Concat(wrapper, []string{path}, ServeArgs(dir, flags...))
	b.Cmd = exec.Command(args[0], args[1:]...)
	b.Cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	b.Cmd.Env = append(environment(), "MILLRACE_HTTP=none", "MILLRACE_MQTT=none")
	b.Cmd.Stderr = &b.Stderr
	stdout, err := b.Cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := b.Cmd.Start(); err != nil {
		return nil, nil, err
	}
	line := make(chan string, 1)
	go func() {
		scanner := bufio.NewScanner(io.TeeReader(stdout, &b.Stdout))
		for scanner.Scan() {
			if listening.MatchString(scanner.Text()) {
				line <- scanner.Text()
				break
			}
		}
		for scanner.Scan() { // drain the pipe
		}
		_ = b.Cmd.Wait()
		close(b.Exited)
	}()
	return b, line, nil
}

// Announced waits for the line of stdout that begins with prefix, such as "MQTT ", and returns the address in it.
func (b *Broker) Announced(t testing.TB, prefix string) (address string) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(prefix) + `.*?(127\.0\.0\.\d+:\d+).*\n`)
	Eventually(t, "the line "+prefix, func() bool { return line.MatchString(b.Stdout.String()) })
	return line.FindStringSubmatch(b.Stdout.String())[1]
}

// Kill sends SIGKILL and waits for the process to exit.
func (b *Broker) Kill() {
	_ = b.Cmd.Process.Kill()
	<-b.Exited
}

// Stop asks for a clean shutdown and returns the exit code, or -1 when the
// process had to be killed.
func (b *Broker) Stop() int {
	_ = b.Cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-b.Exited:
		return b.Cmd.ProcessState.ExitCode()
	case <-time.After(Timeout):
		b.Kill()
		return -1
	}
}

// Running reports whether the process is still running.
func (b *Broker) Running() bool {
	select {
	case <-b.Exited:
		return false
	default:
		return true
	}
}

// Restart stops the broker cleanly and starts another on its data folder.
func (b *Broker) Restart(t testing.TB, flags ...string) *Broker {
	t.Helper()
	if code := b.Stop(); code != 0 {
		t.Fatalf("clean stop: exit code %d", code)
	}
	return Start(t, b.Dir, flags...)
}

// Finish stops the process after a test and reports an unclean stop, a damaged log, a panic or a data race.
func (b *Broker) Finish(t testing.TB) {
	if b.Running() {
		if code := b.Stop(); code != 0 {
			t.Errorf("clean stop: exit code %d", code)
		}
		b.VerifyLog(t)
	}
	text := b.Stderr.String()
	if fault := ProcessFault(text); fault != "" {
		t.Errorf("broker: %s", fault)
	}
	if t.Failed() {
		t.Logf("stderr of the broker:\n%s", text)
	}
}

// VerifyLog runs `millrace log verify` on the broker's data folder.
func (b *Broker) VerifyLog(t testing.TB) {
	t.Helper()
	if err := b.verifyLog(); err != nil {
		t.Error(err)
	}
}

func (b *Broker) verifyLog() error {
	verify := exec.Command(cmp.Or(b.binary, b.Cmd.Path), "log", "verify", "--data", b.Dir)
	verify.Env = b.Cmd.Env
	if out, err := verify.CombinedOutput(); err != nil {
		return fmt.Errorf("log verify: %w\n%s", err, out)
	}
	return nil
}

// ProcessFault returns the marker of a data race, panic or fatal error in stderr, or "" if there is none.
func ProcessFault(stderr string) string {
	for _, mark := range []string{"DATA RACE", "panic:", "fatal error:"} {
		if strings.Contains(stderr, mark) {
			return mark
		}
	}
	return ""
}

// LockedBuffer collects the output of a process. It is safe for concurrent use.
type LockedBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *LockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *LockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

// Address returns the broker's listen address, for tests that use a raw socket.
func (b *Broker) Address(t testing.TB) string {
	t.Helper()
	parsed, err := url.Parse(b.URL)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Host
}

// Never is a flag value for an interval longer than any test.
const Never = "1h"

// As returns a handle to the same broker that connects with the given credentials and virtual host.
func (b *Broker) As(user, password, vhost string) *Broker {
	other := &Broker{Dir: b.Dir, Cmd: b.Cmd}
	uri, err := amqp.ParseURI(b.URL)
	if err != nil {
		panic(err) // the URL comes from the test setup
	}
	uri.Username, uri.Password, uri.Vhost = user, password, vhost
	other.URL = uri.String()
	return other
}

// WantNoLogin checks that the user cannot connect.
func (b *Broker) WantNoLogin(t testing.TB) {
	t.Helper()
	conn, err := amqp.Dial(b.URL)
	if err == nil {
		_ = conn.Close()
		t.Errorf("%s is let in", b.URL)
	}
}

// Hangup sends SIGHUP, which reloads the definitions, and waits until the broker logs the given message.
func (b *Broker) Hangup(t testing.TB, logged string) {
	t.Helper()
	said := func() int { return strings.Count(b.Stderr.String(), `msg="`+logged) }
	before := said()
	if err := b.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	Eventually(t, logged, func() bool { return said() > before })
}
