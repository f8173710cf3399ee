package contract

import (
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// With this header, three messages are worth a fragment.
var padding = amqp.Table{"padding": strings.Repeat(".", 90<<10)}

// leaveColdPartOut are the ways back whose commands read only the disks: they lack --queue, or are documented to.
var leaveColdPartOut = []string{"import of a part", "import of some lines", "import of lines to the queues", "import of a download"}

// This column has a node of its own. All its messages are published first, so that one compaction takes the cold ones out of the log.
func TestBringBackFromAColdPart(t *testing.T) {
	t.Parallel()
	node := brokertest.StartSite(t, nil, "--backup-to", t.TempDir(), "--segment-size=1MiB")
	s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP}
	inColdPart := history{stream: true, want: three, publish: func(c *incident) {
		c.declare("orders", asStream)
		for _, body := range three {
			c.SendConfirmed("", "orders", amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body), Headers: padding})
		}
		c.moveToColdPart()
		c.Disconnect()
		c.t.Parallel()
		c.connect(c.vhost)
	}}
	for _, w := range waysBack {
		if whyNot(s, w, inColdPart) == "" && !slices.Contains(leaveColdPartOut, w.name) {
			t.Run(w.name, func(t *testing.T) {
				c := &incident{cell: s.newCell(t), way: w, history: inColdPart, queue: "orders"}
				c.happen()
				c.wantEachMessageOnce()
			})
		}
	}
	node.Millrace.Stop()
	if got := brokertest.Run(t, "log", "compact", "--all", "--data", s.broker.Dir); got.Code != 0 {
		t.Fatalf("log compact: %+v", got)
	}
	node.Start(t)
	s.broker = node.Millrace
}

// moveToColdPart leaves only the newest of three messages of the stream orders on the disks.
func (c *cell) moveToColdPart() {
	c.must(`PUT /api/policies/$vhost/cold {"pattern":"orders","definition":{"local-bytes":0}}`)
	brokertest.Eventually(c.t, "two cold messages", func() bool {
		return c.number(c.must("GET /api/queues/$vhost/orders"), "millrace.parts.cold_messages") == 2
	})
}
