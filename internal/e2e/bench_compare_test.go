package e2e_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/brokertest"
)

var (
	benchCompare = flag.Bool("compare", false, "run a suite of workloads on Millrace, RabbitMQ and LavinMQ, in turns; what stands behind -- is for 'millrace bench run'")
	benchSuite   = flag.String("compare.suite", "compare", "which suite")
)

// TestBrokersAreCompared implements `make bench-compare`. All brokers keep
// their data under TMPDIR.
func TestBrokersAreCompared(t *testing.T) {
	if !*benchCompare {
		t.Skip("make bench-compare runs it")
	}
	if brokertest.RaceEnabled {
		t.Skip("a broker with the race detector is not to be measured")
	}
	args := []string{"bench", "run", *benchSuite, "--against", "millrace", "--data", t.TempDir()}
	if home := brokertest.RabbitMQHome(); home == "" {
		fmt.Fprintln(t.Output(), "rabbitmq-server is not installed (Debian has it), and is not measured")
	} else {
		args = append(args, againstFlags(&brokertest.StartRabbitMQ(t, home).OtherBroker, "rabbitmq")...)
	}
	if _, err := exec.LookPath("lavinmq"); err != nil {
		fmt.Fprintln(t.Output(), "lavinmq is not on the PATH, and is not measured")
	} else {
		args = append(args, againstFlags(startLavinMQ(t), "lavinmq")...)
	}
	cmd := exec.Command(brokertest.Binary(t), append(args, flag.Args()...)...)
	cmd.Dir = filepath.Join("..", "..")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("millrace bench run: %v", err)
	}
}

// againstFlags returns the flags that make `millrace bench run` measure this
// broker.
func againstFlags(r *brokertest.OtherBroker, name string) []string {
	value := name + "=" + r.URL
	for _, pid := range r.PIDs {
		value += fmt.Sprintf(",pid=%d", pid)
	}
	return []string{"--against", value}
}

// startLavinMQ starts LavinMQ on loopback with its defaults and an empty
// folder, and waits until it responds.
func startLavinMQ(t testing.TB) *brokertest.OtherBroker {
	t.Helper()
	port := brokertest.FreePort(t)
	r := &brokertest.OtherBroker{Dir: t.TempDir(), URL: fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port)}
	r.Write(t, "empty.ini", "") // overrides the system configuration
	r.Ended = r.Start(t, "lavinmq", "--config=empty.ini", "--data-dir=data", "--control-unix-path=control", "--log-level=warn", "--bind=127.0.0.1",
		fmt.Sprint("--amqp-port=", port), fmt.Sprint("--http-port=", brokertest.FreePort(t)), fmt.Sprint("--mqtt-port=", brokertest.FreePort(t)),
		fmt.Sprint("--metrics-http-port=", brokertest.FreePort(t)))
	if err := r.AwaitReady(port); err != nil {
		t.Fatalf("LavinMQ: %v\n%s", err, &r.Output)
	}
	return r
}
