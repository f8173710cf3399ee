package main_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

var (
	benchCompare = flag.Bool("compare", false, "run a suite of workloads on Millrace, RabbitMQ and LavinMQ, in turns; what stands behind -- is for 'millrace bench run'")
	benchSuite   = flag.String("compare.suite", "compare", "which suite")
)

// TestBrokersAreCompared is `make bench-compare`. All brokers have their data below TMPDIR.
func TestBrokersAreCompared(t *testing.T) {
	if !*benchCompare {
		t.Skip("make bench-compare runs it")
	}
	if raceEnabled {
		t.Skip("a broker with the race detector is not to be measured")
	}
	args := []string{"bench", "run", *benchSuite, "--against", "millrace", "--data", t.TempDir()}
	if home := rabbitMQHome(); home == "" {
		fmt.Fprintln(t.Output(), "rabbitmq-server is not installed (Debian has it), and is not measured")
	} else {
		args = append(args, startRabbitMQ(t, home).against("rabbitmq")...)
	}
	if _, err := exec.LookPath("lavinmq"); err != nil {
		fmt.Fprintln(t.Output(), "lavinmq is not on the PATH, and is not measured")
	} else {
		args = append(args, startLavinMQ(t).against("lavinmq")...)
	}
	cmd := exec.Command(binaryPath(t), append(args, flag.Args()...)...)
	cmd.Dir = filepath.Join("..", "..")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("millrace bench run: %v", err)
	}
}

// against is the flag of `millrace bench run` that measures this broker.
func (r *otherBroker) against(name string) []string {
	value := name + "=" + r.url
	for _, pid := range r.pids {
		value += fmt.Sprintf(",pid=%d", pid)
	}
	return []string{"--against", value}
}

// startLavinMQ starts one with its defaults, on an empty folder and on loopback, and returns when it answers.
func startLavinMQ(t testing.TB) *otherBroker {
	t.Helper()
	port := freePort(t)
	r := &otherBroker{dir: t.TempDir(), url: fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port)}
	r.write(t, "empty.ini", "") // instead of the machine's
	r.ended = r.start(t, "lavinmq", "--config=empty.ini", "--data-dir=data", "--control-unix-path=control", "--log-level=warn", "--bind=127.0.0.1",
		fmt.Sprint("--amqp-port=", port), fmt.Sprint("--http-port=", freePort(t)), fmt.Sprint("--mqtt-port=", freePort(t)),
		fmt.Sprint("--metrics-http-port=", freePort(t)))
	if err := r.awaitReady(port); err != nil {
		t.Fatalf("LavinMQ: %v\n%s", err, &r.output)
	}
	return r
}
