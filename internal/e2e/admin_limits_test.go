package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// startShared starts a broker with the virtual host shop, where ann and bob
// have full permissions.
func startShared(t *testing.T, flags ...string) (b, ann, bob *brokertest.Broker) {
	t.Helper()
	brokertest.NeedsProcess(t)
	const all = `"vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"`
	users := writeFile(t, `{"vhosts": [{"name": "/"}, {"name": "shop"}],
		"users": [{"name": "guest", "password": "guest", "tags": "administrator"}, {"name": "ann", "password": "ann"}, {"name": "bob", "password": "bob"}],
		"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}, {"user": "ann", `+all+`}, {"user": "bob", `+all+`}]}`)
	b = brokertest.Start(t, t.TempDir(), append(flags, "--definitions", users)...)
	return b, b.As("ann", "ann", "shop"), b.As("bob", "bob", "shop")
}

// writeFile creates a file that is removed after the test.
func writeFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file.json")
	check(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// publishFlood publishes numbered messages as fast as the client can, and returns when all are confirmed.
func publishFlood(c *brokertest.Client, queue string, messages int, body string) {
	c.T.Helper()
	c.ConfirmMode()
	var last *amqp.DeferredConfirmation
	for i := range messages {
		confirm, err := c.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: fmt.Appendf(nil, "%d %s", i, body)})
		c.Must(err)
		last = confirm
	}
	c.WantConfirmed(last)
}

// wantNumbers checks that a queue has the messages of publishFlood, each once
// and in order.
func wantNumbers(c *brokertest.Client, queue string, messages int) {
	c.T.Helper()
	c.WantReady(queue, messages)
	for i := range messages {
		m, ok, err := c.Get(queue, true)
		c.Must(err)
		if number, _, _ := strings.Cut(string(m.Body), " "); !ok || number != fmt.Sprint(i) {
			c.T.Fatalf("message %d is %q", i, m.Body)
		}
	}
}

func TestPublishLimitsSlowDownWhoExceedsThemAndNobodyElse(t *testing.T) { // LIM-02
	t.Parallel()
	for name, c := range map[string]struct{ limit, whose, body string }{
		"messages of a user":       {"max-publish-rate 300", "--user ann", "m"},
		"bytes of a virtual host":  {"max-publish-bytes 300000", "--vhost shop", strings.Repeat("m", 996)},
		"messages, by definitions": {"max-publish-rate 300", "", "m"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, ann, _ := startShared(t)
			if c.whose == "" {
				b.Operate(t, "definitions", "import", writeFile(t,
					`{"parameters": [{"component": "vhost-limits", "vhost": "shop", "name": "limits", "value": {"max-publish-rate": 300}}]}`))
			} else {
				b.Operate(t, append(strings.Fields("limits set "+c.limit), strings.Fields(c.whose)...)...)
			}
			heavy, other := ann.Connect(t), b.Connect(t) // other uses the virtual host /
			told := heavy.Conn.NotifyBlocked(make(chan amqp.Blocking, 1))
			queue, mine := heavy.Declare("q", brokertest.QueueSpec{Durable: true}), other.Declare("mine", brokertest.QueueSpec{Durable: true})

			const messages = 1200 // the first second's worth is a free burst
			start, done := time.Now(), make(chan time.Duration)
			go func() {
				publishFlood(heavy, queue, messages, c.body)
				done <- time.Since(start)
			}()
			brokertest.Eventually(t, "a connection that is held back", func() bool {
				var row struct {
					State string
					By    string `json:"millrace_held_back_by"`
				}
				for line := range strings.Lines(b.Operate(t, "connection", "ls", "--json", "--vhost", "shop")) {
					if err := json.Unmarshal([]byte(line), &row); err != nil {
						t.Fatal(err)
					}
				}
				return row.State == "flow" && strings.HasPrefix(row.By, c.limit+" of ")
			})
			if got := b.Operate(t, "attention"); !strings.Contains(got, c.limit+" of ") {
				t.Errorf("attention does not tell of the limit:\n%s", got)
			}
			otherStart := time.Now()
			publishFlood(other, mine, messages, c.body)
			others := time.Since(otherStart)
			const limited = 2900 * time.Millisecond // the least that the flood takes under the limit
			if took := <-done; took < limited {
				t.Errorf("%d messages were confirmed after %v", messages, took)
			}
			if others >= limited {
				t.Errorf("who has no limit needed %v, as long as who has one", others)
			}
			if len(told) > 0 {
				t.Error("the client was told that it is blocked")
			}
			wantNumbers(heavy, queue, messages)
		})
	}
}

