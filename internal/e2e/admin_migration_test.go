package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/brokertest"
)

// migration runs the commands of docs/migrating-from-rabbitmq.md against the
// test's hosts.
type migration struct {
	t     testing.TB
	page  string
	dir   string // working directory of the commands
	hosts *strings.Replacer
}

// between maps the page's hosts to the given brokers.
func (m *migration) between(rabbit *brokertest.RabbitMQ, b *brokertest.Broker) {
	m.t.Helper()
	m.hosts = strings.NewReplacer("@rabbit", "@"+hostOf(m.t, rabbit.URL), "@millrace", "@"+hostOf(m.t, b.URL),
		"rabbitmqctl ", rabbit.Ctl+" ", "millrace ", brokertest.Binary(m.t)+" ")
}

func hostOf(t testing.TB, url string) string {
	t.Helper()
	uri, err := amqp.ParseURI(url)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s:%d", uri.Host, uri.Port)
}

// command returns the page's shell command that begins with words.
func (m *migration) command(words string) string {
	m.t.Helper()
	for line := range strings.Lines(m.page) {
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), words); ok && strings.HasPrefix(line, "    ") {
			return m.hosts.Replace(words + command)
		}
	}
	m.t.Fatalf("the page has no command %q", words)
	return ""
}

// run runs a command from the page and waits for it to exit.
func (m *migration) run(words string) string {
	m.t.Helper()
	cmd := exec.Command("sh", "-c", m.command(words))
	cmd.Dir, cmd.Env = m.dir, append(os.Environ(), "MILLRACE_DATA=data")
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", words, err, out)
	}
	return string(out)
}

// follow starts a command from the page that runs until it is stopped.
func (m *migration) follow(words string) *follower {
	m.t.Helper()
	cmd := exec.Command("sh", "-c", "exec "+m.command(words))
	cmd.Dir = m.dir
	return startFollower(m.t, cmd)
}

// order returns one of the shop's messages. It has a property that only its
// publisher or an impersonator may set.
func order(i int) amqp.Publishing {
	return amqp.Publishing{
		MessageId: fmt.Sprint("order-", i), UserId: "anna", DeliveryMode: amqp.Persistent, Headers: amqp.Table{"number": int32(i)},
		Priority: 3, Timestamp: time.Unix(1_767_366_245, 0), Body: []byte(fmt.Sprint(i)),
	}
}

// publishOrders publishes a range of orders and waits for each confirm.
func publishOrders(c *brokertest.Chan, from, to int) {
	c.T.Helper()
	for i := from; i < to; i++ {
		c.SendConfirmed("orders", "order.created", order(i))
	}
}

// wantOrders expects a range of orders in sequence, each once.
func wantOrders(t testing.TB, deliveries <-chan amqp.Delivery, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		got := brokertest.Await(t, fmt.Sprint("order ", i), deliveries).Value
		want := order(i)
		if string(got.Body) != string(want.Body) || got.MessageId != want.MessageId || got.UserId != want.UserId ||
			got.Headers["number"] != want.Headers["number"] || got.Priority != want.Priority || !got.Timestamp.Equal(want.Timestamp) {
			t.Fatalf("%s: got %+v, want order %d", "after the move", got, i)
		}
		if err := got.Ack(false); err != nil {
			t.Fatal(err)
		}
	}
}

func consumeOrders(c *brokertest.Chan, queue string) <-chan amqp.Delivery {
	c.T.Helper()
	deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
	c.Must(err)
	return deliveries
}

