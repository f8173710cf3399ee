package contract

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// hideout is a row: a place where a secret can be, between the messages "before" and "after". All three are sent to the queue orders.
type hideout struct {
	name      string
	arguments amqp.Table  // of orders
	headers   amqp.Table  // of all three
	plant     func(*leak) // nil publishes them
	then      func(*leak) // may be nil

	// After the erasure, these bring the neighbours to a queue. They would bring the secret too.
	back  []string
	queue string      // orders by default
	check func(*leak) // replaces back and queue

	onlyText    bool // the secret has no id, or was not sent to orders
	needsGroups bool
	flags       string // of the erasure
}

var (
	toDead     = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	asStream   = amqp.Table{"x-queue-type": "stream"}
	inAnHour   = amqp.Table{"x-opt-delivery-delay": int64(3_600_000)}
	inTransfer = amqp.Table{"x-transaction-id": "t1"}
	neighbours = []string{"before", "after"}
)

const (
	replayOrders  = `POST /api/replay/$vhost {"select":{"queue":"orders"},"to_queue":"dead"}`
	releaseOrders = `POST /api/queues/$vhost/orders/waiting/release {"all":true}`
)

func after(lines ...string) func(*leak) {
	return func(c *leak) {
		for _, line := range lines {
			c.must(line)
		}
	}
}

