package e2e_test

import (
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// notifications is the socket of a service manager.
type notifications struct {
	t    testing.TB
	conn *net.UnixConn
	path string
}

func listenForNotifications(t testing.TB, path string) *notifications {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &notifications{t, conn, path}
}

// want reads the next notification, whose first line must be state.
func (n *notifications) want(state string) (rest string) {
	n.t.Helper()
	_ = n.conn.SetReadDeadline(time.Now().Add(brokertest.Timeout))
	buffer := make([]byte, 4096)
	size, err := n.conn.Read(buffer)
	if err != nil {
		n.t.Fatalf("no %s: %v", state, err)
	}
	first, rest, _ := strings.Cut(string(buffer[:size]), "\n")
	if first != state {
		n.t.Fatalf("the broker says %q, want %s", first, state)
	}
	return rest
}

func TestTheServiceManagerIsToldWhatTheBrokerDoes(t *testing.T) {
	brokertest.NeedsProcess(t)
	manager := listenForNotifications(t, filepath.Join(t.TempDir(), "notify"))
	t.Setenv("NOTIFY_SOCKET", manager.path)
	b := brokertest.Start(t, t.TempDir())
	manager.want("READY=1")
	b.Connect(t).Disconnect()

	check(t, b.Cmd.Process.Signal(syscall.SIGHUP))
	if rest := manager.want("RELOADING=1"); !strings.HasPrefix(rest, "MONOTONIC_USEC=") {
		t.Errorf("a reload without its time: %q", rest)
	}
	manager.want("READY=1")

	if code := b.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	manager.want("STOPPING=1")
}

func TestABrokerWhoseServiceManagerIsGoneStillServes(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "nobody"))
	b := brokertest.Start(t, t.TempDir())
	b.Connect(t).Disconnect()
	brokertest.Eventually(t, "a warning", func() bool { return strings.Contains(b.Stderr.String(), `state="READY=1"`) })
}