func TestLimitOfZeroHoldsPublishersUntilItIsChanged(t *testing.T) { // LIM-02
	t.Parallel()
	b, ann, bob := startShared(t)
	publisher, consumer := ann.Connect(t), bob.Connect(t)
	queue := publisher.Declare("q", brokertest.QueueSpec{Durable: true})
	deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
	consumer.Must(err)
	b.Operate(t, "limits", "set", "max-publish-rate", "0", "--user", "ann")
	publisher.SendAll("", queue, "is taken in", "waits")
	consumer.Must(brokertest.Await(t, "the first", deliveries).Value.Ack(false))
	consumer.SendAll("", queue, "from bob")
	if got := brokertest.Await(t, "bob's message", deliveries); string(got.Value.Body) != "from bob" {
		t.Errorf("%q was delivered", got.Value.Body)
	}
	b.Operate(t, "limits", "clear", "max-publish-rate", "--user", "ann")
	if got := brokertest.Await(t, "what has waited", deliveries); string(got.Value.Body) != "waits" {
		t.Errorf("%q was delivered", got.Value.Body)
	}
}

// LIM-01, LIM-02: checks each count limit, the error that the client sees, and
// that other clients are unaffected.
func TestLimitsOfUsersAndVirtualHosts(t *testing.T) {
	t.Parallel()
	b, ann, bob := startShared(t)
	a, other := ann.Connect(t), bob.Connect(t)
	a.Declare("q", brokertest.QueueSpec{})
	for _, c := range []struct {
		limit, whose, number string
		exceed               func() error
		want                 string
	}{
		{
			"max-connections", "--user=ann", "1", func() error { _, err := amqp.Dial(ann.URL); return err },
			"NOT_ALLOWED - connection refused for user 'ann': user connection limit (1) is reached",
		},
		{
			"max-connections", "--vhost=shop", "2", func() error { _, err := amqp.Dial(ann.URL); return err },
			"NOT_ALLOWED - access to vhost 'shop' refused for user 'ann': connection limit (2) is reached",
		},
		{
			"max-queues", "--vhost=shop", "1",
			func() error { _, err := a.NewChannel().QueueDeclare("r", false, false, false, false, nil); return err },
			"PRECONDITION_FAILED - cannot declare queue 'r': queue limit in vhost 'shop' (1) is reached",
		},
		{
			"max-queues", "--user=ann", "1",
			func() error { _, err := a.NewChannel().QueueDeclare("r", false, false, false, false, nil); return err },
			"PRECONDITION_FAILED - cannot declare queue 'r': queue limit of user 'ann' (1) is reached",
		},
		{
			"max-channels", "--user=ann", "1", func() error { _, err := a.Conn.Channel(); return closeOf(t, a, err) },
			"NOT_ALLOWED - number of channels opened for user 'ann' has reached the maximum allowed user limit of 1",
		},
		{
			"max-channels", "--vhost=shop", "2", func() error { _, err := a.Conn.Channel(); return closeOf(t, a, err) },
			"NOT_ALLOWED - number of channels opened in vhost 'shop' has reached the maximum allowed limit of 2",
		},
	} {
		b.Operate(t, "limits", "set", c.limit, c.number, c.whose)
		err := c.exceed()
		code := 530
		if strings.HasPrefix(c.want, "PRE") {
			code = 406
		}
		brokertest.WantError(t, err, code, c.want)
		b.Operate(t, "limits", "clear", c.limit, c.whose)
		if a.Conn.IsClosed() {
			a = ann.Connect(t)
		}
		other.SendAll("", "q", "still here")
		other.WantBodies("q", "still here")[0].Ack(false)
	}
}

