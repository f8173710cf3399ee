package modeltest

import (
	"net"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// overStreamProtocol calls use with a new connection.
func (r *run) overStreamProtocol(h *model.Host, use func(*streamclient.Conn)) {
	socket, err := net.DialTimeout("tcp", r.announced("streams"), r.timeout)
	r.must(err)
	defer socket.Close()
	c := streamclient.New(socket, 4096, r.timeout)
	r.must(c.LogIn("model", model.Admin, model.Admin, h.Name))
	use(c)
}

// queryNumber returns the answer to QuerySequence or QueryOffset.
func (r *run) queryNumber(c *streamclient.Conn, key wire.Key, name string, q *model.Queue) uint64 {
	f, err := c.Call(key, name, q.Name)
	r.must(err)
	return f.Uint64()
}

// publishBundle sends one frame of a named publisher, which may repeat some of its ids.
func publishBundle(r *run) {
	h, q := r.queue(isStream)
	name := pick(r, "till", "scale")
	last := q.LastIDs[name]
	first := last + 1 - min(last, pick[uint64](r, 0, 0, 1, 3))
	var entries []bundle.Entry
	for id := range pick[uint64](r, 1, 2, 4) {
		body := r.body()
		q.Append(name, first+id, body)
		entries = append(entries, streamtest.Entry(first+id, streamtest.Data(body)))
	}
	r.plan("%s: %s sends %d messages from id %d on to stream %s", h.Name, name, len(entries), first, q.Name)
	r.overStreamProtocol(h, func(c *streamclient.Conn) {
		r.expect("last id", r.queryNumber(c, wire.QuerySequence, name, q), last)
		_, err := c.Call(wire.DeclarePublisher, uint8(0), name, q.Name)
		r.must(err)
		r.must(streamtest.Publish(c, entries...))
	})
}

// subscribeToStream reads a stream to its end. The offsets must be those that AMQP's consumers see.
func subscribeToStream(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return isStream(q) && len(q.Entries) > 0 })
	at, from := r.pickOffset(q)
	r.plan("%s: subscribe to stream %s at offset %d", h.Name, q.Name, from)
	r.overStreamProtocol(h, func(c *streamclient.Conn) {
		_, err := c.Call(wire.Subscribe, uint8(0), q.Name, wire.Start{Kind: wire.StartOffset, Value: uint64(from)}, uint16(0), map[string]string{})
		r.must(err)
		for end := q.VisibleEnd() - q.First; at < end; {
			r.must(streamtest.ReadChunk(c, uint64(from), func(offset uint64, body string) {
				if at == end {
					r.failf("%s follows the end of the stream", label(body))
				}
				for q.Entries[at].Erased {
					at++
				}
				r.expect("message", body, q.Entries[at].Body)
				r.expectOffset(q, at, int64(offset))
				at++
			}))
		}
	})
}

// storeOffset checks a consumer's stored offset, and stores another. Once that has been read back, it must survive any crash.
func storeOffset(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return isStream(q) && len(q.Entries) > 0 })
	name := pick(r, "billing", "audit")
	before, stored := q.Stored[name]
	_, offset := r.pickOffset(q)
	q.Stored[name] = uint64(offset)
	r.plan("%s: %s stores offset %d in stream %s", h.Name, name, offset, q.Name)
	r.overStreamProtocol(h, func(c *streamclient.Conn) {
		if stored {
			r.expect("earlier offset", r.queryNumber(c, wire.QueryOffset, name, q), before)
		}
		r.must(c.Send(wire.StoreOffset, name, q.Name, uint64(offset)))
		r.expect("offset", r.queryNumber(c, wire.QueryOffset, name, q), uint64(offset))
	})
}