func TestMigrationFromARunningRabbitMQ(t *testing.T) {
	brokertest.NeedsProcess(t)
	home := brokertest.RabbitMQHome()
	if home == "" {
		t.Skip("rabbitmq-server is not installed")
	}
	rabbit := brokertest.StartRabbitMQ(t, home)
	page, err := os.ReadFile("../../docs/migrating-from-rabbitmq.md")
	if err != nil {
		t.Fatal(err)
	}
	m := &migration{t: t, page: string(page), dir: t.TempDir()}
	m.between(rabbit, &brokertest.Broker{URL: rabbit.URL}) // Millrace is not running yet
	for _, args := range [][]string{
		{"add_vhost", "shop"},
		{"add_user", "anna", "her old password"},
		{"set_permissions", "-p", "shop", "anna", ".*", ".*", ".*"},
		{"set_policy", "-p", "shop", "short", "^short$", `{"max-length":1}`},
	} {
		if out, err := exec.Command(rabbit.Ctl, args...).CombinedOutput(); err != nil {
			t.Fatalf("rabbitmqctl %q: %v\n%s", args, err, out)
		}
	}
	for _, words := range []string{"rabbitmqctl add_user", "rabbitmqctl set_user_tags", "rabbitmqctl set_permissions"} {
		m.run(words)
	}

	// A live shop: half of its orders are already queued, and a producer and a
	// consumer are connected.
	old := (&brokertest.Broker{URL: rabbit.URL}).As("anna", "her old password", "shop")
	producer := old.Connect(t)
	producer.ConfirmMode()
	producer.Must(producer.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
	queues := []string{"classic", "quorum"}
	producer.Declare("classic", brokertest.QueueSpec{Durable: true})
	producer.Declare("quorum", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "quorum"}})
	producer.Declare("short", brokertest.QueueSpec{Durable: true})
	for _, queue := range append(queues, "short") {
		producer.Bind(queue, "order.*", "orders", nil)
	}
	consumer := old.Connect(t)
	publishOrders(producer.Chan, 0, 1000)
	wantOrders(t, consumeOrders(consumer.Chan, "classic"), 0, 100)
	m.run("rabbitmqctl export_definitions")

	settings, err := os.ReadFile(filepath.Join(rabbit.Dir, "rabbitmq.conf"))
	if err == nil {
		err = os.WriteFile(filepath.Join(m.dir, "rabbitmq.conf"), settings, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if said := m.run("millrace serve --config rabbitmq.conf --print-config"); !strings.Contains(said, "listen = "+hostOf(t, rabbit.URL)) {
		t.Errorf("RabbitMQ's settings become:\n%s", said)
	}
	// Both brokers are on one machine, so Millrace needs a port of its own.
	b := brokertest.Start(t, filepath.Join(m.dir, "data"), "--config", filepath.Join(m.dir, "rabbitmq.conf"),
		"--definitions", filepath.Join(m.dir, "rabbit.json"))
	m.between(rabbit, b)

	// Switch the consumers first, then move the messages, then switch the
	// producer.
	consumer.Disconnect()
	shop := b.As("anna", "her old password", "shop")
	consumer = shop.Connect(t)
	orders := map[string]<-chan amqp.Delivery{}
	for _, queue := range queues {
		orders[queue] = consumeOrders(consumer.NewChannel(), queue)
	}
	moving := m.follow("millrace move --definitions rabbit.json")
	publishOrders(producer.Chan, 1000, 1500)
	for _, queue := range queues {
		brokertest.Eventually(t, queue+" at RabbitMQ is empty", func() bool { return producer.Ready(queue) == 0 })
	}
	producer.Disconnect()
	producer = shop.Connect(t)
	producer.ConfirmMode()
	publishOrders(producer.Chan, 1500, 2000)
	wantOrders(t, orders["classic"], 100, 2000)
	wantOrders(t, orders["quorum"], 0, 2000)
	producer.WantReady("short", 1) // the policy was migrated
	moving.stop()

	// Migrate back, without consumers.
	consumer.Disconnect()
	publishOrders(producer.Chan, 2000, 2100)
	m.run("millrace definitions export")
	m.run("rabbitmqctl import_definitions")
	moving = m.follow("millrace move --definitions millrace.json")
	consumer = old.Connect(t)
	for _, queue := range queues {
		wantOrders(t, consumeOrders(consumer.Chan, queue), 2000, 2100)
	}
	moving.stop()
	for _, queue := range queues {
		producer.WantReady(queue, 0)
	}
}
