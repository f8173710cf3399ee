package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// wantDial connects. If want is not empty, it expects a client or server error
// with that text.
func wantDial(t *testing.T, url string, config amqp.Config, want string) {
	t.Helper()
	conn, err := amqp.DialConfig(url, config)
	if err == nil {
		conn.Close()
	}
	got := ""
	var reply *amqp.Error
	switch {
	case errors.As(err, &reply):
		got = reply.Reason
	case err != nil:
		got = err.Error()
	}
	if got != want {
		t.Errorf("dial: got %q, want %q", got, want)
	}
}

func TestFirstUserIsSaidByFlags(t *testing.T) { // AUTH-06
	t.Parallel()
	brokertest.NeedsProcess(t)
	const password = "pässwörd ☂"
	b := brokertest.Start(t, t.TempDir(), "--default-user", "änn", "--default-pass", password, "--default-vhost", "/shop/a")
	try := func(user, password, vhost, want string) {
		t.Helper()
		wantDial(t, b.As(user, password, vhost).URL, amqp.Config{}, want)
	}
	try("änn", password, "/shop/a", "")
	try("änn", "guest", "/shop/a", amqp.ErrCredentials.Reason)
	try("änn", "", "/shop/a", amqp.ErrCredentials.Reason)
	try("guest", "guest", "/shop/a", amqp.ErrCredentials.Reason)
	try("änn", password, "/", "NOT_ALLOWED - vhost / not found")
	amqplain := amqp.Config{SASL: []amqp.Authentication{&amqp.AMQPlainAuth{Username: "änn", Password: password}}}
	wantDial(t, b.As("", "", "/shop/a").URL, amqplain, "")
	b = b.Restart(t, "--default-user", "bob", "--default-pass", "guest", "--default-vhost", "/") // users already exist, so the flags are ignored
	try("änn", password, "/shop/a", "")
	try("bob", "guest", "/shop/a", amqp.ErrCredentials.Reason)
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	try("änn", password, "/shop/a", "")
}

func TestPasswordComesFromTheEnvironment(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Setenv("MILLRACE_DEFAULT_PASS", "secret")
	b := brokertest.Start(t, t.TempDir())
	wantDial(t, b.As("guest", "secret", "/").URL, amqp.Config{}, "")
	wantDial(t, b.As("guest", "guest", "/").URL, amqp.Config{}, amqp.ErrCredentials.Reason)
}

func TestFirstUserComesFromTheVariablesOfRabbitMQ(t *testing.T) { // AUTH-06
	brokertest.NeedsProcess(t)
	t.Setenv("RABBITMQ_DEFAULT_USER", "ann")
	t.Setenv("RABBITMQ_DEFAULT_PASS", "s:cret")
	t.Setenv("RABBITMQ_DEFAULT_VHOST", "shop")
	b := brokertest.Start(t, t.TempDir())
	wantDial(t, b.As("ann", "s:cret", "shop").URL, amqp.Config{}, "")
	wantDial(t, b.As("guest", "guest", "shop").URL, amqp.Config{}, amqp.ErrCredentials.Reason)
	wantDial(t, b.As("ann", "s:cret", "/").URL, amqp.Config{}, "NOT_ALLOWED - vhost / not found")

	// Flags are specific to Millrace, so they take precedence.
	b = brokertest.Start(t, t.TempDir(), "--default-user", "guest", "--default-pass", "guest", "--default-vhost", "/")
	wantDial(t, b.As("guest", "guest", "/").URL, amqp.Config{}, "")
}

func TestLimitsOfTheNode(t *testing.T) { // LIM-03
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--max-connections", "2", "--max-channels", "3", "--max-consumers-per-channel", "1",
		"--max-queues", "1", "--max-exchanges", "8")
	first, second := b.Connect(t), b.Connect(t)
	wantDial(t, b.URL, amqp.Config{}, "NOT_ALLOWED - connection refused: node connection limit (2) is reached")
	first.Declare("q", brokertest.QueueSpec{})
	_, err := first.NewChannel().QueueDeclare("r", false, false, false, false, nil)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - cannot declare queue 'r': queue limit in cluster (1) is reached")
	first.Must(first.ExchangeDeclare("x", "fanout", false, false, false, false, nil))
	brokertest.WantError(t, first.ExchangeDeclare("y", "fanout", false, false, false, false, nil),
		406, "PRECONDITION_FAILED - cannot declare exchange 'y' in vhost '/': exchange limit of 8 is reached")
	_, err = second.Consume("q", "one", false, false, false, false, nil)
	second.Must(err)
	_, _ = second.Consume("q", "two", false, false, false, false, nil)
	second.WantConnectionClosed(530, "NOT_ALLOWED - reached maximum (1) of consumers per channel")
	third := b.Connect(t) // below the limit again
	third.NewChannel()
	third.NewChannel()
	if _, err := third.Conn.Channel(); err == nil {
		t.Error("a channel too many is open")
	}
	third.WantConnectionClosed(530, "NOT_ALLOWED - number of channels opened on node 'millrace@localhost' has reached the maximum allowed limit of 3")
}

