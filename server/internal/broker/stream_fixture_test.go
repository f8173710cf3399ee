package broker_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// stream declares a stream.
func (c *client) stream(name string, arguments amqp.Table) {
	c.f.Helper()
	all := amqp.Table{"x-queue-type": "stream"}
	maps.Copy(all, arguments)
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: all})
}

// readStream subscribes on a new connection. A nil offset lets the broker remember the consumer.
func (f *fixture) readStream(name, tag string, offset any) *client {
	f.Helper()
	c, consumer := f.client(), queue.Consumer{Tag: tag, Limit: 10_000}
	if offset != nil {
		consumer.Arguments = amqp.Table{"x-stream-offset": offset}
	}
	c.consume(name, consumer)
	return c
}

// offsets waits for n deliveries, and describes each by its offset and the first word of its body.
func (c *client) offsets(n int) string {
	c.f.Helper()
	c.sink.await(c.f, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.sink.mu.deliveries) >= n })
	var words []string
	for _, d := range c.sink.take() {
		offset, _ := d.Offset()
		word, _, _ := strings.Cut(c.body(d.LSN), " ")
		words = append(words, fmt.Sprintf("%d=%s", offset, word))
		c.Outlet.Sent(1, int64(d.Size))
	}
	c.view.Release()
	return strings.Join(words, " ")
}

// flipBitIn damages the first record of the log's segments that contains a text, and returns its file.
func (f *fixture) flipBitIn(text string) (path string) {
	f.Helper()
	path = f.fileWith(text)
	data, err := os.ReadFile(path)
	f.succeeds(err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	f.succeeds(err)
	at := bytes.Index(data, []byte(text))
	_, err = file.WriteAt([]byte{data[at] ^ 1}, int64(at))
	f.succeeds(err, file.Close())
	return path
}
