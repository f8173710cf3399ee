//go:build linux

package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// laterVersion is the same package as an upgrade to another version.
func laterVersion(t testing.TB, deb, from, to string) string {
	t.Helper()
	dir, later := filepath.Join(t.TempDir(), "root"), filepath.Join(t.TempDir(), "later.deb")
	run(t, "dpkg-deb", "--raw-extract", deb, dir)
	control := filepath.Join(dir, "DEBIAN", "control")
	text, err := os.ReadFile(control)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), "Version: "+from+"\n", "Version: "+to+"\n", 1)
	if changed == string(text) {
		t.Fatalf("the package is not of version %s:\n%s", from, text)
	}
	if err := os.WriteFile(control, []byte(changed), 0o644); err != nil {
		t.Fatal(err)
	}
	run(t, "dpkg-deb", "--root-owner-group", "-Znone", "--build", dir, later)
	return later
}

func run(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// install has dpkg install a package in the machine.
func (m *machine) install(deb string) {
	m.t.Helper()
	data, err := os.ReadFile(deb)
	if err == nil {
		err = os.WriteFile(m.path("/root/package.deb"), data, 0o644)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	m.run("dpkg", "--install", "/root/package.deb")
}

// withChannel does something as a client of the machine's broker.
func (m *machine) withChannel(do func(*amqp.Channel) error) {
	m.t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@127.0.0.1:5672/", amqp.Config{Dial: m.dial})
	if err != nil {
		m.t.Fatal(err)
	}
	defer conn.Close()
	channel, err := conn.Channel()
	if err == nil {
		err = do(channel)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) publish(body string) {
	m.t.Helper()
	m.withChannel(func(c *amqp.Channel) error {
		if _, err := c.QueueDeclare("kept", true, false, false, false, nil); err != nil {
			return err
		}
		if err := c.Confirm(false); err != nil {
			return err
		}
		confirm, err := c.PublishWithDeferredConfirm("", "kept", true, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
		if err == nil && !confirm.Wait() {
			m.t.Error("the message is refused")
		}
		return err
	})
}

// wantMessage expects that the message is still there, and leaves it.
func (m *machine) wantMessage(body string) {
	m.t.Helper()
	m.withChannel(func(c *amqp.Channel) error {
		got, ok, err := c.Get("kept", false)
		if err == nil && (!ok || string(got.Body) != body) {
			m.t.Errorf("the queue has %q, want %q", got.Body, body)
		}
		return err
	})
}

func TestTheDebianPackageKeepsMessages(t *testing.T) {
	m := startMachine(t)
	deb := release(t).deb

	m.install(deb)
	if state := m.run("systemctl", "is-active", "millrace"); state != "active" { // after READY=1
		t.Errorf("the service is %s", state)
	}
	if got := m.run("millrace", "version"); got != "millrace 1.2.0-rc1" {
		t.Errorf("installed is %q", got)
	}
	if said := m.run("systemd-analyze", "verify", "millrace.service"); said != "" {
		t.Errorf("systemd finds fault with the unit:\n%s", said)
	}
	if said, err := m.try("systemd-analyze", "security", "--threshold=20", "--no-pager", "millrace.service"); err != nil {
		t.Errorf("the unit permits more than it did:\n%s", said)
	}
	m.run("man", "--where", "millrace-serve")
	m.publish("before")
	m.run("ln", "-s", "/usr/bin/millrace", "/usr/local/bin/rabbitmqctl")
	if queues := m.run("/usr/local/bin/rabbitmqctl", "list_queues"); !strings.Contains(queues, "kept") {
		t.Errorf("a linked rabbitmqctl lists:\n%s", queues)
	}
	m.wantLogCommandsToFindTheService()
	if mode := m.run("stat", "--format=%a %U:%G", "/etc/millrace/millrace.conf"); mode != "640 root:millrace" {
		t.Errorf("the settings, in which passwords may stand, are %s", mode)
	}
	m.run("sh", "-euc", "echo 'max-queues = 3' >>/etc/millrace/millrace.conf")
	m.run("systemctl", "reload", "millrace")

	process := m.run("systemctl", "show", "--property=MainPID", "millrace")
	m.install(laterVersion(t, deb, "1.2.0~rc1", "1.2.0"))
	if m.run("systemctl", "show", "--property=MainPID", "millrace") == process {
		t.Error("after an upgrade the old version still runs")
	}
	m.wantMessage("before")
	m.run("grep", "max-queues = 3", "/etc/millrace/millrace.conf")

	m.run("systemctl", "kill", "--signal=SIGABRT", "millrace") // Go then exits with status 2, as after a fatal error
	m.eventually("the restart after a crash", func() bool {
		state := m.run("systemctl", "show", "--property=NRestarts,ActiveState", "millrace")
		return strings.Contains(state, "NRestarts=1") && strings.Contains(state, "ActiveState=active")
	})
	m.wantMessage("before")

	m.run("dpkg", "--remove", "millrace")
	if state, _ := m.try("systemctl", "is-active", "millrace"); state == "active" {
		t.Error("a removed broker still runs")
	}
	m.install(deb)
	m.wantMessage("before")

	if said := m.run("dpkg", "--purge", "millrace"); !strings.Contains(said, "messages in /var/lib/millrace are kept") {
		t.Errorf("a purge does not say that messages are kept:\n%s", said)
	}
	if _, err := os.Stat(m.path("/etc/millrace/millrace.conf")); err == nil {
		t.Error("a purge leaves the settings")
	}
	m.install(deb)
	m.wantMessage("before")
}

func (m *machine) wantLogCommandsToFindTheService() {
	m.t.Helper()
	for line, want := range map[string]string{
		"millrace log search before":                               "Found 1 message",
		"millrace log stat":                                        "kept",
		"millrace replay --dry-run":                                "kept",
		"millrace backup - >/dev/null":                             "records 1 to",
		"millrace log compact":                                     "add --data /var/lib/millrace",
		"millrace log verify --repair":                             "add --data /var/lib/millrace",
		"runuser -u nobody millrace log ls":                        "use sudo",
		"MILLRACE_URL=http://localhost:15672 millrace log ls":      "queue kept",
		"MILLRACE_URL=http://localhost:15672 millrace log compact": "(MILLRACE_URL); run it on",
	} {
		if said, _ := m.try("sh", "-c", "exec 2>&1; cd /; "+line); !strings.Contains(said, want) {
			m.t.Errorf("%s does not print %q:\n%s", line, want, said)
		}
	}
}