// Checks the permissions of users defined in a file, and how a change to the
// file affects connected clients.
func TestPermissionsOfConnectedClients(t *testing.T) { // AUTH-01, AUTH-03, AUTH-04, LIM-01
	t.Parallel()
	brokertest.NeedsProcess(t)
	file := filepath.Join(t.TempDir(), "d.json")
	write := func(users, permissions string) {
		t.Helper()
		text := `{"vhosts": [{"name": "shop"}], "users": [` + users + `], "permissions": [` + permissions + `],
			"topic_permissions": [{"user": "ann", "vhost": "shop", "exchange": "amq.topic", "write": "^{username}[.]", "read": ".*"}],
			"parameters": [{"component": "vhost-limits", "vhost": "shop", "name": "limits", "value": {"max-queues": 1}}]}`
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const (
		ann        = `{"name": "ann", "password": "a", "tags": []}`
		bob        = `{"name": "bob", "password": "b", "tags": []}`
		permission = `{"user": "ann", "vhost": "shop", "configure": "^ann", "write": "^(ann|amq.topic)", "read": "^ann"}`
		ofBob      = `{"user": "bob", "vhost": "shop", "configure": "", "write": "", "read": ".*"}`
	)
	write(ann+", "+bob, permission+", "+ofBob)
	b := brokertest.Start(t, t.TempDir(), "--definitions", file)
	c, watcher := b.As("ann", "a", "shop").Connect(t), b.As("bob", "b", "shop").Connect(t)
	refused := func(what string) string {
		return "ACCESS_REFUSED - " + what + " in vhost 'shop' refused for user 'ann'"
	}

	c.Declare("ann.q", brokertest.QueueSpec{Durable: true})
	_, err := c.NewChannel().QueueDeclare("ann.r", false, false, false, false, nil)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - cannot declare queue 'ann.r': queue limit in vhost 'shop' (1) is reached")
	_, err = c.NewChannel().QueueDeclare("bob.q", false, false, false, false, nil)
	brokertest.WantError(t, err, 403, refused("configure access to queue 'bob.q'"))
	_, err = c.NewChannel().QueueDeclarePassive("bob.q", false, false, false, false, nil)
	brokertest.WantError(t, err, 403, refused("access to queue 'bob.q'"))
	_, _, err = c.NewChannel().Get("bob.q", true)
	brokertest.WantError(t, err, 403, refused("read access to queue 'bob.q'"))
	brokertest.WantError(t, c.NewChannel().QueueBind("ann.q", "k", "bob.x", false, nil), 403, refused("read access to exchange 'bob.x'"))
	publisher := c.NewChannel()
	publisher.Send("amq.topic", "ann.x", "yes")
	publisher.Send("amq.topic", "bob.x", "no")
	publisher.WantClosed(403, refused("write access to topic 'bob.x' in exchange 'amq.topic'"))
	publisher = c.NewChannel()
	publisher.Send("", "ann.q", "no")
	publisher.WantClosed(403, refused("write access to exchange 'amq.default'"))

	more := strings.Replace(permission, "^(ann|", "^(ann|amq.default|", 1)
	write(ann+", "+bob, more+", "+ofBob)
	b.Hangup(t, "definitions applied")
	c.Send("", "ann.q", "now")
	c.WantBodies("ann.q", "now")
	write(ann, permission)
	b.Hangup(t, "definitions applied")
	watcher.WantConnectionClosed(320, "CONNECTION_FORCED - user 'bob' is deleted")
	c.Send("", "ann.q", "no more")
	c.WantClosed(403, refused("write access to exchange 'amq.default'"))
}
