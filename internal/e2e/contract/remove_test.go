package contract

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// removal is a row: a command by which an operator takes all seven messages of a cell, most of them from the queue orders.
type removal struct {
	name    string
	prepare func(*cell) // nil publishes the messages
	run     string      // its dry run is the same with --dry-run
	audit   string      // the operation of the entry that has the count
	undo    []string    // empty is undoOrders; $record is that of the audit entry
	routes  []string    // that do the same, as in notRemoving
}

const (
	removed      = 7
	undoOrders   = "undo --queue orders --yes"
	emptyingRule = `"pattern":"^orders$","definition":{"max-length":0}`
)

var removals = []removal{
	{name: "purge", run: "queue purge orders", audit: "queue.purge", routes: []string{"DELETE /queues/*/*/contents"}},
	{name: "deletion", run: "queue delete orders", audit: "queue.delete", routes: []string{"DELETE /queues/*/*"}},
	{name: "discard", run: "queue discard orders --yes", audit: "queue.discard", routes: []string{"POST /queues/*/*/messages/discard"}},
	{
		name: "cancellation", run: "queue cancel orders --all", audit: "waiting.cancel", routes: []string{"POST /queues/*/*/waiting/cancel"},
		prepare: func(c *cell) { c.publishOrders("", amqp.Table{"x-opt-delivery-delay": int64(3_600_000)}) },
	},
	{name: "seek", run: "queue seek orders --to 2999-01-01T00:00:00Z --yes", audit: "queue.restore", routes: []string{"POST /queues/*/*/seek"}},
	{
		name: "policy", run: "policy set cap ^orders$ max-length=0", audit: "queue.limit", undo: []string{"policy delete cap", undoOrders},
		routes: []string{"PUT /policies/*/*"},
	},
	{
		name: "operator policy", run: "policy set cap ^orders$ max-length=0 --operator --apply-to queues", audit: "queue.limit",
		undo: []string{"policy delete cap --operator", undoOrders}, routes: []string{"PUT /operator-policies/*/*", "PUT /parameters/*/*/*"},
	},
	{
		name: "deletion of a policy that hides another", run: "policy delete mild", audit: "queue.limit", undo: []string{"policy delete cap", undoOrders},
		routes: []string{"DELETE /policies/*/*", "DELETE /operator-policies/*/*", "DELETE /parameters/*/*/*"},
		prepare: func(c *cell) {
			c.must("PUT /api/policies/$vhost/cap {" + emptyingRule + "}")
			c.must("policy set mild ^orders max-length=100 --priority 1")
			c.publishOrders("", nil)
		},
	},
	{
		name: "imported policy", run: "definitions import $file", audit: "queue.limit", undo: []string{"policy delete cap", undoOrders},
		routes: []string{"POST /definitions", "POST /definitions/*", "POST /all-configuration"},
		prepare: func(c *cell) {
			c.variables["file"] = filepath.Join(c.t.TempDir(), "definitions.json")
			c.Must(os.WriteFile(c.variables["file"], []byte(`{"policies":[{"name":"cap",`+emptyingRule+`}]}`), 0o600))
			c.publishOrders("", nil)
		},
	},
	{
		name: "deletion of an exchange with waiting messages", run: "exchange delete later", audit: "queue.purge",
		undo: []string{"undo --exchange later --yes", "rescue --yes"}, routes: []string{"DELETE /exchanges/*/*"},
		prepare: (*cell).delayOrders,
	},
	{
		name: "deletion of MQTT sessions", run: "mqtt delete-session --all", audit: "queue.delete", undo: []string{"undo $sessions --yes"},
		routes: []string{"DELETE /mqtt-sessions/*"},
		prepare: func(c *cell) {
			device := c.connectMQTT(mqtttest.Stored)
			device.Subscribe(mqtttest.Filter("orders", 1))
			device.Disconnect()
			c.publishOrders("amq.topic", nil)
		},
	},
	{
		name: "deletion of retained messages", run: "mqtt delete-retained --all", audit: "mqtt.delete-retained", undo: []string{"undo $record --yes"},
		routes: []string{"DELETE /mqtt-retained/*"}, prepare: (*cell).retainOrders,
	},
	{name: "deletion of the virtual host", run: "vhost delete $vhost", audit: "queue.delete", undo: []string{"undo --yes"}, routes: []string{"DELETE /vhosts/*"}},
	{
		name: "deletion of a virtual host with retained messages", run: "vhost delete $vhost", audit: "mqtt.delete-retained", undo: []string{"undo --yes"},
		prepare: (*cell).retainOrders,
	},
	{
		name: "deletion of a virtual host with delayed messages", run: "vhost delete $vhost", audit: "queue.purge", undo: []string{"undo --yes"},
		prepare: (*cell).delayOrders,
	},
}

