package e2e_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// benchUnderWay is a running 'millrace bench …' that would last an hour, with
// its own folder.
type benchUnderWay struct {
	cmd    *exec.Cmd
	data   string
	output *os.File // its stdout and stderr
}

// startBench starts a run and waits until it has created a broker or a file of
// hundreds of megabytes.
func startBench(t *testing.T, args ...string) *benchUnderWay {
	t.Helper()
	b := &benchUnderWay{data: t.TempDir()}
	b.cmd = exec.Command(brokertest.Binary(t), append([]string{"bench"}, append(args, "--data", b.data)...)...)
	near, far, err := os.Pipe()
	check(t, err)
	defer far.Close()
	b.output, b.cmd.Stdout, b.cmd.Stderr = near, far, far
	check(t, b.cmd.Start())
	t.Cleanup(func() {
		near.Close()
		if b.cmd.ProcessState == nil {
			_ = b.cmd.Process.Kill()
			_ = b.cmd.Wait()
		}
	})
	brokertest.Eventually(t, "the start of the benchmark", func() bool { return b.busy(t) })
	return b
}

// busy reports whether the run has created anything that needs cleaning up.
func (b *benchUnderWay) busy(t *testing.T) bool {
	t.Helper()
	for _, pattern := range []string{"*/data/log/*", "*/file"} {
		found, err := filepath.Glob(filepath.Join(b.data, pattern))
		check(t, err)
		if len(found) > 0 {
			return true
		}
	}
	return false
}

// wantNothingLeft waits for the run to exit and checks that it cleaned up.
func (b *benchUnderWay) wantNothingLeft(t *testing.T, code int) {
	t.Helper()
	said := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(b.output) // already closed if the test broke the pipe
		said <- text
	}()
	err := b.cmd.Wait()
	if got := b.cmd.ProcessState.ExitCode(); got != code {
		t.Errorf("exit code %d, %v: %s", got, err, <-said)
	}
	wantEmpty(t, b.data)
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// However a run ends, it leaves nothing in the temporary folder.
func TestBenchTidiesUpHoweverItEnds(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	hangups := make(chan os.Signal, 1) // under nohup, child processes would inherit the ignored SIGHUP
	signal.Notify(hangups, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangups) })
	signals := func(signals ...syscall.Signal) func(*testing.T, *benchUnderWay) {
		return func(t *testing.T, b *benchUnderWay) {
			for _, s := range signals {
				if err := b.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
					t.Fatal(err)
				}
			}
		}
	}
	hour := []string{"--duration", "1h", "--rate", "100"}
	for name, test := range map[string]struct {
		args []string
		end  func(*testing.T, *benchUnderWay)
		code int
	}{
		"Ctrl-C":                   {hour, signals(syscall.SIGINT), 130},
		"TERM":                     {hour, signals(syscall.SIGTERM), 130},
		"closed terminal":          {hour, signals(syscall.SIGHUP, syscall.SIGHUP, syscall.SIGHUP), 130},
		"closed terminal of a run": {[]string{"run", "compare", "--against", "millrace", "--only", "W3", "--scale", "1000"}, signals(syscall.SIGHUP), 130},
		"closed terminal of limit": {[]string{"limit", "--duration", "1h"}, signals(syscall.SIGHUP), 130},
		// Like any program, it dies of SIGPIPE if its error output is closed too.
		"closed pipe": {hour, func(_ *testing.T, b *benchUnderWay) { b.output.Close() }, -1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBench(t, test.args...)
			test.end(t, b)
			b.wantNothingLeft(t, test.code)
		})
	}
}

// The next run deletes the files left by a killed run.
func TestBenchClearsWhatAKilledOneLeft(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for name, args := range map[string][]string{
		"broker": {"--duration", "1h", "--rate", "100"},
		"limit":  {"limit", "--duration", "1h"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBench(t, args...)
			check(t, b.cmd.Process.Kill())
			_ = b.cmd.Wait()
			if left, err := os.ReadDir(b.data); err != nil || len(left) == 0 {
				t.Fatalf("there is nothing to clear: %v", err)
			}
			var said bytes.Buffer
			next := exec.Command(brokertest.Binary(t), "bench", "--messages", "10", "--data", b.data)
			next.Stderr = &said
			if err := next.Run(); err != nil {
				t.Errorf("%v: %s", err, &said)
			}
			wantEmpty(t, b.data)
		})
	}
}
