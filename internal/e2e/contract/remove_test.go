package contract

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// removal is a row: a command by which an operator takes all seven messages from the queue orders.
type removal struct {
	name    string
	prepare func(*cell) // nil publishes the messages
	run     string      // its dry run is the same with --dry-run
	audit   string      // the operation of the entry that has the count
	undo    []string    // empty is 'millrace undo'

	dryRun string   // replaces the usual one
	routes []string // that do the same, as in notRemoving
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
		dryRun: "POST /api/policies/$vhost/cap/dry-run {" + emptyingRule + "}", // the import has none of its own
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
		prepare: func(c *cell) {
			c.must("exchange declare later --type x-delayed-message --argument x-delayed-type=fanout")
			c.must("binding add later orders")
			c.publishOrders("later", amqp.Table{"x-delay": int32(3_600_000)})
		},
	},
}

func (c *cell) publishOrders(exchange string, headers amqp.Table) {
	for range removed {
		confirm, err := c.PublishWithDeferredConfirm(exchange, "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers})
		c.Must(err)
		c.WantConfirmed(confirm)
	}
}

// orders returns the messages that the queue and the delayed exchange have, waiting or not.
func (c *cell) orders() int {
	queue, _ := c.do("GET /api/queues/$vhost/orders") // either may be missing
	exchange, _ := c.do("GET /api/exchanges/$vhost/later")
	return c.number(queue, "messages") + c.number(exchange, "messages_delayed")
}

var hasCount = regexp.MustCompile(`\b7 (of its 7 )?(messages?|removed)\b`).MatchString

// The promise: a dry run has the count and changes nothing. After other traffic has displaced the complete history, the audit trail has the
// count, and an undo brings all messages back.
func TestRemove(t *testing.T) {
	brokertest.NeedsProcess(t)
	s := startNode(t, append([]string{shortHistory}, scaledDown...)...)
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
		if r.dryRun == "" {
			r.dryRun = r.run + " --dry-run"
		}
		if out := c.must(r.dryRun); !hasCount(out) || c.orders() != removed {
			t.Errorf("%s: the dry run has left %d messages, and said %q", r.name, c.orders(), out)
		}
		c.must(r.run)
		brokertest.Eventually(t, "the effect of the "+r.name, func() bool { return c.orders() == 0 })
	}
	other := s.newCell(t)
	brokertest.Eventually(t, "a compaction", func() bool {
		other.passThrough(volume{32, 32 << 10}, "work")
		compacted, _ := filepath.Glob(filepath.Join(s.broker.Dir, "log", "00000000000000000001-*.old")) // the pattern is valid
		return len(compacted) > 0
	})
	for i, r := range removals {
		t.Run(r.name, func(t *testing.T) {
			c := cells[i]
			c.t = t
			trail := c.must("GET /api/audit?vhost=$vhost")
			if entry := regexp.MustCompile(`"did":"` + r.audit + `"[^}]*`).FindString(trail); !hasCount(entry) {
				t.Errorf("the audit trail has no %s with the count: %s", r.audit, trail)
			}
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
