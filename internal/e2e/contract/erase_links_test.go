package contract

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/policy"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestEraseAndExplainFollowEveryKindOfLink(t *testing.T) {
	brokertest.NeedsProcess(t)
	node := brokertest.StartSite(t, nil, slices.Concat(scaledDown, []string{"--stream", "127.0.0.1:0"})...)
	s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP, folders: []string{node.Millrace.Dir}}
	for name, test := range map[string]func(*leak){
		"a trace names its message":             (*leak).explainTraces,
		"a trace outlasts its binding":          (*leak).eraseAfterTracing,
		"a trace without a link has a guess":    (*leak).eraseUnlinkedTrace,
		"a copy names its message in a bundle":  (*leak).eraseOutOfBundle,
		"a file goes with its name":             func(c *leak) { c.eraseFile("customers.csv") },
		"a file goes with any of its pieces":    func(c *leak) { c.eraseFile("--vhost $vhost lastpiece") },
		"a client cannot name an original":      (*leak).forgeStamp,
		"a false announcement erases no pieces": (*leak).forgeAnnouncements,
	} {
		t.Run(name, func(t *testing.T) { test(s.newLeak(t, nil)) })
	}
}

func (c *leak) wantOutput(line string, parts ...string) {
	c.t.Helper()
	out := c.must(line)
	for _, part := range parts {
		if !strings.Contains(out, part) {
			c.t.Errorf("%s: the output lacks %q:\n%s", line, part, out)
		}
	}
}

func (c *leak) explainTraces() {
	c.trace()
	c.send("", c.marker, nil)
	c.Must(c.Fetch("orders").Ack(false))
	c.awaitReady("dead", 2)
	record := c.number(strings.SplitAfter(c.must("log cat --json --queue orders --body $marker"), "\n")[0], "lsn")
	out := c.must(fmt.Sprint("log explain --follow --json ", record))
	if link := fmt.Sprintf(`"link":{"kind":"trace","lsn":%d}`, record); strings.Count(out, link) != 2 {
		c.t.Errorf("want two messages with %s:\n%s", link, out)
	}
	c.wantOutput(fmt.Sprint("log explain ", record+1), fmt.Sprint("A trace of message ", record))

	// A seek brings the message back, although its queue now has a trace of it.
	c.Must(c.QueueBind("orders", "deliver.orders", "amq.rabbitmq.trace", false, nil))
	c.send("", "second", nil)
	c.Must(c.Fetch("orders").Ack(false))
	c.awaitReady("orders", 1)
	c.must("queue seek orders --to 1h --yes")
	c.WantReady("orders", 3)
}

// traceUntilCommit publishes a message without an id in a transaction. The traces' queue is unbound before the commit.
func (c *leak) traceUntilCommit() {
	c.trace()
	tx, err := c.Conn.Channel()
	c.Must(err)
	c.Must(tx.Tx())
	c.Must(tx.Publish("", "orders", false, false, brokertest.Persistent(c.marker)))
	c.awaitReady("dead", 1)
	for _, key := range []string{"publish.#", "deliver.orders"} {
		c.Must(c.QueueUnbind("dead", key, "amq.rabbitmq.trace", nil))
	}
	c.Must(tx.TxCommit())
}

// eraseRecordIn returns the command that erases the only record of a queue.
func (c *leak) eraseRecordIn(queue string) string {
	return fmt.Sprintf("erase --yes --from %d --to %[1]d", c.number(c.must("log cat --json --body $marker --queue "+queue), "lsn"))
}

func (c *leak) eraseAfterTracing() {
	c.traceUntilCommit()
	c.wantOutput(c.eraseRecordIn("orders"), "Erased 2 messages")
	wantNowhere(c.t, c.marker, c.site.folders...)
}

func (c *leak) eraseUnlinkedTrace() {
	c.traceUntilCommit()
	c.wantOutput(c.eraseRecordIn("dead")+" --include-guesses", "Erased 2 messages")
	wantNowhere(c.t, c.marker, c.site.folders...)
}

// eraseOutOfBundle has three equal messages without ids, so only their offsets tell the copies apart.
func (c *leak) eraseOutOfBundle() {
	c.must("queue delete orders")
	c.Declare("orders", brokertest.QueueSpec{Durable: true, Args: asStream})
	c.publishEntries(entryOf(c.marker), entryOf(c.marker), entryOf(c.marker))
	c.must(replayOrders)
	second := c.number(strings.SplitAfter(c.must("log cat --json --queue dead --body $marker"), "\n")[1], "lsn")
	c.wantOutput(fmt.Sprint("log explain ", second), "A replay of message", ", offset 1\n")
	c.wantOutput(fmt.Sprintf("erase --yes --from %d --to %[1]d", second), "Erased 2 messages")
	c.WantReady("dead", 2)
	c.wantOutput("erase --queue orders --body $marker", "4 messages to erase")
}

