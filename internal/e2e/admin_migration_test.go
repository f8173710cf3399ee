package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// migrationSource is the broker that the guide calls RabbitMQ.
type migrationSource struct {
	url, mqtt string
	ctl       string // the shell words that run its rabbitmqctl
	settings  string // its rabbitmq.conf
}

// migration runs the commands of docs/migrating-from-rabbitmq.md against the test's brokers.
type migration struct {
	t        *testing.T
	from     migrationSource
	to       *brokertest.Broker
	mqtt     string   // the MQTT address of to
	dir      string   // the working directory of the commands
	commands []string // those of the page that have not been used yet
}

func newMigration(t *testing.T, from migrationSource) *migration {
	page, err := os.ReadFile("../../docs/migrating-from-rabbitmq.md")
	check(t, err)
	m := &migration{t: t, from: from, to: &brokertest.Broker{URL: from.url}, mqtt: loopbackAddress(t), dir: t.TempDir()}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "    ") {
			m.commands = append(m.commands, strings.TrimSpace(line))
		}
	}
	check(t, os.WriteFile(filepath.Join(m.dir, "rabbitmq.conf"), []byte(from.settings), 0o600))
	return m
}

func loopbackAddress(t testing.TB) string { return fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)) }

func hostOf(t testing.TB, url string) string {
	t.Helper()
	uri, err := amqp.ParseURI(url)
	check(t, err)
	return fmt.Sprintf("%s:%d", uri.Host, uri.Port)
}

// take returns the first unused command of the page that begins with words.
func (m *migration) take(words string) string {
	m.t.Helper()
	at := slices.IndexFunc(m.commands, func(command string) bool { return strings.HasPrefix(command, words) })
	if at < 0 {
		m.t.Fatalf("the page has no command %q", words)
	}
	command := m.commands[at]
	m.commands = slices.Delete(m.commands, at, at+1)
	return command
}

// command is take with the page's hosts and programs replaced by the test's.
func (m *migration) command(words string) string {
	m.t.Helper()
	mqttFlags := func(address string) string { return "-h " + strings.Replace(address, ":", " -p ", 1) + " " }
	return strings.NewReplacer(
		"@rabbit", "@"+hostOf(m.t, m.from.url), "@millrace", "@"+hostOf(m.t, m.to.URL), "-h rabbit ", mqttFlags(m.from.mqtt),
		"-h millrace ", mqttFlags(m.mqtt), "rabbitmqctl ", m.from.ctl+" ", "millrace ", brokertest.Binary(m.t)+" ",
	).Replace(m.take(words))
}

// serveFlags returns the flags of the page's next serve command. Both brokers are on one machine, so Millrace needs its own ports.
func (m *migration) serveFlags() []string {
	m.t.Helper()
	flags := strings.Fields(m.take("millrace serve"))[2:]
	for i := 1; i < len(flags); i += 2 {
		flags[i] = filepath.Join(m.dir, flags[i])
	}
	return append(flags, "--http", loopbackAddress(m.t), "--mqtt", m.mqtt)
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
		check(t, got.Ack(false))
	}
}

func consumeOrders(c *brokertest.Chan, queue string) <-chan amqp.Delivery {
	c.T.Helper()
	deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
	c.Must(err)
	return deliveries
}

// resumeDevice connects an MQTT client with a persistent session, and reports whether the session was present.
func resumeDevice(t *testing.T, address string) (*mqttPeer, bool) {
	t.Helper()
	p := newPeer(t, mqtttest.DialClient(t, address, mqtt.V5, brokertest.Timeout))
	return p, p.Connect("device", mqtttest.Stored, mqtttest.Login("shop:anna", peerPassword))
}

func TestMigrationFromARunningRabbitMQ(t *testing.T) {
	brokertest.NeedsProcess(t)
	home := brokertest.NeedsRabbitMQ(t)
	address := loopbackAddress(t)
	rabbit := brokertest.StartRabbitMQWith(t, home, "mqtt.listeners.tcp.1 = "+address+"\n", "rabbitmq_mqtt")
	settings, err := os.ReadFile(filepath.Join(rabbit.Dir, "rabbitmq.conf"))
	check(t, err)
	newMigration(t, migrationSource{url: rabbit.URL, mqtt: address, ctl: rabbit.Ctl, settings: string(settings)}).play()
}

// A second Millrace stands in for RabbitMQ, so that the guide is tested everywhere.
func TestMigrationFromAnotherMillrace(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	dir, address := t.TempDir(), loopbackAddress(t)
	b := brokertest.Start(t, dir, "--mqtt", address)
	newMigration(t, migrationSource{
		url: b.URL, mqtt: address, ctl: "MILLRACE_DATA=" + dir + " " + brokertest.Binary(t) + " rabbitmqctl",
		settings: "listeners.tcp.1 = " + hostOf(t, b.URL) + "\n",
	}).play()
}

// shopQueues get every order.
var shopQueues = []string{"orders", "quorum"}

