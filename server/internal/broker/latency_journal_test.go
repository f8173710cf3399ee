package broker_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// The journal is gathered with the state lock held and written with the append lock held. However many queues have something
// to tell at once, each time it is of a bounded number of them.
func TestJournalOfManyQueuesIsWrittenInPieces(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20, Sync: wal.SyncOS})
	c := f.Client()
	const many = 3000
	for i := range many {
		name := c.Durable(fmt.Sprint("q", i))
		c.Send(name, "m")
		c.MustConsume(name, queue.Consumer{Tag: name})
	}
	c.Received(many)
	c.Ack(0, true)
	f.FlushJournal()
	settled, most := 0, 0
	for _, file := range f.Broker.Log().Segments() {
		data, err := os.ReadFile(file.Path)
		if err != nil {
			t.Fatal(err)
		}
		for at := segment.HeaderSize; at < int(file.End); {
			batch, err := segment.ParseBatch(data, at, file.Epoch)
			if err != nil {
				t.Fatal(err)
			}
			n := 0
			for _, r := range batch.Records() {
				if r.Kind() == segment.KindSettle {
					n++
				}
			}
			settled, most = settled+n, max(most, n)
			at += batch.Length
		}
	}
	if settled != many || most > 1024 {
		t.Errorf("%d queues have told of their message, want %d; up to %d in one batch", settled, many, most)
	}
	f.Crash(coretest.LoseIndex)
	for _, name := range []string{"q0", "q1500", "q2999"} {
		coretest.Want(t, "left in "+name, f.Client().Ready(name), 0)
	}
}
