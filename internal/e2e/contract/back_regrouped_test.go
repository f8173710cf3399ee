package contract

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// This column has a node of its own. All its losses happen first, so that one regrouping takes all their records.
func TestBringBackFromARegroupedFile(t *testing.T) {
	brokertest.NeedsProcess(t)
	s := startNode(t, "--segment-size", "4MiB", "--checkpoint-every", "1s")
	for _, w := range waysBack {
		t.Run(w.name, func(t *testing.T) {
			c := &incident{cell: s.newCell(t), way: w, history: histories[0], queue: "orders"}
			c.happen()
			t.Parallel()
			c.wantEachMessageOnce()
		})
	}
	s.newCell(t).regroupFirstFile()
}

// regroupFirstFile fills the node's first segment with interleaved backlogs, and waits until it is regrouped.
func (c *cell) regroupFirstFile() {
	const queues = 20
	for i := range queues {
		c.Declare(fmt.Sprint(i), brokertest.QueueSpec{Durable: true})
	}
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, 4<<10)}
	for i := range 1200 {
		c.SendConfirmed("", fmt.Sprint(i%queues), m)
	}
	brokertest.EventuallyWithin(c.t, 2*time.Minute, "the first file is regrouped", func() bool {
		brokertest.LetRealTimePass(time.Second) // each look starts a process
		var first struct {
			Generation string
			Complete   bool
		}
		files := brokertest.Run(c.t, "log", "ls", "--quick", "--json", "--data", c.site.broker.Dir)
		c.Must(json.NewDecoder(strings.NewReader(files.Stdout)).Decode(&first))
		return first.Generation == "old" && first.Complete
	})
}