var hideouts = []hideout{
	{name: "ready"},
	{name: "priority queue", arguments: amqp.Table{"x-max-priority": 5}},
	{name: "quorum queue", arguments: amqp.Table{"x-queue-type": "quorum"}},
	{name: "message group", headers: amqp.Table{"x-group-id": "g"}},
	{name: "in flight", then: func(c *leak) { c.take("orders", nil) }, check: func(c *leak) {
		c.Must(c.Nack(0, true, true))
		c.wantOnlyNeighbours("orders")
	}},
	{name: "rejected later", arguments: toDead, then: func(c *leak) { c.take("orders", nil) }, check: func(c *leak) {
		c.Must(c.Nack(0, true, false))
		c.wantOnlyNeighbours("dead")
	}},
	{name: "consumed, and a seek", then: func(c *leak) { c.take("orders", ack) }, back: []string{"queue seek orders --to 1h --yes"}},
	{name: "consumed, and a replay", then: func(c *leak) { c.take("orders", ack) }, back: []string{replayOrders}, queue: "dead"},
	{name: "replayed", then: after(replayOrders), queue: "dead"},
	{name: "purged", then: after("queue purge orders"), back: []string{undoOrders}},
	{name: "discarded", then: after("queue discard orders --yes"), back: []string{undoOrders}},
	{name: "restored", then: after("queue purge orders", undoOrders)},
	{name: "deleted queue", then: after("queue delete orders"), back: []string{undoOrders}},
	{name: "deleted virtual host", then: after("vhost delete $vhost"), onlyText: true, check: func(c *leak) {
		c.must("undo --yes")
		c.connect(c.vhost)
		c.wantOnlyNeighbours("orders")
	}},
	{name: "dead letter", arguments: toDead, then: func(c *leak) { c.take("orders", reject) }, queue: "dead"},
	{name: "retried dead letter", arguments: toDead, then: func(c *leak) {
		c.take("orders", reject)
		brokertest.Eventually(c.t, "the dead letters", func() bool { return c.Ready("dead") == 3 })
		c.must("POST /api/queues/$vhost/dead/messages/retry {}")
	}},
	{name: "edited copy", then: func(c *leak) {
		c.variables["record"] = fmt.Sprint(c.number(strings.SplitAfter(c.must("log cat --json --queue orders --body $word"), "\n")[0], "lsn"))
		c.must(`POST /api/queues/$vhost/orders/messages/retry {"records":[$record],"to_queue":"dead","edit":{"remove_properties":["message_id"]}}`)
	}},
	{name: "moved", then: after(`POST /api/queues/$vhost/orders/move {"to_queue":"dead"}`), queue: "dead"},
	{name: "moved, and an undo", then: after(`POST /api/queues/$vhost/orders/move {"to_queue":"dead"}`), back: []string{undoOrders}},
	{name: "traced", check: wantTraces(4), plant: func(c *leak) {
		c.trace()
		c.publishThree("", nil)
		c.take("orders", ack)
		c.awaitReady("dead", 6)
	}},
	{name: "traced in a transaction", check: wantTraces(2), plant: func(c *leak) {
		c.trace()
		tx, err := c.Conn.Channel()
		c.Must(err)
		c.Must(tx.Tx())
		for _, text := range []string{"before", c.marker, "after"} {
			c.Must(tx.Publish("", "orders", false, false, c.message(text, nil)))
		}
		c.Must(tx.TxCommit())
	}},
	{name: "replayed by the command", then: after("replay --queue orders --to-queue dead --flat-out --url $api"), queue: "dead"},
	{name: "imported", then: after("log export --queue orders -o $archive", "log import $archive --to-queue dead --url $api"), flags: "--include-guesses", queue: "dead"},
	{name: "shovelled to another virtual host, with another id", plant: shovelAway(0), back: []string{"queue seek orders --to 1h --yes"}},
	{name: "shovelled to another group, with another id", plant: shovelAway(1), needsGroups: true, back: []string{"queue seek orders --to 1h --yes"}},
	{name: "forwarded by a delayed exchange", plant: func(c *leak) {
		c.must("exchange declare later --type x-delayed-message --argument x-delayed-type=fanout")
		c.must("binding add later orders")
		c.publishThree("later", amqp.Table{"x-delay": int32(1)})
		c.awaitReady("orders", 3)
	}},
	{name: "scheduled", headers: inAnHour, back: []string{releaseOrders}},
	{name: "cancelled", headers: inAnHour, then: after("queue cancel orders --all"), back: []string{undoOrders, releaseOrders}},
	{name: "delayed exchange", onlyText: true, plant: func(c *leak) {
		c.must("exchange declare later --type x-delayed-message --argument x-delayed-type=fanout")
		c.must("binding add later orders")
		c.publishThree("later", amqp.Table{"x-delay": int32(3_600_000)})
	}, check: func(c *leak) {
		if n := c.number(c.must("GET /api/exchanges/$vhost/later"), "messages_delayed"); n != 2 {
			c.t.Errorf("%d messages wait, want 2", n)
		}
	}},
	{name: "recent history", onlyText: true, queue: "dead", back: []string{"binding add recent dead"}, plant: func(c *leak) {
		c.must("exchange declare recent --type x-recent-history")
		c.publishThree("recent", nil)
	}},
	{name: "unroutable", onlyText: true, plant: func(c *leak) { c.publishThree("amq.fanout", nil) }, back: []string{"binding add amq.fanout orders", "rescue --yes"}},
	{name: "last value", arguments: amqp.Table{"x-last-value-key": "customer"}},
	{name: "duplicate", arguments: amqp.Table{"x-message-deduplication": true}, plant: func(c *leak) {
		for _, body := range []string{"before", c.marker, c.marker, "after"} {
			c.send("", body, amqp.Table{"x-deduplication-header": body})
		}
	}},
	{name: "prepared transaction", headers: inTransfer, check: func(c *leak) {
		c.commit()
		c.wantOnlyNeighbours("orders")
	}},
	{name: "committed transaction", headers: inTransfer, then: (*leak).commit},
	{name: "stream", arguments: asStream, check: wantOffsets(0, 2)},
	{name: "deleted stream", arguments: asStream, then: after("queue delete orders"), check: func(c *leak) {
		c.must(undoOrders)
		wantOffsets(0, 2)(c)
	}},
	{name: "bundle", arguments: asStream, onlyText: true, check: wantOffsets(0, 2), plant: func(c *leak) {
		c.publishEntries(entryOf("before"), entryOf(c.body), entryOf("after"))
	}},
	{name: "client's batch", arguments: asStream, onlyText: true, check: wantOffsets(0, 2), plant: func(c *leak) {
		c.publishEntries(subEntry(false, "before", c.body, "after"))
	}},
	{name: "client's compressed batch", arguments: asStream, onlyText: true, check: wantOffsets(0, 3), plant: func(c *leak) {
		c.publishEntries(entryOf("before"), subEntry(true, "bystander", c.body), entryOf("after"))
		if out := c.must("erase $word"); !strings.Contains(out, "compressed batch") || !strings.Contains(out, "2 messages to erase") {
			c.t.Errorf("the dry run does not say that the batch goes as a whole: %s", out)
		}
	}},
	{name: "retained", onlyText: true, plant: func(c *leak) {
		device := c.connectMQTT()
		for _, text := range []string{"before", c.marker, "after"} {
			device.Publish(mqtt.Publish{Topic: []byte("state/" + text), Payload: c.message(text, nil).Body, QoS: 1, Retain: true})
		}
		device.Disconnect()
	}, check: func(c *leak) {
		device := c.connectMQTT()
		device.Subscribe(mqtttest.Filter("state/#", 0))
		got := []string{string(device.Message().Payload), string(device.Message().Payload)}
		if listed := c.must("GET /api/mqtt-retained/$vhost"); !slices.Contains(got, "before") || !slices.Contains(got, "after") || strings.Contains(listed, c.marker) {
			c.t.Errorf("a subscriber got %q, and the list is %s", got, listed)
		}
	}},
}

