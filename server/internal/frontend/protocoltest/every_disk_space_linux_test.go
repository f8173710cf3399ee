package protocoltest_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// The consumer's backlog is spread over the whole log, and is larger than the socket buffers of both sides.
func TestStalledConsumerKeepsNoOtherMessagesOnDisk(t *testing.T) {
	const backlog, neighbours = 7 << 20, 5
	for _, size := range []int{3500, 7000} { // copied, and spliced
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			f := startWithTransport(t, server.Config{SegmentSize: 128 << 10, CheckpointEvery: 50 * time.Millisecond}, amqpProtocol{}, overTCP)
			f.server.API().Call(f.t, "PUT", "/api/queues/%2F/"+subscriberID, object{"durable": true}, nil)
			f.server.API().Call(f.t, "PUT", "/api/queues/%2F/neighbour", object{"durable": true}, nil)
			addresses, _, _ := f.protocol.addresses(f.server.Server)
			publisher := (&brokertest.Broker{URL: "amqp://guest:guest@" + addresses[0].String()}).Connect(t)
			bodies, noise := numberedBodies(backlog/size), make([]byte, neighbours*size)
			for i := range bodies {
				rand.Read(noise)
				bodies[i] += string(noise[:size])
				publisher.Send("", subscriberID, bodies[i])
				publisher.Send("", "neighbour", string(noise))
			}
			publisher.WantReady("neighbour", len(bodies))

			consumer := f.connect(subscriberID)
			resume := consumer.stopReading()
			defer resume()
			requests := f.protocol.subscribe(len(bodies))
			consumer.write(bytes.Join(requests, nil))
			brokertest.EventuallyWithin(t, timeout, "deliveries have begun", func() bool { return publisher.Ready(subscriberID) < len(bodies) })
			f.server.API().Call(f.t, "DELETE", "/api/queues/%2F/neighbour", nil, nil)
			brokertest.EventuallyWithin(t, timeout, "the log has little more than the backlog", func() bool { return brokertest.LogBytes(t, f.server.Config.Data) < backlog*5/4 })
			brokertest.EventuallyWithin(t, timeout, "at most three deleted files are in use", func() bool { return f.deletedFilesInUse() <= 3 })

			resume()
			for range requests {
				await(consumer, "reply", consumer.replies)
			}
			consumer.receive(bodies...)
		})
	}
}

func (f *transportFixture) deletedFilesInUse() int {
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		f.t.Fatal(err)
	}
	files := map[string]bool{}
	for _, path := range regexp.MustCompile(regexp.QuoteMeta(f.server.Config.Data)+`/log/\S+ \(deleted\)`).FindAll(mappings, -1) {
		files[string(path)] = true
	}
	return len(files)
}
