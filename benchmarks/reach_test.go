package benchmarks

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/rig"
	"github.com/millrace-mq/millrace/tools/command"
)

// silence reads until the other side gives up.
func silence(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }

func greeting(text string) func(net.Conn) {
	return func(conn net.Conn) {
		_, _ = io.WriteString(conn, text)
		silence(conn)
	}
}

// Nobody waits for a broker that is not there, however many workloads there are, and it is said once.
func TestUnreachableBrokerEndsARunAtOnce(t *testing.T) {
	t.Parallel()
	host := rig.Start(t, rig.Options{}).AMQP
	for name, test := range map[string]struct{ url, says string }{
		"refused": {"amqp://127.0.0.1:1", "connection refused"},
		// A name with too long a part has no address, and no server is asked for it.
		"no name":          {"amqp://" + strings.Repeat("x", 64), "no such host"},
		"silent":           {"amqp://" + brokertest.Serve(t, silence), "no response within 3s"},
		"silent by TLS":    {"amqps://" + brokertest.Serve(t, silence), "no response within 3s"},
		"hangs up":         {"amqp://" + brokertest.Serve(t, func(net.Conn) {}), "the server may not speak AMQP"},
		"web server":       {"amqp://" + brokertest.Serve(t, greeting("HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")), "the server does not speak AMQP 0-9-1"},
		"mail server":      {"amqp://" + brokertest.Serve(t, greeting("220 mail.example ESMTP\r\n")), "the server does not speak AMQP 0-9-1"},
		"shell":            {"amqp://" + brokertest.Serve(t, greeting("SSH-2.0-OpenSSH_9.2\r\n")), "the server does not speak AMQP 0-9-1"},
		"another AMQP":     {"amqp://" + brokertest.Serve(t, greeting("AMQP\x00\x01\x00\x00")), "the server does not speak AMQP 0-9-1"},
		"TLS without TLS":  {"amqps://" + host, "connect to"},
		"wrong password":   {"amqp://guest:wrong@" + host, "ACCESS_REFUSED"},
		"no such vhost":    {"amqp://" + host + "/nowhere", "nowhere"},
		"nobody by suites": {"", "connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := []string{"--url", test.url, "--workload", "all", "--patience", "1s"}
			if test.url == "" {
				args = []string{"run", "compare", "--against", "amqp://127.0.0.1:1"}
			}
			var out, errOut bytes.Buffer
			start := time.Now()
			if code := bench(t.Context(), args, &out, &errOut); code != command.ExitFailed || !strings.Contains(errOut.String(), test.says) {
				t.Errorf("exit code %d: %s", code, &errOut)
			}
			if said := strings.Count(errOut.String(), test.says); said > 1 {
				t.Errorf("said %d times: %s", said, &errOut)
			}
			if took := time.Since(start); took > 10*time.Second {
				t.Errorf("it took %v", took)
			}
		})
	}
}

// A broker that does not start is tried once, and the others are measured all the same.
func TestSuiteLeavesOutABrokerThatDoesNotStart(t *testing.T) {
	t.Parallel()
	broken := filepath.Join(t.TempDir(), "broken")
	if err := os.WriteFile(broken, []byte("#!/bin/sh\nexit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	var out, errOut bytes.Buffer
	args := []string{
		"run", "compare", "--against", "a=amqp://" + rig.Start(t, rig.Options{}).AMQP, "--against", "b=" + broken,
		"--only", "W1,W2", "--scale", "0.0001", "--rounds", "2",
	}
	if code := bench(t.Context(), args, &out, &errOut); code != command.ExitFailed {
		t.Errorf("exit code %d", code)
	}
	if a, b := strings.Count(errOut.String(), " a   "), strings.Count(errOut.String(), " b   "); a != 4 || b != 1 {
		t.Errorf("a was measured %d times, b %d times:\n%s", a, b, &errOut)
	}
	errOut.Reset()
	if code := bench(t.Context(), []string{"run", "compare", "--against", broken}, &out, &errOut); code != command.ExitFailed ||
		!strings.Contains(errOut.String(), "no broker is left") {
		t.Errorf("exit code %d: %s", code, &errOut)
	}
}

// dying stands before a broker. Once it has passed on so many bytes it is gone for everybody: it hangs up, or it says nothing
// more.
func dying(t *testing.T, broker string, after int64, hangsUp bool) (host string) {
	t.Helper()
	var passed atomic.Int64
	pass := func(to io.Writer, from io.Reader) {
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			dead := passed.Add(int64(n)) > after
			if err != nil || dead && hangsUp {
				return
			}
			if !dead {
				_, _ = to.Write(buf[:n])
			}
		}
	}
	return brokertest.Serve(t, func(near net.Conn) {
		far, err := net.Dial("tcp", broker)
		if err != nil {
			t.Error(err)
			return
		}
		var answers sync.WaitGroup
		answers.Go(func() {
			pass(near, far)
			near.Close()
		})
		pass(far, near)
		far.Close()
		answers.Wait()
	})
}

func TestBrokerThatDiesDuringARunEndsIt(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		hangsUp bool
		says    string
	}{
		"hangs up":     {true, "the broker disconnected"},
		"falls silent": {false, "transient-16: no progress for"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			host := dying(t, rig.Start(t, rig.Options{}).AMQP, 3<<20, test.hangsUp)
			var out, errOut bytes.Buffer
			start := time.Now()
			args := []string{"--url", "amqp://" + host, "--workload", "all", "--messages", "10000", "--size", "1024", "--patience", "1s"}
			if code := bench(t.Context(), args, &out, &errOut); code != command.ExitFailed || !strings.Contains(errOut.String(), test.says) {
				t.Errorf("exit code %d: %s", code, &errOut)
			}
			if strings.Contains(out.String()+errOut.String(), "confirm-1k") {
				t.Errorf("other workloads are tried:\n%s%s", &out, &errOut)
			}
			if took := time.Since(start); took > 20*time.Second {
				t.Errorf("it took %v", took)
			}
		})
	}
}
