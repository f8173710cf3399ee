package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const exampleDefinitions = "../../docs/examples/definitions/definitions.json"

func TestDefinitionsSeedABroker(t *testing.T) { // AUTH-06
	brokertest.NeedsProcess(t)
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--definitions", exampleDefinitions)
	b.WantNoLogin(t) // guest
	check := func(b *brokertest.Broker) {
		t.Helper()
		c := b.As("operator", "change me", "shop").Connect(t)
		if err := c.ExchangeDeclarePassive("orders", "topic", true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		c.Send("orders", "shop.us.1", "m")
		c.Send("orders", "shop.nowhere", "lost")
		c.WantBodies("orders.us", "m")[0].Ack(false)
		c.WantBodies("dead", "lost")[0].Ack(false)
	}
	check(b)
	b = b.Restart(t, "--definitions", exampleDefinitions)
	check(b)
	b = b.Restart(t) // the definitions are stored in the data folder
	check(b)
}

func TestFaultyDefinitionsStopTheStart(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	for name, test := range map[string]struct{ file, want string }{
		"missing":     {"", "no such file or directory"},
		"not JSON":    {"{\n\"users\": [}", "definitions: d.json:2:11: invalid JSON: invalid character '}' looking for beginning of value"},
		"wrong value": {`{"queues":[{"vhost":"/","name":"q","arguments":{"x-max-length":"5"}}]}`, `definitions: d.json:1:64: queues[0].arguments.x-max-length: invalid arg`},
		"unknown vhost": {
			`{"users":[{"name":"u","password":"p"}],"queues":[{"vhost":"v","name":"q"}]}`,
			`definitions: d.json:1:50: queues[0]: virtual host "v" not found; add it to "vhosts"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			file := filepath.Join(dir, "d.json")
			if test.file != "" {
				check(t, os.WriteFile(file, []byte(test.file), 0o600))
			}
			args := brokertest.ServeArgs(filepath.Join(dir, "data"), "--definitions", file, "--log-level", "error")
			out, err := exec.Command(brokertest.Binary(t), args...).CombinedOutput()
			if err == nil {
				t.Fatal("the start was no failure")
			}
			if text := string(out); strings.Count(text, "\n") != 1 || !strings.HasPrefix(text, "millrace serve: ") || !strings.Contains(text, test.want) {
				t.Errorf("got %s, want one line with %s", text, test.want)
			}
			// Nothing was partly applied: without the file, the folder behaves like a
			// new one.
			b := brokertest.Start(t, filepath.Join(dir, "data"))
			b.Connect(t)
			b.As("u", "p", "/").WantNoLogin(t)
		})
	}
}

// The broker skips unsupported and unknown definitions at startup and logs
// them. In strict mode it refuses to start.
func TestSkippedDefinitionsAreNamedOrRefused(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "d.json")
	if err := os.WriteFile(file, []byte("\ufeff"+`{"rabbit_version":"3.13.7","vhosts":[{"name":"/","limits":[]}],
		"queues":[{"vhost":"/","name":"q","arguments":{"x-queue-type":"undefined","x-message_ttl":1}}],
		"exchanges":[{"vhost":"/","name":"y","type":"fanout"}],
		"bindings":[{"vhost":"/","source":"y","destination":"q","destination_type":"queue","routing_key":""},
			{"vhost":"/","source":"y","destination":"reply.1","destination_type":"queue","routing_key":""}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	wanted := []string{"x-message_ttl", "no queue 'reply.1'"}
	b := brokertest.Start(t, t.TempDir(), "--definitions", file)
	c := b.Connect(t)
	c.Send("y", "", "m")
	c.WantReady("q", 1)
	for _, text := range wanted {
		b.AwaitLog(t, text)
	}
	args := brokertest.ServeArgs(t.TempDir(), "--definitions", file, "--definitions-strict", "--log-level", "error")
	out, err := exec.Command(brokertest.Binary(t), args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), wanted[0]) {
		t.Errorf("strict: got %v, %s", err, out)
	}
}

func TestHangupReadsTheDefinitionsAgain(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "d.json")
	write := func(text string) {
		t.Helper()
		check(t, os.WriteFile(file, []byte(text), 0o600))
	}
	const ann = `{"name":"ann","password":"secret"}`
	const permission = `{"user":"ann","vhost":"/","configure":".*","write":".*","read":".*"}`
	write(`{"users":[` + ann + `],"permissions":[` + permission + `]}`)
	b := brokertest.Start(t, t.TempDir(), "--definitions", file)
	c := b.As("ann", "secret", "/").Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})

	write(`{"users":[` + ann + `,{"name":"bob","password":"b"}],"permissions":[` + permission + `,{"user":"bob","vhost":"/","configure":"","write":"","read":""}],
		"queues":[{"vhost":"/","name":"of the file"}],"policies":[{"vhost":"/","name":"p","pattern":"q","definition":{"max-length":1}}]}`)
	b.Hangup(t, "definitions applied")
	b.As("bob", "b", "/").Connect(t)
	c.SendAll("", "q", "a", "b")
	c.WantReady("q", 1)
	c.WantReady("of the file", 0)

	write(`{"users":[` + ann + `,"oops"]}`) // an invalid file changes nothing
	b.Hangup(t, "definitions not applied")
	if log := b.Stderr.String(); !strings.Contains(log, "d.json:1:46: users[1]: expected an object, got a string") {
		t.Errorf("the log does not say what is wrong:\n%s", log)
	}
	b.As("bob", "b", "/").Connect(t)

	write(`{"users":[` + ann + `],"permissions":[` + permission + `]}`) // bob and the policy are removed; the queue stays
	b.Hangup(t, "definitions applied")
	b.As("bob", "b", "/").WantNoLogin(t)
	c.SendAll("", "q", "c")
	c.WantReady("q", 2)
	c.WantReady("of the file", 0)
}

func TestABrokerWithDataStartsWithAnyDefinitions(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.Must(c.Confirm(false))
	c.SendConfirmed("", c.Declare("orders", brokertest.QueueSpec{Durable: true}), brokertest.Persistent("order"))
	c.Disconnect()
	for text, logged := range map[string]string{
		`{"users": [}`: "invalid JSON",
		`{"queues": [{"vhost": "/", "name": "orders", "durable": true, "arguments": {"x-max-length": 0}}]}`: "exists with other properties",
		`{"permissions": [{"user": "ann", "vhost": "/", "configure": "", "write": "", "read": ""}]}`:        "not found",
	} {
		b = b.Restart(t, "--definitions", writeTestFile(t, "d.json", text))
		brokertest.Eventually(t, logged+" in the log", func() bool { return strings.Contains(b.Stderr.String(), logged) })
		c = b.Connect(t)
		c.WantReady("orders", 1)
		c.Disconnect()
	}
}
