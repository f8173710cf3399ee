package e2e_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/tools/archive"
)

// tenantSite is a broker with an API and MQTT, and a user who has all permissions but is no administrator.
type tenantSite struct {
	*brokertest.Broker
	*brokertest.Client
	admin, tenant, mqtt string // two management URLs, and an address
}

func startTenantSite(t *testing.T) *tenantSite {
	brokertest.NeedsProcess(t)
	s := &tenantSite{mqtt: brokertest.FreeAddress(t, "127.0.0.1")}
	s.Broker = brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0", "--mqtt", s.mqtt)
	address := s.Announced(t, "^management API")
	s.admin, s.tenant = "http://guest:guest@"+address, "http://ann:secret@"+address
	add := exec.Command(brokertest.Binary(t), "user", "add", "ann", "--tags", "management", "--data", s.Dir)
	add.Stdin = strings.NewReader("secret\n")
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("user add: %v\n%s", err, out)
	}
	s.Operate(t, "permission", "set", "ann", ".*", ".*", ".*")
	s.Client = s.Connect(t)
	s.ConfirmMode()
	return s
}

func (s *tenantSite) durable(queues ...string) {
	for _, name := range queues {
		s.Declare(name, brokertest.QueueSpec{Durable: true})
	}
}

func (s *tenantSite) store(exchange, key string, bodies ...string) {
	for _, body := range bodies {
		s.SendConfirmed(exchange, key, brokertest.Persistent(body))
	}
}

// drain returns the bodies of all messages in a queue, and removes them.
func (s *tenantSite) drain(queue string) (bodies []string) {
	for _, d := range taken(s.Chan, queue) {
		bodies = append(bodies, string(d.Body))
	}
	return bodies
}

func (s *tenantSite) device(t *testing.T, id string, filters ...string) *mqtttest.Client {
	c := mqtttest.DialClient(t, s.mqtt, mqtt.V5, brokertest.Timeout)
	c.Connect(id, mqtttest.Stored)
	for _, filter := range filters {
		c.Subscribe(mqtttest.Filter(filter, 2))
	}
	return c
}

// exported runs an export, and returns the bodies of its messages by queue.
func exported(t *testing.T, flags ...string) map[string][]string {
	t.Helper()
	r, err := archive.NewReader(strings.NewReader(run(t, append([]string{"log", "export", "-o", "-"}, flags...)...)))
	bodies := make(map[string][]string)
	for err == nil {
		var m *archive.Message
		if m, err = r.Next(); err == nil {
			for _, queue := range m.Queues {
				bodies[queue] = append(bodies[queue], string(m.Body))
			}
		}
	}
	if err != io.EOF {
		t.Fatal(err)
	}
	return bodies
}

