package brokertest

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// RabbitMQ is a private RabbitMQ node with its own name, ports, folders and epmd. It is not reachable from other
// machines.
type RabbitMQ struct {
	OtherBroker
	API string // URL of the management API
	Ctl string // the administration command

	home string
	port int
}

// rabbitMQPlugins lists the plugins whose exchanges and exchange types Millrace also provides.
var rabbitMQPlugins = []string{
	"rabbitmq_consistent_hash_exchange", "rabbitmq_random_exchange", "rabbitmq_sharding", "rabbitmq_recent_history_exchange",
	"rabbitmq_federation", "rabbitmq_management", "rabbitmq_event_exchange", "rabbitmq_jms_topic_exchange",
}

// RabbitMQHome returns the folder of the RabbitMQ to compare with, or "" if none is installed. It prefers the
// installation that rabbitmq-server on the PATH belongs to, such as conda-forge's, to Debian's. Debian's wrappers on the
// PATH require a dedicated user; the scripts in the returned folder do not.
func RabbitMQHome() string {
	if script, err := exec.LookPath("rabbitmq-server"); err == nil {
		if script, err = filepath.EvalSymlinks(script); err == nil {
			if home := filepath.Dir(filepath.Dir(script)); RabbitMQVersion(home) != "" {
				return home
			}
		}
	}
	homes, _ := filepath.Glob("/usr/lib/rabbitmq/lib/rabbitmq_server-*")
	if len(homes) == 0 {
		return ""
	}
	return slices.Max(homes)
}

// RabbitMQ4Home is like RabbitMQHome, for tests whose expected answers are those of RabbitMQ 4.2. It returns "" for an older version.
func RabbitMQ4Home() string {
	if home := RabbitMQHome(); home != "" && !strings.HasPrefix(RabbitMQVersion(home), "3.") {
		return home
	}
	return ""
}

// RabbitMQVersion returns the version that is installed in home, such as "4.2.5", or "" if there is none.
func RabbitMQVersion(home string) string {
	found, _ := filepath.Glob(filepath.Join(home, "plugins", "rabbit-[0-9]*"))
	if len(found) == 0 {
		return ""
	}
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(found[0]), "rabbit-"), ".ez")
}

// IsRabbitMQ4 reports whether b is RabbitMQ 4.0 or later, by the properties that it sends to clients.
func (b *Broker) IsRabbitMQ4(t testing.TB) bool {
	t.Helper()
	if !b.External() {
		return false
	}
	conn, err := amqp.Dial(b.URL)
	if err != nil {
		t.Errorf("ask for the broker's version: %v", err)
		return false
	}
	defer conn.Close()
	version, _ := conn.Properties["version"].(string)
	return conn.Properties["product"] == "RabbitMQ" && !strings.HasPrefix(version, "3.")
}

// StartRabbitMQ starts a node in an empty folder and returns once it responds. The node is killed when the test ends.
func StartRabbitMQ(t testing.TB, home string) *RabbitMQ {
	t.Helper()
	return StartRabbitMQWith(t, home, "")
}

// StartRabbitMQWith is like StartRabbitMQ, with extra configuration lines and the plugins they need.
func StartRabbitMQWith(t testing.TB, home, settings string, plugins ...string) *RabbitMQ {
	t.Helper()
	r := &RabbitMQ{OtherBroker: OtherBroker{Dir: t.TempDir()}}
	port, management, distribution, epmd := FreePort(t), FreePort(t), FreePort(t), FreePort(t)
	r.home, r.port = home, port
	r.URL = fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port)
	r.API = fmt.Sprint("http://127.0.0.1:", management)
	r.Write(t, "rabbitmq.conf", fmt.Sprintf("listeners.tcp.1 = 127.0.0.1:%d\nlog.file.level = warning\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n%s",
		port, management, settings))
	r.Write(t, "enabled_plugins", "["+strings.Join(append(pluginsIn(home), plugins...), ",")+"].\n")
	r.env = append(os.Environ(),
		"HOME="+r.Dir,             // for the Erlang cookie
		"RUNNING_UNDER_SYSTEMD=1", // makes the script exec the broker
		fmt.Sprintf("RABBITMQ_NODENAME=compat%d@localhost", port),
		fmt.Sprintf("RABBITMQ_DIST_PORT=%d", distribution),
		"ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprintf("ERL_EPMD_PORT=%d", epmd),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_CONFIG_FILE="+filepath.Join(r.Dir, "rabbitmq.conf"),
		"RABBITMQ_CONF_ENV_FILE="+filepath.Join(r.Dir, "none"),
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(r.Dir, "enabled_plugins"),
		"RABBITMQ_MNESIA_BASE="+filepath.Join(r.Dir, "mnesia"),
		"RABBITMQ_LOG_BASE="+filepath.Join(r.Dir, "log"),
		"RABBITMQ_PID_FILE="+filepath.Join(r.Dir, "pid"),
	)
	r.Ctl = filepath.Join(r.Dir, "ctl")
	r.Write(t, "ctl", fmt.Sprintf("#!/bin/sh\nexport HOME='%s' RABBITMQ_NODENAME=compat%d@localhost ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=%d\nexec '%s' -q \"$@\"\n",
		r.Dir, port, epmd, filepath.Join(home, "sbin", "rabbitmqctl")))
	if err := os.Chmod(r.Ctl, 0o700); err != nil {
		t.Fatal(err)
	}
	r.Start(t, "epmd", "-address", "127.0.0.1", "-port", fmt.Sprint(epmd))
	Eventually(t, "epmd", func() bool { // otherwise the broker starts an epmd that outlives the test
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", epmd))
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
	if err := r.launch(t); err != nil {
		t.Fatal(err)
	}
	return r
}

// launch starts the node on its folder and waits until it responds. The node is killed when the test ends.
func (r *RabbitMQ) launch(t testing.TB) error {
	r.Ended = r.Start(t, filepath.Join(r.home, "sbin", "rabbitmq-server"))
	if err := r.AwaitReady(r.port); err != nil {
		return fmt.Errorf("RabbitMQ of %s: %w\n%s", r.home, err, &r.Output)
	}
	return nil
}

// kill sends SIGKILL to the node, which must be running, and waits for it to exit. Its epmd keeps running.
func (r *RabbitMQ) kill() {
	_ = syscall.Kill(r.PIDs[len(r.PIDs)-1], syscall.SIGKILL)
	<-r.Ended
}

// pluginsIn returns the rabbitMQPlugins that are installed in home.
func pluginsIn(home string) []string {
	return slices.DeleteFunc(slices.Clone(rabbitMQPlugins), func(name string) bool {
		found, _ := filepath.Glob(filepath.Join(home, "plugins", name+"-*"))
		return len(found) == 0
	})
}

// FirstLine returns the first non-blank line of text.
func FirstLine(text []byte) string {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			return string(line)
		}
	}
	return ""
}
