package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// The test plants a password in bridges that run, fail and are refused, and searches everything that the broker and its tools print.
func TestBridgePasswordsShowNowhere(t *testing.T) {
	t.Parallel()
	const password = "planted-4f1c"
	site := brokertest.StartSite(t, nil, "--log-level", "debug")
	b := site.Millrace
	hexColumns := regexp.MustCompile(`\|\n\s*[0-9a-f ]+\|`) // between two lines of text in a hex dump
	check := func(what, text, has string) {
		t.Helper()
		text = hexColumns.ReplaceAllString(text, "")
		if at := strings.Index(text, password); at >= 0 {
			t.Errorf("%s shows the password: %.300s", what, text[max(0, at-200):])
		} else if !strings.Contains(text, has) {
			t.Errorf("%s does not mention %q: %.500s", what, has, text)
		}
	}
	run := func(has string, args ...string) {
		t.Helper()
		got := brokertest.Run(t, append(args, "--data", b.Dir)...)
		check(strings.Join(args[:2], " "), got.Stdout+got.Stderr, has)
	}
	get := func(path string) string { return site.API().Do(t, "GET", path, nil).Text }

	site.Put(t, "/api/users/carrier", map[string]any{"password": password, "tags": ""})
	site.Put(t, "/api/permissions/%2F/carrier", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
	events := listenTo(t, b, "amq.rabbitmq.event", "#")
	c := b.Connect(t)
	c.Declare("out", brokertest.QueueSpec{Durable: true})
	c.Declare("in", brokertest.QueueSpec{Durable: true})
	c.Must(c.ExchangeDeclare("linked", "fanout", true, false, false, false, nil))
	good, wrong := "amqp://carrier:"+password+"@"+site.AMQP, "amqp://nobody:"+password+"@"+site.AMQP+"?password="+password
	shovel := `{"src-uri": %q, "src-queue": "out", "dest-uri": %[1]q, "dest-queue": "in", "dest-add-forward-headers": true}`
	run("mover", "rabbitmqctl", "set_parameter", "shovel", "mover", fmt.Sprintf(shovel, good))
	run("%2F", "rabbitmqctl", "set_parameter", "shovel", "bad", fmt.Sprintf(shovel, "amqp://carrier:1/"+password+"@"+site.AMQP))
	site.SetParameter(t, "federation-upstream", "/", "refused", map[string]any{"uri": wrong, "reconnect-delay": 0})
	site.Put(t, "/api/policies/%2F/link", map[string]any{"pattern": "^linked$", "definition": map[string]any{"federation-upstream": "refused"}})
	c.SendMessage("", "out", brokertest.Persistent("moved"))
	check("a message", fmt.Sprint(c.Fetch("in").Headers), "x-shovelled")
	brokertest.Eventually(t, "the refused login", func() bool { return strings.Contains(get("/api/federation-links"), "ACCESS_REFUSED") })

	for path, has := range map[string]string{
		"/api/shovels": "mover", "/api/federation-links": "refused", "/api/bridges": "refused", "/api/connections": "carrier", "/api/attention": "",
		"/metrics/per-object": "mover", "/api/log/cat": "vhost_parameter.set", "/api/log/tail?lines=1000": "vhost_parameter.set",
	} {
		check(path, get(path), has)
	}
	run("mover", "bridge", "ls")
	run("mover", "rabbitmqctl", "shovel_status")
	run("refused", "rabbitmqctl", "federation_status")
	run("", "rabbitmqctl", "report")
	site.Put(t, "/api/global-parameters/last", map[string]any{"value": 1})
	seen := fmt.Sprint(until(t, events, func(d amqp.Delivery) bool { return d.Headers["name"] == "last" }))
	check("the events", seen, "amqp://carrier:****@")

	c.Disconnect()
	site.Kill()
	site.Start(t) // the new segment's snapshot has the parameters too
	check("the broker's log", b.Stderr.String()+b.Stdout.String(), "refused")
	if !strings.Contains(get("/api/definitions"), good) {
		t.Error("the export lacks the password")
	}
	run("vhost_parameter.set mover in vhost /, shovel", "audit", "--since", "1h")
	run("mover", "audit", "--json")
	for format, has := range map[string]string{"human": "vhost_parameter.set", "json": "vhost_parameter.set", "raw": "moved", "hex": "vhost_parameter.set"} {
		run(has, "log", "cat", "--output", format)
		run(has, "log", "tail", "--lines", "1000", "--output", format)
	}
	for _, line := range brokertest.LogCommand(t, b.Dir, "cat", "--json", "--kind", "topology") {
		if record, _, _ := strings.Cut(strings.TrimPrefix(line, `{"lsn":`), ","); strings.Contains(line, "mover") {
			run(record, "log", "explain", record)
			check("explain", get("/api/log/explain?record="+record), record)
		}
	}
	run("", "log", "search", "planted")
	check("the search", get("/api/search?text=planted"), "")
	if found := brokertest.LogCommand(t, b.Dir, "cat", "--body", password); len(found) > 0 {
		t.Errorf("a filter finds the password: %s", found)
	}
}