// sendFile sends a file of two pieces to the queue reports. The marker is in the first.
func (c *leak) sendFile() {
	c.variables["path"] = filepath.Join(c.t.TempDir(), "customers.csv")
	c.Must(os.WriteFile(c.variables["path"], []byte(c.marker+strings.Repeat("\n", policy.FilePiece)+"lastpiece"), 0o600))
	c.must("file send reports $path")
}

func (c *leak) eraseFile(selection string) {
	c.trace()
	c.sendFile()
	wantStored(c.t, c.marker, c.site.folders...)
	c.must("erase --yes --vhost $vhost " + selection)
	wantNowhere(c.t, c.marker, c.site.folders...)
	c.WantReady("reports", 0)
	if queues := c.must("GET /api/queues/$vhost"); strings.Contains(queues, "customers.csv") {
		c.t.Errorf("a stream still has the file's name: %s", queues)
	}
}

func (c *leak) forgeStamp() {
	c.send("", c.marker, nil)
	victim := c.number(strings.SplitAfter(c.must("log cat --json --queue orders --body $marker"), "\n")[0], "lsn")
	address, err := client.ParseURL(c.site.broker.As("guest", "guest", c.vhost).URL, client.TLS{})
	c.Must(err)
	conn, err := client.Dial(c.t.Context(), address, client.Config{})
	c.Must(err)
	defer conn.HangUp()
	_, err = conn.Call(client.FirstChannel, &wire.ConfirmSelect{}, wire.ConfirmSelectOkID)
	c.Must(err)
	stamp := wire.Stamp{Kind: wire.StampNumbered, Name: wire.Token{1}, Number: 1, Original: wire.LogRecord{LSN: uint64(victim)}}
	frames := wire.AppendMethod(nil, client.FirstChannel, &wire.BasicPublish{Keys: wire.MakeKeys("dead", "dead"), Ticket: wire.TicketToQueue, Stamp: stamp})
	c.Must(conn.Write(wire.AppendContent(frames, client.FirstChannel, wire.AppendHeader(nil, 1, &wire.Properties{}), []byte("x"), conn.FrameMax())))
	c.awaitReady("dead", 1)
	c.wantOutput("erase --yes --vhost $vhost --queue dead", "Erased 1 message")
	c.WantReady("orders", 1)
}

func (c *leak) forgeAnnouncements() {
	c.sendFile()
	genuine := c.Fetch("reports").Body
	c.must(`PUT /api/users/mallory {"password":"mallory","tags":""}`)
	c.must(`PUT /api/permissions/$vhost/mallory {"configure":"^$","write":".*","read":".*"}`)
	uri, err := amqp.ParseURI(c.site.broker.URL)
	c.Must(err)
	for user, body := range map[string]string{"mallory": string(genuine), "guest": strings.Replace(string(genuine), "customers", "other", 1)} {
		uri.Username, uri.Password, uri.Vhost = user, user, c.vhost
		sender := (&brokertest.Broker{URL: uri.String()}).Connect(c.t)
		c.Must(sender.Tx())
		c.Must(sender.Publish("", "dead", false, false, amqp.Publishing{Type: policy.FileType, Body: []byte(body)}))
		c.Must(sender.TxCommit())
	}
	c.wantOutput("erase --yes --vhost $vhost --queue dead", "Erased 2 messages")
	wantStored(c.t, c.marker, c.site.folders...)
}

func TestAShovelledCopyNamesItsOriginalInAnotherGroup(t *testing.T) {
	brokertest.NeedsProcess(t)
	s := startCluster(t)
	s.shards = 0
	c := s.newLeak(t, nil)
	own := c.number(c.must("GET /api/vhosts/$vhost"), "group")
	c.variables["group"] = fmt.Sprint((own + 1) % 3)
	c.must(`PUT /api/vhosts/far {"group":$group}`)
	c.must(`PUT /api/permissions/far/guest {"configure":".*","write":".*","read":".*"}`)
	c.send("", c.marker, nil)
	record := c.number(c.must("log cat --json --vhost $vhost --body $marker"), "lsn")
	c.must(`PUT /api/parameters/shovel/$vhost/s {"value":{"src-uri":"amqp:///$vhost","src-queue":"orders","dest-uri":"amqp:///far","dest-queue":"copies"}}`)
	var out string
	brokertest.Eventually(t, "the copy", func() bool {
		out, _ = c.do("log explain --group $group --message-id $marker")
		return strings.Contains(out, "Routing")
	})
	if want := fmt.Sprintf("A bridge's copy of message %d, in group %d\n", record, own); !strings.Contains(out, want) {
		t.Errorf("the explanation lacks %q:\n%s", want, out)
	}

	// An erasure follows the link in both directions.
	if n := c.number(c.must(`POST /api/erase {"select":{"vhost":"far","queue":"copies"}}`), "messages"); n != 2 {
		t.Errorf("the copy and its original are %d messages", n)
	}
	c.wantOutput("erase --yes --queue orders", "Erased 2 messages", fmt.Sprintf("(copy of %d in group %d)", record, own))
	wantNowhere(t, c.marker, s.folders...)
}
