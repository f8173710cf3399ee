package broker_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// A publisher's goroutine adds deliveries to the session whose commit reads its acks. The race detector checks that they share a lock.
func TestAcksAreCommittedWhileDeliveriesArrive(t *testing.T) {
	t.Parallel()
	const messages = 200
	f := coretest.Open(t)
	worker, publisher := f.Client(), f.Client()
	worker.MustConsume(worker.Durable("q"), queue.Consumer{Tag: "c"})
	f.Succeeds(worker.Ch.SelectTx())
	var publishing sync.WaitGroup
	defer publishing.Wait()
	publishing.Go(func() {
		for i := range messages {
			publisher.SendConfirmed("q", fmt.Sprint(i))
		}
	})
	for done := 0; done < messages; {
		worker.Sink.Await(f, "a delivery", func() bool { return len(worker.Sink.Mu.Deliveries) > 0 })
		deliveries := worker.Sink.Take()
		worker.Described(deliveries)
		worker.Ack(deliveries[len(deliveries)-1].Tag, true)
		f.Succeeds(worker.Ch.Commit())
		done += len(deliveries)
	}
	publishing.Wait()
	f.Restart()
	coretest.Want(t, "messages that are back", f.Client().Ready("q"), 0)
}
