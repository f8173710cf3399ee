package e2e_test

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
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
	authority := brokertest.NewAuthority(t)
	cert, key := authority.ServerFiles(t)
	args = append(args, "--tls-ca", authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw))
	needsAMQP1 := *benchSuite == "amqp1"
	if needsAMQP1 && brokertest.RabbitMQ4Home() == "" {
		fmt.Fprintln(t.Output(), "RabbitMQ 4 is not installed (see CONTRIBUTING.md), and is not measured")
	} else if home := brokertest.RabbitMQHome(); home == "" {
		fmt.Fprintln(t.Output(), "rabbitmq-server is not installed (see CONTRIBUTING.md), and is not measured")
	} else {
		tlsPort := brokertest.FreePort(t)
		r := brokertest.StartRabbitMQWith(t, home, fmt.Sprintf(
			"listeners.ssl.1 = 127.0.0.1:%d\nssl_options.certfile = %s\nssl_options.keyfile = %s\nssl_options.verify = verify_none\n",
			tlsPort, cert, key))
		awaitPort(t, tlsPort)
		args = append(args, againstFlags(&r.OtherBroker, "rabbitmq", tlsPort)...)
	}
	if needsAMQP1 {
		fmt.Fprintln(t.Output(), "LavinMQ does not speak AMQP 1.0, and is not measured")
	} else if _, err := exec.LookPath("lavinmq"); err != nil {
		fmt.Fprintln(t.Output(), "lavinmq is not on the PATH, and is not measured")
	} else {
		tlsPort := brokertest.FreePort(t)
		r := startLavinMQ(t, fmt.Sprint("--amqps-port=", tlsPort), "--cert", cert, "--key", key, "--mqtts-port=-1")
		awaitPort(t, tlsPort)
		args = append(args, againstFlags(r, "lavinmq", tlsPort)...)
	}
	cmd := exec.Command(brokertest.Binary(t), append(args, flag.Args()...)...)
	cmd.Dir = filepath.Join("..", "..")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("millrace bench run: %v", err)
	}
}

// awaitPort waits until a port on loopback accepts connections.
func awaitPort(t *testing.T, port int) {
	t.Helper()
	brokertest.Eventually(t, fmt.Sprint("a listener on port ", port), func() bool {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		return err == nil && conn.Close() == nil
	})
}

// againstFlags returns the flags that make `millrace bench run` measure this
// broker.
func againstFlags(r *brokertest.OtherBroker, name string, tlsPort int) []string {
	value := fmt.Sprintf("%s=%s,tls=127.0.0.1:%d", name, r.URL, tlsPort)
	for _, pid := range r.PIDs {
		value += fmt.Sprintf(",pid=%d", pid)
	}
	return []string{"--against", value}
}

// startLavinMQ starts LavinMQ on loopback with its defaults and an empty
// folder, and waits until it responds.
func startLavinMQ(t testing.TB, flags ...string) *brokertest.OtherBroker {
	t.Helper()
	port := brokertest.FreePort(t)
	r := &brokertest.OtherBroker{Dir: t.TempDir(), URL: fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port)}
	config := ""
	if *benchSuite == "apps" { // without it, their rates would only show a delayed TCP ack
		config = "[main]\ntcp_nodelay = true\n"
	}
	r.Write(t, "lavinmq.ini", config) // overrides the system configuration
	r.Ended = r.Start(t, "lavinmq", append(flags, "--config=lavinmq.ini", "--data-dir=data", "--control-unix-path=control", "--log-level=warn", "--bind=127.0.0.1",
		fmt.Sprint("--amqp-port=", port), fmt.Sprint("--http-port=", brokertest.FreePort(t)), fmt.Sprint("--mqtt-port=", brokertest.FreePort(t)),
		fmt.Sprint("--metrics-http-port=", brokertest.FreePort(t)))...)
	if err := r.AwaitReady(port); err != nil {
		t.Fatalf("LavinMQ: %v\n%s", err, &r.Output)
	}
	return r
}