// openShop fills the source: 100 orders, of which 10 are consumed from one queue, a retained message, and an offline MQTT session with
// a message. It returns the producer.
func (m *migration) openShop() *brokertest.Client {
	t := m.t
	m.commands = append(m.commands, "rabbitmqctl add_vhost shop", "rabbitmqctl add_user anna "+peerPassword,
		"rabbitmqctl set_permissions -p shop anna '.*' '.*' '.*'", `rabbitmqctl set_policy -p shop short '^short$' '{"max-length":1}'`)
	for _, words := range []string{"add_vhost", "add_user anna", "set_permissions -p shop anna", "set_policy"} {
		m.run("rabbitmqctl " + words)
	}
	producer := m.connect(m.from.url)
	producer.Must(producer.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
	for queue, kind := range map[string]string{"orders": "classic", "quorum": "quorum", "short": "classic", "stream": "stream"} {
		producer.Declare(queue, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": kind}})
		producer.Bind(queue, "order.*", "orders", nil)
	}
	publishOrders(producer.Chan, 0, 100)
	consumer := m.connect(m.from.url)
	wantOrders(t, consumeOrders(consumer.Chan, "orders"), 0, 10)
	consumer.Disconnect()
	brokertest.Eventually(t, "requeued orders", func() bool { return producer.Ready("orders") == 90 })

	device, _ := resumeDevice(t, m.from.mqtt)
	device.Subscribe(mqtttest.Filter("plant/+/set", 1))
	device.DisconnectWithWill() // it has none
	control := dialPeer(t, m.from.mqtt, "shop:anna", "control", nil)
	if !control.publish("plant/pump/set", "on", false) || !control.publish("plant/config", "42", true) {
		t.Fatal("an MQTT message was refused")
	}
	control.DisconnectWithWill()
	return producer
}

// connect logs in as the shop's user, who has the same password at both brokers.
func (m *migration) connect(url string) *brokertest.Client {
	c := (&brokertest.Broker{URL: url}).As("anna", peerPassword, "shop").Connect(m.t)
	c.ConfirmMode()
	return c
}

// play follows the guide, and fails if the page has a command that it does not know.
func (m *migration) play() {
	t, producer := m.t, m.openShop()
	for _, words := range []string{"add_user", "set_user_tags", "set_permissions", "export_definitions"} {
		m.run("rabbitmqctl " + words)
	}
	if said := m.run("millrace serve --config rabbitmq.conf --print-config"); !strings.Contains(said, "listen = "+hostOf(t, m.from.url)) {
		t.Errorf("RabbitMQ's settings become:\n%s", said)
	}
	m.to = brokertest.Start(t, filepath.Join(m.dir, "data"), m.serveFlags()...)

	consumer := m.connect(m.to.URL)
	m.run("millrace replay")
	consumer.WantReady("orders", 90)
	m.run("millrace queue purge")

	orders := map[string]<-chan amqp.Delivery{}
	for _, queue := range shopQueues {
		orders[queue] = consumeOrders(consumer.NewChannel(), queue)
	}
	short := consumeOrders(consumer.NewChannel(), "short") // without a consumer, the queue would be full and stop the move
	device, present := resumeDevice(t, m.mqtt)
	moving := m.follow("millrace move --definitions rabbit.json")
	publishOrders(producer.Chan, 100, 150)
	wantOrders(t, orders["orders"], 10, 150)
	wantOrders(t, orders["quorum"], 0, 150)
	for last := false; !last; { // the source may have dropped any other order
		got := brokertest.Await(t, "the last order of the short queue", short).Value
		check(t, got.Ack(false))
		last = got.MessageId == order(149).MessageId
	}
	device.next()
	if !present || !slices.Equal(device.received, []mqttMessage{{"plant/pump/set", "on"}}) {
		t.Errorf("the MQTT session is present: %v, and has %v", present, device.received)
	}
	device.DisconnectWithWill()
	m.copyRetained()

	producer.Disconnect()
	m.run("rabbitmqctl list_queues")
	if users := m.run("rabbitmqctl list_connections"); !strings.Contains(users, "mover") {
		t.Errorf("the move is not among the connections:\n%s", users)
	}
	if said := moving.stop(1); !strings.Contains(said, "stream") {
		t.Errorf("the move does not name the stream:\n%s", said)
	}
	consumer.WantReady("stream", 0)
	consumer.Disconnect()

	m.to = m.to.Restart(t, m.serveFlags()...)
	m.goBack()
	if said := m.run("millrace user delete"); strings.Contains(said, "warning") {
		t.Errorf("the definitions file is still in use: %s", said)
	}
	if len(m.commands) > 0 {
		t.Errorf("commands of the page that were not run: %q", m.commands)
	}
}

func (m *migration) copyRetained() {
	if _, err := exec.LookPath("mosquitto_sub"); err != nil {
		m.t.Log("not run, because Mosquitto's clients are not installed:", m.take("mosquitto_sub"), m.take("mosquitto_pub"))
		return
	}
	m.run("mosquitto_sub")
	m.run("mosquitto_pub")
	reader := dialPeer(m.t, m.mqtt, "shop:anna", "reader", nil)
	for reader.subscribe("plant/config"); len(reader.received) == 0; {
		reader.next()
	}
	if got := reader.received[0]; got != (mqttMessage{"plant/config", "42"}) {
		m.t.Errorf("the retained message is %v", got)
	}
	reader.DisconnectWithWill()
}

// goBack moves orders that were published to Millrace back to the source.
func (m *migration) goBack() {
	producer := m.connect(m.to.URL)
	publishOrders(producer.Chan, 150, 200)
	producer.WantReady("short", 1) // the policy was migrated
	m.run("millrace definitions export")
	m.run("rabbitmqctl import_definitions")
	moving := m.follow("millrace move --definitions millrace.json")
	consumer := m.connect(m.from.url)
	for _, queue := range shopQueues {
		wantOrders(m.t, consumeOrders(consumer.Chan, queue), 150, 200)
	}
	moving.stop(1) // the stream stays
}
