package e2e_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/platform"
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
	needsRabbitMQ4 := *benchSuite == "amqp1" || *benchSuite == "streams"
	if needsRabbitMQ4 && proc.RabbitMQ4Home() == "" {
		fmt.Fprintln(t.Output(), "RabbitMQ 4 is not installed (see internal/e2e/doc.go), and is not measured")
	} else if home := proc.RabbitMQHome(); home == "" {
		fmt.Fprintln(t.Output(), "rabbitmq-server is not installed (see internal/e2e/doc.go), and is not measured")
	} else {
		tlsPort, streamAddress := brokertest.FreePort(t), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
		var settings string
		var plugins []string
		if *benchSuite == "streams" {
			settings, plugins = "stream.listeners.tcp.1 = "+streamAddress+"\n", []string{"rabbitmq_stream"}
		}
		r := brokertest.StartRabbitMQWith(t, home, settings+fmt.Sprintf(
			"listeners.ssl.1 = 127.0.0.1:%d\nssl_options.certfile = %s\nssl_options.keyfile = %s\nssl_options.verify = verify_none\n",
			tlsPort, cert, key), plugins...)
		args = append(args, againstFlags(t, "rabbitmq", r.URL, tlsPort, r.EPMD, r.Nodes[0].Process)...)
		args[len(args)-1] += ",stream=" + streamAddress
	}
	if needsRabbitMQ4 {
		fmt.Fprintln(t.Output(), "LavinMQ does not speak this protocol, and is not measured")
	} else if _, err := exec.LookPath("lavinmq"); err != nil {
		fmt.Fprintln(t.Output(), "lavinmq is not on the PATH, and is not measured")
	} else {
		tlsPort := brokertest.FreePort(t)
		url, p := startLavinMQ(t, fmt.Sprint("--amqps-port=", tlsPort), "--cert", cert, "--key", key, "--mqtts-port=-1")
		args = append(args, againstFlags(t, "lavinmq", url, tlsPort, p)...)
	}
	cmd := exec.Command(brokertest.Binary(t), append(args, flag.Args()...)...)
	cmd.Dir = filepath.Join("..", "..")
	cmd.SysProcAttr = platform.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("millrace bench run: %v", err)
	}
}

// againstFlags waits for a broker's TLS port, and returns the flags that make `millrace bench run` measure that broker.
func againstFlags(t *testing.T, name, url string, tlsPort int, processes ...*proc.Process) []string {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", tlsPort)
	if err := processes[len(processes)-1].AwaitPort(t.Context(), address); err != nil {
		t.Fatal(err)
	}
	value := fmt.Sprintf("%s=%s,tls=%s", name, url, address)
	for _, p := range processes {
		value += fmt.Sprintf(",pid=%d", p.PID())
	}
	return []string{"--against", value}
}

// startLavinMQ starts LavinMQ on loopback with its defaults and an empty
// folder, and waits until it responds.
func startLavinMQ(t testing.TB, flags ...string) (url string, p *proc.Process) {
	t.Helper()
	port := brokertest.FreePort(t)
	dir, address := t.TempDir(), fmt.Sprint("127.0.0.1:", port)
	config := ""
	if *benchSuite == "apps" { // without it, their rates would only show a delayed TCP ack
		config = "[main]\ntcp_nodelay = true\n"
	}
	if err := os.WriteFile(filepath.Join(dir, "lavinmq.ini"), []byte(config), 0o600); err != nil { // overrides the system configuration
		t.Fatal(err)
	}
	cmd := exec.Command("lavinmq", append(flags, "--config=lavinmq.ini", "--data-dir=data", "--control-unix-path=control", "--log-level=warn", "--bind=127.0.0.1",
		fmt.Sprint("--amqp-port=", port), fmt.Sprint("--http-port=", brokertest.FreePort(t)), fmt.Sprint("--mqtt-port=", brokertest.FreePort(t)),
		fmt.Sprint("--metrics-http-port=", brokertest.FreePort(t)))...)
	cmd.Dir = dir
	p = brokertest.StartProcess(t, cmd)
	if err := p.AwaitAMQP(t.Context(), address); err != nil {
		t.Fatalf("LavinMQ: %v", err)
	}
	return "amqp://guest:guest@" + address + "/", p
}