func TestExportHasAQueuesMessagesHoweverTheyCameThere(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("rescued", "purged", "deleted", "rewound", "moved", "source", "dead")
	s.store("amq.direct", "lost", "1", "2")
	s.Bind("rescued", "lost", "amq.direct", nil)
	s.Operate(t, "rescue", "--yes")
	s.Declare("backfilled", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-backfill-from": "first"}})
	s.Bind("backfilled", "lost", "amq.direct", nil)
	s.Declare("dying", brokertest.QueueSpec{Args: amqp.Table{"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	began := time.Now().Add(-time.Second).Format(time.RFC3339Nano)
	for _, queue := range []string{"purged", "deleted", "rewound", "source", "dying"} {
		s.store("", queue, "1", "2")
	}
	s.WantReady("dead", 2)
	s.drain("rewound")
	for _, line := range []string{
		"queue purge purged", "undo --queue purged --yes", "queue delete deleted", "undo --queue deleted --yes",
		"queue seek rewound --yes --to " + began, "queue move source moved",
	} {
		s.Operate(t, strings.Fields(line)...)
	}
	queues, want := []string{"rescued", "backfilled", "purged", "deleted", "rewound", "moved", "dead"}, []string{"1", "2", "3"}
	var selection []string
	for _, queue := range queues {
		s.store("", queue, "3")
		selection = append(selection, "--queue", queue)
	}
	check := func(flags ...string) {
		t.Helper()
		got := exported(t, slices.Concat(selection, flags)...)
		for _, queue := range queues {
			if !slices.Equal(got[queue], want) {
				t.Errorf("%q: queue %s has %q, want %q", flags, queue, got[queue], want)
			}
		}
	}
	for _, source := range []string{"--data=" + s.Dir, "--url=" + s.admin, "--url=" + s.tenant} {
		check(source, "--held")
		check(source)
	}
	if found := run(t, "log", "cat", "--url", s.tenant, "--queue", "backfilled", "--kind", "publish", "--output", "raw"); !slices.Equal(strings.Fields(found), want) {
		t.Errorf("the tenant finds %q in the backfilled queue", found)
	}

	s.Stop()
	run(t, "log", "compact", "--all", "--data", s.Dir)
	file, target := filepath.Join(t.TempDir(), "archive"), brokertest.Start(t, t.TempDir())
	run(t, append([]string{"log", "export", "--held", "--data", s.Dir, "-o", file}, selection...)...)
	run(t, "log", "import", file, "--declare", "--url", target.URL)
	s.Client = target.Connect(t)
	for _, queue := range queues {
		if got := s.drain(queue); !slices.Equal(got, want) {
			t.Errorf("the imported queue %s has %q, want %q", queue, got, want)
		}
	}
}

func TestExportOfHeldMessagesLacksConsumedTransientOnes(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("durable")
	s.Declare("transient", brokertest.QueueSpec{})
	for _, queue := range []string{"durable", "transient"} {
		for _, body := range []string{"consumed", "held"} {
			s.SendConfirmed("", queue, amqp.Publishing{Body: []byte(body)})
		}
		s.Must(s.Fetch(queue).Ack(false))
		s.WantReady(queue, 1)
		if got := exported(t, "--url", s.tenant, "--held", "--queue", queue)[queue]; !slices.Equal(got, []string{"held"}) {
			t.Errorf("queue %s has %q", queue, got)
		}
	}
	for _, queue := range []string{"durable", "transient"} {
		if got := exported(t, "--data", s.Dir, "--queue", queue, "--at", "now")[queue]; !slices.Equal(got, []string{"held"}) {
			t.Errorf("according to the log alone, queue %s has %q", queue, got)
		}
	}
}

func TestCopyOfARescuedDelayedMessageKeepsItsDueTime(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("due", "copies")
	declare := func() {
		s.Must(s.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
		s.Bind("due", "", "later", nil)
	}
	declare()
	s.SendConfirmed("later", "", amqp.Publishing{DeliveryMode: 2, Headers: amqp.Table{"x-delay": (24 * time.Hour).Milliseconds()}})
	s.Must(s.ExchangeDelete("later", false, false))
	declare()
	s.Operate(t, "rescue", "--yes")
	run(t, "replay", "--url", s.tenant, "--queue", "due", "--held", "--to-queue", "copies", "--flat-out")
	if waiting := s.Operate(t, "queue", "waiting", "copies"); !strings.Contains(waiting, "scheduled") || s.Ready("copies") != 0 {
		t.Errorf("the copy does not wait: %s", waiting)
	}
}

func TestTenantsReplayKeepsAnMQTTMessageExact(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("telemetry")
	s.Bind("telemetry", "#", "amq.topic", nil)
	properties := mqtt.Properties{}.AppendNumber(mqtt.PayloadFormat, 1).AppendPair([]byte("tag"), []byte("a")).AppendPair([]byte("tag"), []byte("b"))
	s.device(t, "sensor").Publish(mqtt.Publish{QoS: 2, ID: 1, Topic: []byte("v1.0/t"), Properties: properties, Payload: []byte("x")})
	subscriber := s.device(t, "scada", "v1.0/+")
	run(t, "replay", "--url", s.tenant, "--queue", "telemetry", "--key", "v1.0/+", "--no-headers", "--as-published")
	if m := subscriber.Message(); m.QoS != 2 || string(m.Topic) != "v1.0/t" || string(m.Properties) != string(properties) {
		t.Errorf("got QoS %d, topic %s and properties %q", m.QoS, m.Topic, m.Properties)
	}
}

func TestResumedReplaySendsTheRestOfItsFirstSelection(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	for i, c := range []struct {
		name   string
		signal syscall.Signal
		flags  string
	}{
		{"interrupted", syscall.SIGINT, "--url=" + s.tenant + " --since=1h"},
		{"killed", syscall.SIGKILL, "--data=" + s.Dir},
		{"held", syscall.SIGINT, "--url=" + s.admin + " --held"},
	} {
		t.Run(c.name, func(t *testing.T) {
			queue, held := fmt.Sprint("q", i), strings.Contains(c.flags, "--held")
			s.durable(queue, "elsewhere")
			s.store("", queue, "1", "2", "3")
			if !held { // the queue also receives copies, one of them of a message that the first run sends
				s.Operate(t, "queue", "move", queue, "elsewhere")
				s.Operate(t, "queue", "move", "elsewhere", queue)
				s.drain(queue)
			}
			before := s.Ready(queue)
			args := append([]string{"replay", "--queue", queue, "--progress-file", filepath.Join(t.TempDir(), "progress")}, strings.Fields(c.flags)...)
			first := exec.Command(brokertest.Binary(t), append(args, "--rate", "0.001")...)
			s.Must(first.Start())
			s.WantReady(queue, before+1)
			s.Must(first.Process.Signal(c.signal))
			_ = first.Wait() // it was stopped
			s.store("", queue, "newer")
			s.drain(queue)
			run(t, append(args, "--flat-out")...)
			got := s.drain(queue)
			if c.signal == syscall.SIGKILL && len(got) > 0 && got[0] == "1" { // its confirm had not been saved
				got = got[1:]
			}
			if !slices.Equal(got, []string{"2", "3"}) {
				t.Errorf("the second run has sent %q", got)
			}
			if third := brokertest.Run(t, args...); third.Code != 0 || !strings.Contains(third.Stderr, "is complete") || s.Ready(queue) != 0 {
				t.Errorf("the third run: %+v", third)
			}
		})
	}
}

func TestPlainRescueGivesMQTTClientsNothingFromBeforeTheirSubscription(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("billing")
	old := s.device(t, "old", "orders/#")
	s.store("amq.topic", "door.cmd", "unlock")
	s.store("amq.direct", "invoice", "invoice")
	s.store("amq.fanout", "orders.new", "awaited")
	s.Must(s.ExchangeBind("amq.topic", "", "amq.fanout", false, nil))
	s.Bind("billing", "invoice", "amq.direct", nil)
	old.Subscribe(mqtttest.Filter("door/cmd", 1))
	late := []*mqtttest.Client{s.device(t, "new", "door/#"), s.device(t, "member", "$share/doors/door/cmd")}

	if out := s.Operate(t, "rescue", "--yes"); !strings.Contains(out, "subscribed later") {
		t.Errorf("the rescue does not mention what it has left: %s", out)
	}
	s.WantBodies("billing", "invoice")
	wants := func(body string, clients ...*mqtttest.Client) {
		t.Helper()
		for i, c := range clients {
			if got := string(c.Message().Payload); got != body {
				t.Fatalf("client %d got %q, want %q", i, got, body)
			}
		}
	}
	wants("awaited", old)
	s.store("amq.topic", "door.cmd", "ping")
	wants("ping", append(late, old)...)
	s.Operate(t, "rescue", "--key", "door/cmd", "--yes")
	wants("unlock", append(late, old)...)
}

func TestAuditListsEveryRemovalByAnOperator(t *testing.T) {
	t.Parallel()
	s, target := startTenantSite(t), brokertest.Start(t, t.TempDir())
	s.durable("many", "elsewhere", "away", "shown", "empty")
	s.Declare("transient", brokertest.QueueSpec{})
	for range 299 { // more than one batch of a move
		s.Send("", "many", "order")
	}
	for _, queue := range []string{"many", "away", "shown", "transient", "transient"} {
		s.SendConfirmed("", queue, amqp.Publishing{Body: []byte("order")})
	}
	s.Must(s.ExchangeDeclare("later", "x-delayed-message", true, true, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	s.Bind("empty", "", "later", nil)
	s.SendConfirmed("later", "", amqp.Publishing{Headers: amqp.Table{"x-delay": time.Hour.Milliseconds()}})
	s.Must(s.QueueUnbind("empty", "", "later", nil))
	s.device(t, "door-1", "door/1").Publish(mqtt.Publish{QoS: 1, Topic: []byte("door/2"), Payload: []byte("open"), Retain: true})

	for _, line := range []string{
		"queue move many elsewhere", "queue move empty elsewhere", "queue get transient --remove", "queue get transient --reject",
		"queue get shown", "queue get empty --remove",
		"mqtt delete-session door-1", "mqtt delete-retained door/#",
	} {
		run(t, append(strings.Fields(line), "--url", s.tenant)...)
	}
	s.Operate(t, "undo", "--queue", "many", "--yes")
	run(t, "move", "away", "--from-url", s.URL, "--to-url", target.URL, "--declare")
	s.Process.Kill()
	s.Must(os.RemoveAll(filepath.Join(s.Dir, "index"))) // so that the start replays the notes
	got := brokertest.Start(t, s.Dir).Operate(t, "audit")
	for _, want := range []string{
		`guest from \S+ queue.purge later in vhost /, 1 message delayed by this exchange`,
		`ann from \S+ queue.move many in vhost /, 300 messages to elsewhere, record \d+`,
		`ann from \S+ queue.get transient in vhost /, 1 message`,
		`ann from \S+ queue.reject transient in vhost /, 1 message`,
		`ann from \S+ mqtt.delete-session door-1 in vhost /, 1 session, record \d+`,
		`ann from \S+ mqtt.delete-retained door/# in vhost /, 1 message, record \d+`,
		`\n    queue.remove-copies elsewhere in vhost /, 300 messages, by the undo in queue many`,
		`guest from \S+ queue.move-away away in vhost /, to amqp://127.0.0.1:\d+`,
	} {
		if n := len(regexp.MustCompile(want+"\n").FindAllString(got, -1)); n != 1 {
			t.Errorf("%d lines match %s:\n%s", n, want, got)
		}
	}
	if strings.Contains(got, "shown") || strings.Contains(got, "empty in vhost") {
		t.Errorf("the list has commands that removed nothing:\n%s", got)
	}
}
