package output_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/cmd/millrace/output"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

const panics = "OUTPUT_TEST_PANICS"

func TestMain(m *testing.M) {
	if os.Getenv(panics) != "" {
		output.Own(os.Stderr)
		panic("as it was told")
	}
	os.Exit(m.Run())
}

// full fills what is written to, which a reader may or may not have open.
func full(t *testing.T, fds [2]int) (reader, writer *os.File) {
	t.Helper()
	if err := syscall.SetNonblock(fds[1], true); err != nil {
		t.Fatal(err)
	}
	for chunk := make([]byte, 4096); ; {
		if _, err := syscall.Write(fds[1], chunk); errors.Is(err, syscall.EAGAIN) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.SetNonblock(fds[1], false); err != nil {
		t.Fatal(err)
	}
	reader, writer = os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer")
	t.Cleanup(func() { reader.Close(); writer.Close() })
	return reader, writer
}

func pipe(t *testing.T) (fds [2]int) {
	t.Helper()
	if err := syscall.Pipe(fds[:]); err != nil {
		t.Fatal(err)
	}
	syscall.CloseOnExec(fds[0])
	syscall.CloseOnExec(fds[1])
	return fds
}

func socket(t *testing.T) [2]int {
	t.Helper()
	fds, err := platform.SocketPair()
	if err != nil {
		t.Fatal(err)
	}
	return fds
}

// The runtime stops everything else while it writes a panic: a write that hangs would leave a dead process that no
// supervisor starts again.
func TestAPanicEndsTheProcessWhoeverReadsIt(t *testing.T) {
	for name, pair := range map[string]func(*testing.T) [2]int{"pipe": pipe, "socket": socket} {
		t.Run(name, func(t *testing.T) {
			if name == "pipe" && platform.Portable {
				lane.Unsupported(t, "a pipe can be reopened only through /proc")
			}
			_, stderr := full(t, pair(t))
			cmd := exec.Command(os.Args[0])
			cmd.Env, cmd.Stderr = append(os.Environ(), panics+"=1"), stderr
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			timer := time.AfterFunc(20*time.Second, func() { cmd.Process.Kill() })
			defer timer.Stop()
			cmd.Wait()
			if cmd.ProcessState.ExitCode() != 2 {
				t.Errorf("%v, want exit status 2", cmd.ProcessState)
			}
		})
	}
}

func TestAPanicIsReadWhereSomebodyReads(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), panics+"=1")
	if text, _ := cmd.CombinedOutput(); !strings.Contains(string(text), "as it was told") {
		t.Errorf("the panic says %q", text)
	}
}

// Writes wait for the reader, although the descriptor is non-blocking.
func TestAWriterOfItsOwnLosesNothing(t *testing.T) {
	for name, pair := range map[string]func(*testing.T) [2]int{"pipe": pipe, "socket": socket} {
		t.Run(name, func(t *testing.T) {
			reader, writer := full(t, pair(t))
			written := strings.Repeat("line\n", 100_000)
			failed := make(chan error, 1)
			go func() {
				_, err := io.WriteString(output.Own(writer), written)
				writer.Close()
				failed <- err
			}()
			read, err := io.ReadAll(reader)
			if err := errors.Join(err, <-failed); err != nil || !strings.HasSuffix(string(read), written) {
				t.Errorf("%v; the end of %d bytes read is not what was written", err, len(read))
			}
		})
	}
}
