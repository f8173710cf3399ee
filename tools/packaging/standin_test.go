//go:build linux

package packaging_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// wantStandIn uses the image as a compose file for RabbitMQ does, with the health checks that the manual lists.
func (i *image) wantStandIn() {
	t := i.m.t
	i.m.run("find", i.root+"/var/lib/millrace", "-mindepth", "1", "-delete")
	i.m.run("mount", "--bind", i.root+"/var/lib/rabbitmq", i.root+"/var/lib/rabbitmq")
	for name, text := range map[string]string{
		"rabbitmq.conf":    "load_definitions = /etc/rabbitmq/definitions.json",
		"conf.d/port.conf": "listeners.tcp.a = 5672\nlisteners.tcp.b = 5673",
		"definitions.json": `{"queues": [{"vhost": "/", "name": "defined", "durable": true}]}`,
	} {
		if err := os.WriteFile(i.m.path(i.root+"/etc/rabbitmq/"+name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	shell := func(script string) (string, error) {
		return i.m.try("env", i.inside([]string{"/bin/sh", "-c", script})...)
	}
	_, section, _ := strings.Cut(string(readFile(t, "../../docs/reference/container.md")), "## Health checks\n")
	checks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindString(section)
	if checks == "" {
		t.Fatal("the manual lists no health checks")
	}
	wantHealthy := func(want bool) {
		for check := range strings.Lines(checks) {
			if said, err := shell(check); (err == nil) != want {
				t.Errorf("%s: %v, want success: %t\n%s", check, err, want, said)
			}
		}
	}
	wantHealthy(false)
	i.start([]string{i.command[0], "bash", "-c", "rabbitmq-plugins enable rabbitmq_stream && rabbitmq-server"},
		"RABBITMQ_DEFAULT_USER=guest", "RABBITMQ_DEFAULT_PASS=guest")
	wantHealthy(true)
	conn, err := amqp.DialConfig("amqp://192.0.2.1:5673/", amqp.Config{Dial: i.m.dial})
	if err != nil {
		t.Fatal(err)
	}
	wantMessageCarried(t, conn)
	if said, err := shell("nc -z 127.0.0.1 5552 && test -d /var/lib/rabbitmq/millrace/log && rabbitmqctl list_queues | grep defined"); err != nil {
		t.Errorf("the plugin, the volume or the definitions are not used: %v\n%s", err, said)
	}
}

// Docker stops containers before a reboot. The broker then exits with 0, so on-failure would not start it again.
func TestComposeServicesStartAfterAReboot(t *testing.T) {
	for _, name := range []string{"container/compose.yaml", "container/cluster.yaml"} {
		for _, file := range readManifests(t, name) {
			for service := range file.at("services").value.(map[string]any) {
				if policy := file.text("services." + service + ".restart"); !slices.Contains([]string{"always", "unless-stopped"}, policy) {
					t.Errorf("%s: %s has the restart policy %s", name, service, policy)
				}
			}
		}
	}
}
