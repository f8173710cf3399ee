package contract

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestBringBack(t *testing.T) {
	onEverySite(t, func(t *testing.T, start func() *site) {
		// A log command reads the topology of all earlier cells, so with one site the table would take quadratic time.
		const waysPerSite = 6
		var s *site
		for i, w := range waysBack {
			if i%waysPerSite == 0 {
				s = start()
			}
			for _, h := range histories {
				name := w.name + "/" + h.name
				if reason := whyNot(s, w, h); reason != "" {
					t.Logf("%s does not apply: %s", name, reason)
					continue
				}
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					c := &incident{cell: s.newCell(t), way: w, history: h, queue: "orders"}
					c.happen()
					c.wantEachMessageOnce()
				})
			}
		}
	})
}

// whyNot says why a cell does not apply, or returns "".
func whyNot(s *site, w wayBack, h history) string {
	switch {
	case h.sharded && s.shards == 0:
		return "a node has no shards"
	case s.shards > 0 && strings.Contains(w.run, " --url "):
		return "on a cluster the plain row has --url too"
	case h.stream && !w.is(forStreams):
		return "these messages pass no exchange, and never leave their stream"
	case w.is(unbound) && (h.then != nil || h.deadLetters):
		return "a rescue is for messages that the queue never had"
	case h.released && !w.is(fromContents):
		return "a release belongs to the queue's contents; the message itself keeps its due time"
	}
	return ""
}

// incident is a cell in which messages with a history are lost, and then brought back.
type incident struct {
	*cell
	way     wayBack
	history history
	queue   string // that must get the messages
	offset  int64  // of its next unread message, if it is a stream
}

// wantEachMessageOnce is the promise.
func (c *incident) wantEachMessageOnce() {
	w, count := c.way, len(c.history.want)
	if w.is(publishesCopies) && !w.is(fromContents) {
		count += c.history.replaced // they are sent, and replaced again
	}
	if w.dryRun != "" {
		c.wantCount("the dry run", c.must(w.dryRun), cmp.Or(w.dryCount, w.count), count)
	}
	c.wantCount("the report", c.must(w.run), w.count, count)
	if w.is(publishesCopies) {
		c.wantMessages("one run")
		c.wantCount("the second report", c.must(w.run), w.count, count)
	} else if out, err := c.do(w.run); err == nil { // it may also be refused
		c.wantCount("the second report", out, w.count, 0)
	}
	c.wantMessages("two runs")
}

func (c *incident) wantCount(what, output, field string, want int) {
	if field == "" {
		return
	}
	if got := c.number(output, field); got != want {
		c.t.Errorf("%s counts %d messages, want %d: %s", what, got, want, output)
	}
}

// wantMessages consumes the queue up to a marker, which takes the messages' own route and so follows any that are too many.
func (c *incident) wantMessages(after string) {
	var spec brokertest.ConsumerSpec
	if c.history.stream {
		spec.Args = amqp.Table{"x-stream-offset": c.offset}
	}
	if c.history.delayed {
		c.SendConfirmed("shop", "", order("end", "x-delay", longestDelay))
	} else {
		c.SendConfirmed("", c.queue, brokertest.Persistent("end"))
	}
	channel := c.NewChannel()
	channel.Prefetch(100)
	consumer := channel.NewConsumer(c.queue, spec)
	var got []string
	d := consumer.Next()
	for ; string(d.Body) != "end"; d = consumer.Next() {
		got = append(got, string(d.Body))
	}
	c.Must(d.Ack(true))
	c.Must(channel.Close())
	c.offset += int64(len(got)) + 1
	if !slices.Equal(got, c.history.want) {
		c.t.Errorf("after %s the queue has %q, want %q", after, got, c.history.want)
	}
}

// happen plays the history between the time $begin and the record $end, and then the loss. A time would not do for the end, because a
// cluster's clock may be a little behind the machine's.
func (c *incident) happen() {
	h := c.history
	if !h.stream {
		c.declareShop()
	}
	c.variables["begin"] = time.Now().Add(-time.Minute).UTC().Format(time.RFC3339)
	h.publish(c)
	c.variables["queue"], c.variables["archive"] = c.queue, filepath.Join(c.t.TempDir(), "archive")
	if h.deadLetters {
		c.variables["letters"] = "--dead-letters"
	}
	if h.then != nil {
		h.then(c)
	}
	if !h.stream && !c.way.is(unbound) {
		c.WantReady(c.queue, len(h.want))
	}
	brokertest.Eventually(c.t, "the records of all removals", func() bool { // they follow a few milliseconds later
		c.variables["end"] = strconv.Itoa(c.number(c.must("POST /api/queues/$vhost/$queue/messages/groups {}"), "up_to"))
		if h.stream || !c.way.is(fromContents) {
			return true
		}
		return c.number(c.must("log export -o $archive.held --force --queue $queue --at $end --json"), "messages") == len(h.want)
	})
	c.way.lose(c)
	if c.way.prepare != "" {
		c.must(c.way.prepare)
	}
}

// declareShop declares the exchange shop, which leads to the queue orders, whose dead letters go through amq.fanout to the queue dead.
func (c *incident) declareShop() {
	kind, arguments := "fanout", amqp.Table(nil)
	if c.history.delayed {
		kind, arguments = "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"}
	}
	c.Must(c.ExchangeDeclare("shop", kind, true, false, false, false, arguments))
	arguments = amqp.Table{"x-dead-letter-exchange": "amq.fanout"}
	maps.Copy(arguments, c.history.arguments)
	c.declare("orders", arguments)
	c.Bind(c.declare("dead", nil), "", "amq.fanout", nil)
	if !c.way.is(unbound) || c.way.is(wasBound) {
		c.Bind("orders", "", "shop", nil)
	}
	if c.way.is(wasBound) {
		c.Bind(c.declare("audit", nil), "", "shop", nil)
		c.Must(c.QueueUnbind("orders", "", "shop", nil))
	}
}

func (c *incident) declare(queue string, arguments amqp.Table) string {
	return c.Declare(queue, brokertest.QueueSpec{Durable: true, Args: arguments})
}

// reject rejects the next n messages of a queue, in order.
func (c *incident) reject(queue string, n int) {
	for range n {
		c.Must(c.Fetch(queue).Reject(false))
	}
}