// shovelAway moves the three messages to a virtual host whose group is a distance from the cell's.
func shovelAway(distance int) func(*leak) {
	return func(c *leak) {
		other, group := c.vhost+"-other", c.number(c.must("GET /api/vhosts/$vhost"), "group")
		c.must(fmt.Sprintf(`PUT /api/vhosts/%s {"group":%d}`, other, (group+distance)%(c.site.shards+1)))
		c.publishThree("", nil)
		c.must(`PUT /api/parameters/shovel/$vhost/s {"value":{"src-uri":"amqp:///$vhost","src-queue":"orders","dest-uri":"amqp:///` + other +
			`","dest-queue":"copies","dest-publish-properties":{"message_id":"other"},"src-delete-after":3}}`)
		brokertest.Eventually(c.t, "the end of the shovel", func() bool {
			_, err := c.do("GET /api/parameters/shovel/$vhost/s")
			return err != nil
		})
	}
}

// selections are the columns. The last one finds a copy only by its link.
var selections = map[string]string{"text": "$word", "id": "--message-id $word", "queue": "--queue orders --body $word"}

// readers print what a user can get of a cell without changing it. The file $file counts as their output too.
var readers = []string{
	"log cat --json", "log search $marker --json", "log tail --lines 100", "log stat --by key,message_id", "log outcomes --json", "log export -o $file", "log queue orders",
	"queue browse orders", "queue browse dead", "queue download orders", "queue waiting orders", "queue show orders", "audit --json --url $api",
	`POST /api/queues/$vhost/orders/messages/list {"count":100}`, "GET /api/timeline?correlation_id=$marker",
}

// leak is a cell with a secret.
type leak struct {
	*cell
	marker string // only the secret has it
	// word is the secret's id, and body its body. Both are the marker, unless the cell has bystanders.
	word, body string
}

func (s *site) newLeak(t *testing.T, arguments amqp.Table) *leak {
	marker := newMarker()
	c := &leak{s.newCell(t), marker, marker, marker}
	c.variables["word"] = marker
	c.must(`PUT /api/vhosts/$vhost {"ignore_transaction_id":false}`)
	c.variables["marker"], c.variables["file"] = c.marker, filepath.Join(t.TempDir(), "archive")
	c.variables["archive"] = filepath.Join(t.TempDir(), "earlier") // out of an erasure's reach
	c.Declare("orders", brokertest.QueueSpec{Durable: true, Args: arguments})
	c.Declare("dead", brokertest.QueueSpec{Durable: true})
	return c
}

func TestErase(t *testing.T) {
	brokertest.NeedsProcess(t)
	flags := slices.Concat(scaledDown, []string{"--mqtt", "127.0.0.1:0", "--segment-size=64KiB"}) // each cell reads all files
	t.Run("node", func(t *testing.T) {
		node := brokertest.StartSite(t, nil, append(flags, "--stream", "127.0.0.1:0")...)
		s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP, folders: []string{node.Millrace.Dir}}
		markers := wantAllErased(t, s, "text", "id", "queue")
		node.Kill()
		if err := os.RemoveAll(filepath.Join(s.broker.Dir, "index")); err != nil {
			t.Fatal(err)
		}
		node.Start(t)
		node.Millrace.VerifyLog(t)
		for _, marker := range markers[:min(len(markers), 10)] {
			wantNowhere(t, marker, s.folders...)
		}
	})
	t.Run("cluster", func(t *testing.T) {
		s := startCluster(t, flags...)
		t.Run("refuses only the names that no group knows", func(t *testing.T) { wantNamesCheckedInAllGroups(s.newLeak(t, nil)) })
		wantAllErased(t, s, "text")
	})
}