// Queues still count against their owner after a restart, with or without the
// index.
func TestQueuesOfAUserAreCountedAcrossRestarts(t *testing.T) { // LIM-02
	t.Parallel()
	b, ann, bob := startShared(t)
	a := ann.Connect(t)
	for _, name := range []string{"kept 1", "kept 2", "deleted"} {
		a.Declare(name, brokertest.QueueSpec{Durable: true})
	}
	a.Declare("transient", brokertest.QueueSpec{})
	other := bob.Connect(t)
	other.Declare("of bob", brokertest.QueueSpec{Durable: true})
	b.Operate(t, "limits", "set", "max-queues", "3", "--user", "ann")
	refused := func(name string) {
		t.Helper()
		_, err := ann.Connect(t).QueueDeclare(name, true, false, false, false, nil)
		brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - cannot declare queue '"+name+"': queue limit of user 'ann' (3) is reached")
	}
	refused("one more")
	a.Declare("kept 1", brokertest.QueueSpec{Durable: true}) // already exists

	for _, without := range []string{"", "index"} {
		b.Stop()
		if without != "" {
			if err := os.RemoveAll(filepath.Join(b.Dir, without)); err != nil {
				t.Fatal(err)
			}
		}
		b = brokertest.Start(t, b.Dir)
		ann, bob = b.As("ann", "ann", "shop"), b.As("bob", "bob", "shop")
		refused("one more") // the transient queue is gone, leaving three
		bob.Connect(t).Declare("of bob "+without, brokertest.QueueSpec{Durable: true})
		if without == "" {
			c := bob.Connect(t) // frees ann's quota even though bob deletes it
			_, err := c.QueueDelete("deleted", false, false, false)
			c.Must(err)
			ann.Connect(t).Declare("room again", brokertest.QueueSpec{Durable: true})
		}
	}
}

// closeOf returns the server's reason for closing the connection when err says
// only that it is closed.
func closeOf(t *testing.T, c *brokertest.Client, err error) error {
	if err == nil {
		return nil
	}
	return brokertest.ErrorOf(brokertest.Await(t, "connection.close", c.Closed))
}

func TestLoginsWaitAfterOthersFromTheirAddressHaveFailed(t *testing.T) { // ERR-10
	t.Parallel()
	b, ann, _ := startShared(t)
	open := ann.Connect(t) // open connections are unaffected
	queue := open.Declare("q", brokertest.QueueSpec{})
	var guesses sync.WaitGroup
	for i := range 6 {
		guesses.Go(func() {
			wantDial(t, b.As(fmt.Sprint("user", i), "guess", "shop").URL, amqp.Config{}, amqp.ErrCredentials.Reason)
		})
	}
	guesses.Wait()
	login := func() time.Duration {
		start := time.Now()
		wantDial(t, ann.URL, amqp.Config{}, "")
		return time.Since(start)
	}
	if took := login(); took < time.Second {
		t.Errorf("the login after six failures took %v", took)
	}
	if took := login(); took >= time.Second {
		t.Errorf("the login after a success took %v", took)
	}
	open.SendAll("", queue, "m")
	open.WantReady(queue, 1)
}

func TestFullVirtualHostHoldsItsPublishersUntilConsumersMakeRoom(t *testing.T) {
	t.Parallel()
	b, ann, bob := startShared(t)
	b.Operate(t, "limits", "set", "max-stored-bytes", "100000", "--vhost", "shop")
	publisher, consumer, elsewhere := ann.Connect(t), bob.Connect(t), b.Connect(t)
	queue := publisher.Declare("q", brokertest.QueueSpec{Durable: true})
	const messages = 200
	done := make(chan struct{})
	go func() {
		defer close(done)
		publishFlood(publisher, queue, messages, strings.Repeat("m", 10_000))
	}()
	brokertest.Eventually(t, "a publisher that is held back", func() bool {
		return strings.Contains(b.Operate(t, "connection", "ls"), "flow: max-stored-bytes 100000 of vhost shop")
	})
	// The limit counts a message before it is in its queue.
	brokertest.Eventually(t, "as many messages as the limit allows", func() bool { return consumer.Ready(queue) >= 10 })
	if n := consumer.Ready(queue); n > messages/2 {
		t.Errorf("%d messages of 10 kB are stored", n)
	}
	publishFlood(elsewhere, elsewhere.Declare("mine", brokertest.QueueSpec{}), messages, strings.Repeat("m", 10_000))
	select {
	case <-done:
		t.Error("all was taken in")
	default:
	}
	deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
	consumer.Must(err)
	for i := range messages {
		m := brokertest.Await(t, "delivery", deliveries).Value
		if number, _, _ := strings.Cut(string(m.Body), " "); number != fmt.Sprint(i) {
			t.Fatalf("delivery %d is message %s", i, number)
		}
		consumer.Must(m.Ack(false))
	}
	<-done
}
