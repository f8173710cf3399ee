package brokertest

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// LockedBuffer collects the output of a process or a logger.
type LockedBuffer = proc.Buffer

// StartProcess starts any program, and kills it when the test ends. If the test has failed, it logs the program's output.
func StartProcess(t testing.TB, cmd *exec.Cmd) *proc.Process {
	t.Helper()
	p, err := proc.Start(cmd)
	check(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("output of %s:\n%.20000s", cmd.Path, &p.Output)
		}
	})
	return p
}

// FreePort reserves a port on 127.0.0.1 until the test ends.
func FreePort(t testing.TB) int {
	t.Helper()
	ports, err := newPorts(t).Reserve("127.0.0.1", 1)
	check(t, err)
	return ports[0]
}

// FreeAddress reserves a port on host until the test ends, and returns host:port.
func FreeAddress(t testing.TB, host string) (address string) {
	t.Helper()
	check(t, newPorts(t).Assign(host, &address))
	return address
}

func newPorts(t testing.TB) *proc.Ports {
	ports := new(proc.Ports)
	t.Cleanup(ports.Release)
	return ports
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkf is like check, and also says what has failed.
func checkf(t testing.TB, err error, format string, args ...any) {
	if err != nil {
		t.Helper()
		t.Fatalf("%s: %v", fmt.Sprintf(format, args...), err)
	}
}
