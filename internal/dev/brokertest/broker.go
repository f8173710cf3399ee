package brokertest

import (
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
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// Broker is the broker under test: a `millrace serve` process with its own data folder or, if MILLRACE_TEST_URL is set,
// an external broker.
type Broker struct {
	URL       string // amqp://guest:guest@host:port/
	Dir       string // data folder; "" for an external broker
	StartLine string // the line that the process printed to stdout when it was ready

	*proc.Process  // nil for an external broker
	Stdout, Stderr LockedBuffer

	binary string // differs from Cmd.Path if a wrapper started the process
	isSite bool   // it has no Process, but ends with the test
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
func (b *Broker) External() bool { return b.Process == nil }

// NeedsProcess marks a test that starts, stops or damages a broker. It skips the test
// with -short or if MILLRACE_TEST_URL is set.
func NeedsProcess(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	if os.Getenv("MILLRACE_TEST_URL") != "" {
		t.Skip("needs a broker process of its own")
	}
}

// segmentSize is so small that a test fills several segments.
const segmentSize = "1MiB"

// ServeArgs returns the arguments that every test broker starts with: a free port, and small segments.
func ServeArgs(dir string, flags ...string) []string {
	return append([]string{"serve", "--data", dir, "--listen", "127.0.0.1:0", "--segment-size", segmentSize}, flags...)
}

// Start runs the binary on the data folder and returns once it is listening. The process is stopped when the test ends,
// and the test fails if the shutdown is not clean.
func Start(t testing.TB, dir string, flags ...string) *Broker {
	t.Helper()
	return StartWrapped(t, nil, Binary(t), dir, flags...)
}

// StartWrapped is like Start for any build of millrace. It runs it through wrapper, an optional command that executes its arguments.
func StartWrapped(t testing.TB, wrapper []string, path, dir string, flags ...string) *Broker {
	t.Helper()
	NeedsProcess(t)
	b, err := launch(wrapper, path, dir, flags)
	if b != nil {
		t.Cleanup(func() { b.Finish(t) })
	}
	check(t, err)
	return b
}

// Launch is like Start but needs no test, and runs any build of millrace, such as an older release. It returns the broker even on error,
// so that the caller can read its stderr.
func Launch(path, dir string, flags ...string) (*Broker, error) {
	return launch(nil, path, dir, flags)
}

func launch(wrapper []string, path, dir string, flags []string) (*Broker, error) {
	b, line := &Broker{Dir: dir, binary: path}, make(chan string, 1)
	args := slices.Concat(wrapper, []string{path}, ServeArgs(dir, flags...))
	cmd := exec.Command(args[0], args[1:]...)
	b.prepare(cmd)
	cmd.Stdout = io.MultiWriter(&b.Stdout, proc.EachLine(func(text string) {
		if listening.MatchString(text) && len(line) == 0 {
			line <- text
		}
	}))
	var err error
	if b.Process, err = proc.Start(cmd); err != nil {
		return nil, err
	}
	limit := Timeout
	if RaceEnabled { // rebuilding an index takes many times as long
		limit = commandTimeout
	}
	select {
	case b.StartLine = <-line:
		b.URL = "amqp://guest:guest@" + listening.FindStringSubmatch(b.StartLine)[1] + "/"
		return b, nil
	case <-b.Exited:
		return b, errors.New("broker ended before it was ready:\n" + b.Stderr.String())
	case <-time.After(limit):
		return b, errors.New("broker was not ready in time:\n" + b.Stderr.String())
	}
}

// prepare sets the environment and the output of the broker's command.
func (b *Broker) prepare(cmd *exec.Cmd) {
	cmd.Env = append(environment(), "MILLRACE_HTTP=none", "MILLRACE_MQTT=none")
	cmd.Stdout, cmd.Stderr = &b.Stdout, &b.Stderr
}

// MQTTSNAddress returns the address of the UDP port.
func (b *Broker) MQTTSNAddress(t testing.TB) string {
	t.Helper()
	return b.Announced(t, "for MQTT-SN on ")
}

// STOMPAddress returns the address of the plain STOMP listener.
func (b *Broker) STOMPAddress(t testing.TB) string {
	t.Helper()
	return b.Announced(t, "for STOMP on ")
}

// StreamAddress returns the address of the stream protocol's listener.
func (b *Broker) StreamAddress(t testing.TB) string {
	t.Helper()
	return b.Announced(t, "for streams on ")
}

// Announced waits for a line of stdout that matches a regular expression, such as "^MQTT ", and returns the address after the match.
func (b *Broker) Announced(t testing.TB, pattern string) string {
	t.Helper()
	line := regexp.MustCompile(`(?m)` + pattern + `.*?(127\.0\.0\.\d+:\d+).*\n`)
	Eventually(t, "a line with "+pattern, func() bool { return line.MatchString(b.Stdout.String()) })
	return line.FindStringSubmatch(b.Stdout.String())[1]
}

// AwaitLog waits until the stderr of the process contains text. The broker writes its log in the background, so a line may come after
// the answer to a client.
func (b *Broker) AwaitLog(t testing.TB, text string) {
	t.Helper()
	EventuallyWithin(t, ClusterTimeout, text+" in the broker's log", func() bool { return strings.Contains(b.Stderr.String(), text) })
}

// Stop asks for a clean shutdown and returns the exit code, or -1 if the process had to be killed.
func (b *Broker) Stop() int { return b.Process.Stop(Timeout) }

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

// Address returns the broker's listen address, for tests that use a raw socket.
func (b *Broker) Address(t testing.TB) string {
	t.Helper()
	parsed, err := url.Parse(b.URL)
	check(t, err)
	return parsed.Host
}

// Never is a flag value for an interval longer than any test.
const Never = "1h"

// As returns a handle to the same broker that connects with the given credentials and virtual host.
func (b *Broker) As(user, password, vhost string) *Broker {
	other := &Broker{Dir: b.Dir, Process: b.Process}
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
	check(t, b.Cmd.Process.Signal(syscall.SIGHUP))
	Eventually(t, logged, func() bool { return said() > before })
}