func (c *cell) delayOrders() {
	c.must("exchange declare later --type x-delayed-message --argument x-delayed-type=fanout")
	c.must("binding add later orders")
	c.publishOrders("later", amqp.Table{"x-delay": int32(3_600_000)})
}

func (c *cell) connectMQTT(options ...mqtttest.Option) *mqtttest.Client {
	device := mqtttest.DialClient(c.t, c.site.broker.Announced(c.t, "^MQTT "), mqtt.V5, brokertest.Timeout)
	device.Connect("meter", append(options, mqtttest.Login(c.vhost+":guest", "guest"))...)
	return device
}

func (c *cell) retainOrders() {
	device := c.connectMQTT()
	for i := range removed {
		device.Publish(mqtt.Publish{Topic: fmt.Append(nil, "orders/", i), Payload: []byte("state"), QoS: 1, Retain: true})
	}
	device.Disconnect()
}

func (c *cell) publishOrders(exchange string, headers amqp.Table) {
	for range removed {
		confirm, err := c.PublishWithDeferredConfirm(exchange, "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers})
		c.Must(err)
		c.WantConfirmed(confirm)
	}
}

// orders returns the messages that the cell has, wherever they wait.
func (c *cell) orders() (n int) {
	for _, object := range []string{"queues/$vhost/orders", "queues/$vhost/mqtt-subscription-meterqos1"} {
		queue, _ := c.do("GET /api/" + object) // each may be missing
		n += c.number(queue, "messages")
	}
	exchange, _ := c.do("GET /api/exchanges/$vhost/later")
	retained, _ := c.do("GET /api/mqtt-retained/$vhost?columns=topic")
	return n + c.number(exchange, "messages_delayed") + strings.Count(retained, "orders/")
}

// auditEntry returns the newest entry of the cell's audit trail with an operation, and its record.
func (c *cell) auditEntry(operation string) (entry, record string) {
	for line := range strings.Lines(c.must("audit --json --url $api")) {
		if strings.Contains(line, `"did":"`+operation+`"`) && strings.Contains(line, `"vhost":"`+c.vhost+`"`) {
			entry, record = line, fmt.Sprint(c.number(line, "lsn"))
		}
	}
	return entry, record
}

var hasCount = regexp.MustCompile(`\b7 (of its 7 )?(retained )?(messages?|removed)\b`).MatchString

func TestRemove(t *testing.T) {
	brokertest.NeedsProcess(t)
	flags := append([]string{shortHistory, "--mqtt", "127.0.0.1:0"}, scaledDown...)
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		node := brokertest.StartSite(t, nil, flags...)
		s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP}
		wantRemovalsUndone(t, s, func() {
			other := s.newCell(t)
			brokertest.Eventually(t, "a compaction", func() bool {
				other.passThrough(volume{32, 32 << 10}, "work")
				compacted, _ := filepath.Glob(filepath.Join(s.broker.Dir, "log", "00000000000000000001-*.old")) // the pattern is valid
				return len(compacted) > 0
			})
			node.Kill()
			node.Start(t)
		})
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		s := startCluster(t, "--mqtt", "127.0.0.1:0")
		wantRemovalsUndone(t, s, func() {})
	})
}

// wantRemovalsUndone checks that each dry run has the count and changes nothing. After the removal and whatever happens meanwhile, the audit
// trail must have the count, and an undo must bring all messages back.
func wantRemovalsUndone(t *testing.T, s *site, meanwhile func()) {
	cells := make([]*cell, len(removals))
	for i, r := range removals {
		c := s.newCell(t)
		cells[i] = c
		c.Declare("orders", brokertest.QueueSpec{Durable: true})
		if r.prepare == nil {
			c.publishOrders("", nil)
		} else {
			r.prepare(c)
		}
		if out := c.must(r.run + " --dry-run"); !hasCount(out) || c.orders() != removed {
			t.Errorf("%s: the dry run has left %d messages, and said %q", r.name, c.orders(), out)
		}
		c.must(r.run)
		brokertest.Eventually(t, "the effect of the "+r.name, func() bool { return c.orders() == 0 })
	}
	meanwhile()
	for i, r := range removals {
		t.Run(r.name, func(t *testing.T) {
			c := cells[i]
			c.t = t
			entry, record := c.auditEntry(r.audit)
			if !hasCount(entry) {
				t.Errorf("the audit trail has no %s with the count: %q", r.audit, entry)
			}
			c.variables["record"] = record
			_, c.variables["sessions"] = c.auditEntry("mqtt.delete-session")
			if len(r.undo) == 0 {
				r.undo = []string{undoOrders}
			}
			for _, line := range r.undo {
				c.must(line)
			}
			if n := c.orders(); n != removed {
				t.Errorf("%d messages are back after %s", n, strings.Join(r.undo, "; "))
			}
		})
	}
}