// wantNamesCheckedInAllGroups needs a virtual host with two shards. Each shard then lacks one of the partitions of a super stream.
func wantNamesCheckedInAllGroups(c *leak) {
	c.publishThree("", nil)
	c.must(`PUT /api/stream/super-streams/$vhost/parts {"partitions":2}`)
	for _, line := range []string{
		"erase --queue orders --queue ordres --yes",
		"erase --queue parts-0 --queue parts-1 --queue orders --queue ordres --yes",
		`POST /api/erase {"select":{"queue":["orders","ordres"]},"dry_run":false}`,
	} {
		if _, err := c.do(line); err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), `\`, ""), `no queue "ordres"`) {
			c.t.Errorf("%s: want a refusal of the mistyped name, got %v", line, err)
		}
	}
	c.WantReady("orders", 3)
	c.must(`POST /api/erase {"select":{"vhost":"$vhost","queue":["parts-0","parts-1"]}}`)
}

// wantAllErased plays all rows with some columns, and returns the markers.
func wantAllErased(t *testing.T, s *site, columns ...string) (markers []string) {
	var mu sync.Mutex
	tenant := s.newLeak(t, nil).vhost
	t.Run("in", func(t *testing.T) {
		for _, h := range hideouts {
			for _, column := range columns {
				if h.onlyText && column != "text" || h.needsGroups && s.shards == 0 {
					continue
				}
				t.Run(h.name+"/"+column, func(t *testing.T) {
					t.Parallel()
					c := s.newLeak(t, h.arguments)
					wantBystanders := c.addBystanders(column, tenant)
					c.wantErased(&h, selections[column], column == "text")
					wantBystanders()
					mu.Lock()
					defer mu.Unlock()
					markers = append(markers, c.marker)
				})
			}
		}
	})
	return markers
}

// wantErased is the promise: a dry run changes nothing, and after the erasure no file or reader has the secret, and the neighbours are intact.
func (c *leak) wantErased(h *hideout, selection string, reads bool) {
	if h.plant == nil {
		c.publishThree("", h.headers)
	} else {
		h.plant(c)
	}
	if h.then != nil {
		h.then(c)
	}
	if selection += " " + h.flags; reads {
		c.must("erase " + selection)
	}
	wantStored(c.t, c.marker, c.site.folders...)
	if out := c.must("erase --yes " + selection); !strings.Contains(out, "Erased ") {
		c.t.Errorf("the command does not say that it has erased the message: %s", out)
	}
	wantNowhere(c.t, c.marker, c.site.folders...)
	if reads {
		c.wantUnreadable()
	}
	if h.check != nil {
		h.check(c)
	} else {
		after(h.back...)(c)
		c.wantOnlyNeighbours(cmp.Or(h.queue, "orders"))
	}
}

func (c *leak) wantUnreadable() {
	for _, line := range readers {
		out, _ := c.do(line) // the queue may be deleted, and a search finds nothing
		if strings.Contains(out, c.marker) && !strings.Contains(line, "timeline") || strings.Contains(line, "timeline") && strings.Contains(out, `"lsn"`) {
			c.t.Errorf("%s has the erased text: %s", line, out)
		}
	}
	wantNowhere(c.t, c.marker, filepath.Dir(c.variables["file"]))
	if entry := c.auditEntry("erase"); !strings.Contains(entry, "message") && c.Client != nil && !c.IsClosed() {
		c.t.Errorf("the audit trail has no erasure with a count: %q", entry)
	}
}

// send publishes a message that has its text in the body, in a header and in both ids.
func (c *leak) send(exchange, text string, more amqp.Table) {
	c.SendConfirmed(exchange, "orders", c.message(text, more))
}

func (c *leak) message(text string, more amqp.Table) amqp.Publishing {
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(text), MessageId: text, CorrelationId: text, Headers: amqp.Table{"customer": text}}
	maps.Copy(m.Headers, more)
	if text == c.marker {
		m.Body, m.MessageId = []byte(c.body), c.word
	}
	return m
}

func (c *leak) publishThree(exchange string, headers amqp.Table) {
	for _, text := range []string{"before", c.marker, "after"} {
		c.send(exchange, text, headers)
	}
}

func (c *leak) commit() {
	c.SendConfirmed("amq.transaction", "commit", amqp.Publishing{Headers: inTransfer})
}

func ack(d amqp.Delivery) error    { return d.Ack(false) }
func reject(d amqp.Delivery) error { return d.Reject(false) }

// take gets three messages. settle may be nil.
func (c *leak) take(queue string, settle func(amqp.Delivery) error) {
	for range 3 {
		if d := c.Fetch(queue); settle != nil {
			c.Must(settle(d))
		}
	}
	c.Ready(queue) // the broker has seen the settlements
}

func (c *leak) wantOnlyNeighbours(queue string) {
	c.t.Helper()
	brokertest.Eventually(c.t, "the neighbours", func() bool { return c.Ready(queue) >= len(neighbours) })
	c.WantReady(queue, len(neighbours))
	for _, text := range neighbours {
		d := c.WantBodies(queue, text)[0]
		c.Must(d.Ack(false))
		if d.MessageId != text || d.Headers["customer"] != text {
			c.t.Errorf("the message %q has changed: %+v", text, d)
		}
	}
	c.WantReady(queue, 0)
}

// trace sends the traces of the queue orders to the queue dead.
func (c *leak) trace() {
	c.must("vhost trace $vhost")
	for _, key := range []string{"publish.#", "deliver.orders"} {
		c.Must(c.QueueBind("dead", key, "amq.rabbitmq.trace", false, nil))
	}
}

func (c *leak) awaitReady(queue string, n int) {
	c.t.Helper()
	brokertest.Eventually(c.t, fmt.Sprintf("%d messages in %s", n, queue), func() bool { return c.Ready(queue) == n })
}

// wantTraces checks how many traces are left.
func wantTraces(n int) func(*leak) {
	return func(c *leak) { c.WantReady("dead", n) }
}

// wantOffsets checks that the neighbours keep their offsets in a stream, in both ways to read it.
func wantOffsets(want ...uint64) func(*leak) {
	return func(c *leak) {
		bodies, offsets := streamtest.Dial(c.t, c.site.broker.StreamAddress(c.t), c.vhost).Read("orders", 0, len(want), map[string]string{})
		if !slices.Equal(bodies, neighbours) || !slices.Equal(offsets, want) {
			c.t.Errorf("a stream client got %q at %v, want the offsets %v", bodies, offsets, want)
		}
		c.Prefetch(1)
		consumer := c.NewConsumer("orders", brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": "first"}})
		for i, text := range neighbours {
			d := consumer.WantBodies(text)[0]
			c.Must(d.Ack(false))
			if d.Headers["x-stream-offset"] != int64(want[i]) {
				c.t.Errorf("%q has the offset %v, want %d", text, d.Headers["x-stream-offset"], want[i])
			}
		}
	}
}

func entryOf(body string) bundle.Entry { return streamtest.Entry(0, streamtest.Data(body)) }

// subEntry returns a batch as stream clients make it.
func subEntry(compressed bool, bodies ...string) bundle.Entry {
	var plain []byte
	for _, body := range bodies {
		plain = append(plain, entryOf(body).Data...)
	}
	kind, stored := byte(0x80), plain
	if compressed {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(plain) // a buffer takes all
		_ = w.Close()
		kind, stored = 0x90, packed.Bytes()
	}
	head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(bodies))), uint32(len(plain)))
	return bundle.Entry{Data: append(binary.BigEndian.AppendUint32(head, uint32(len(stored))), stored...)}
}

func (c *leak) publishEntries(entries ...bundle.Entry) {
	client := streamtest.Dial(c.t, c.site.broker.StreamAddress(c.t), c.vhost)
	client.Must(streamwire.DeclarePublisher, uint8(0), "", "orders")
	for i := range entries {
		entries[i].ID = uint64(i + 1)
	}
	client.Publish(entries...)
}

// Each protocol stores its own form of a message, and has its own sender, which must pass over the gap.
func TestNoProtocolReturnsAnErasedMessage(t *testing.T) {
	brokertest.NeedsProcess(t)
	g, marker := startGateway(t), newMarker()
	trips := g.planTrips(new(obstacle))
	for _, r := range trips {
		secret := richLetter.only(r.in.fields)
		secret.body = marker
		r.check(r.in.send(r, secret))
		r.check(ports[0].send(r, letter{body: "end"}))
	}
	if out := g.broker.Operate(t, "erase", marker, "--yes"); !strings.Contains(out, fmt.Sprintf("Erased %d messages", len(trips))) {
		t.Errorf("want %d erased messages: %s", len(trips), out)
	}
	for _, r := range trips {
		if got := r.out.receive(r)(); got.body != "end" {
			t.Errorf("%s/%s: got %q", r.in.name, r.out.name, got.body)
		}
	}
	wantNowhere(t, marker, g.broker.Dir)
}

// auditEntry returns the newest entry of the cell's audit trail with an operation.
func (c *cell) auditEntry(operation string) (entry string) {
	for line := range strings.Lines(c.must("audit --json --url $api")) {
		if strings.Contains(line, `"did":"`+operation+`"`) && strings.Contains(line, `"vhost":"`+c.vhost+`"`) {
			entry = line
		}
	}
	return entry
}

const undoOrders = "undo --queue orders --yes"
