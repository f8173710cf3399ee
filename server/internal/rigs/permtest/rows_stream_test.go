package permtest

import (
	"bytes"
	"errors"
	"os"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// streamClient speaks the stream protocol.
type streamClient struct {
	socket
	frames *streamclient.Conn
}

func (c *cell) streamsOver(listener string) (conn *streamClient) {
	c.connect(func() { conn = c.dialStreams(&c.transcript, listener, "matrix", c.name, c.password) })
	c.clients = append(c.clients, conn)
	return conn
}

func (v *tenant) dialStreams(log *transcript, listener, name, user, password string) *streamClient {
	c := &streamClient{socket: socket{transcript: log, tenant: v, conn: v.dial(v.t, listener)}}
	c.frames = streamclient.New(c.conn, 4096, brokertest.Timeout)
	if err := c.frames.LogIn(name, user, password, v.vhost); err != nil {
		c.end(err.Error())
	}
	return c
}

// read reads frames until one is the last that is wanted.
func (c *streamClient) read(last func(wire.Key) bool) {
	for !c.ended {
		input := c.frames.Unread()
		f, ok, err := c.frames.Next()
		c.record(input[:len(input)-len(c.frames.Unread())], err)
		switch {
		case !ok:
			if err = c.frames.FillSoon(); errors.Is(err, os.ErrDeadlineExceeded) {
				c.record(nil, err)
			}
		case f.Key == wire.Close, f.Key == wire.PublishError, f.Key == wire.MetadataUpdate:
			err = streamclient.Unexpected(&f)
		case f.Key&wire.Response != 0:
			_, err = streamclient.Result(&f)
		}
		if err != nil {
			c.end(err.Error())
		} else if ok && last(f.Key) {
			return
		}
	}
}

func (c *streamClient) call(key wire.Key, fields ...any) {
	c.write(wire.Append(nil, key, uint32(1), fields))
	c.read(func(got wire.Key) bool { return got == key|wire.Response })
}

func (c *streamClient) roundTrip() { c.call(wire.CommandVersions, 0) }

func (c *streamClient) await(text string) {
	if arrived := func(wire.Key) bool { return text != "" && bytes.Contains(c.received, []byte(text)) }; !arrived(0) {
		c.read(arrived)
	}
}

func (c *streamClient) subscribe(start uint16) {
	c.call(wire.Subscribe, uint8(0), "journal", wire.Start{Kind: start}, uint16(10), map[string]string{})
}

func streamRequest(name string, needs rights, e effect, key wire.Key, fields ...any) row {
	return row{name: "stream " + name, needs: needs, effect: e, play: func(c *cell) {
		conn := c.streamsOver("stream")
		c.begin()
		conn.call(key, fields...)
	}}
}

func streamRows() []row {
	subscribe := func(listener string) row {
		return row{name: "listener " + listener, needs: read, effect: shows(secretBody), readOnly: true, play: func(c *cell) {
			conn := c.streamsOver(listener)
			c.begin()
			conn.subscribe(wire.StartFirst)
			c.expect(conn, secretBody)
		}}
	}
	return []row{
		subscribe("stream"),
		subscribe("stream/ssl"),
		streamRequest("Create", configure, changes, wire.Create, "new", 0),
		streamRequest("Delete", configure, changes, wire.Delete, "journal"),
		streamRequest("CreateSuperStream", configure|write|read, changes, wire.CreateSuperStream, "new", []string{"new-0"}, []string{"0"}, 0),
		streamRequest("DeleteSuperStream", configure, changes, wire.DeleteSuperStream, "parts").after(addSuperStream),
		streamRequest("DeclarePublisher", write, answers, wire.DeclarePublisher, uint8(0), "", "journal").leavesTenant(),
		streamRequest("StreamStats", read, answers, wire.StreamStats, "journal").leavesTenant(),
		streamRequest("ResolveOffsetSpec", read, answers, wire.ResolveOffset, "journal", wire.Start{Kind: wire.StartLast}).leavesTenant(),
		streamRequest("QueryOffset", read, answers, wire.QueryOffset, "reader", "journal").after((*tenant).connectOwnersStream),
		streamRequest("QueryPublisherSequence", enter|readOrWrite, answers, wire.QuerySequence, "writer", "journal").leavesTenant(),
		streamRequest("Route", enter, answers, wire.Route, "0", "parts").after(addSuperStream),
		streamRequest("Partitions", enter, answers, wire.Partitions, "parts").after(addSuperStream),
		{name: "stream StoreOffset", needs: read, effect: answers, play: func(c *cell) {
			conn := c.streamsOver("stream")
			c.begin()
			conn.write(wire.Append(nil, wire.StoreOffset, "forged", "journal", uint64(7)))
			conn.roundTrip()
		}},
		{name: "stream Publish", needs: write, effect: changes, play: func(c *cell) {
			conn := c.streamsOver("stream")
			conn.call(wire.DeclarePublisher, uint8(0), "", "journal")
			c.begin()
			conn.write(wire.Append(nil, wire.Publish, uint8(0), 1, uint64(1), []byte("forged")))
			conn.read(func(got wire.Key) bool { return got == wire.PublishConfirm })
		}},
		{name: "stream Subscribe: open subscription", needs: read, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.streamsOver("stream")
			conn.subscribe(wire.StartNext)
			c.changed()
			c.follow(conn, func(body string) { c.send("", "journal", body) })
		}},
	}
}

// connectOwnersStream opens a stream connection of the owner, with a publisher, a subscription and stored offsets.
func (v *tenant) connectOwnersStream() {
	conn := v.dialStreams(new(transcript), "stream", secretConnection, v.ownerName, password)
	v.t.Cleanup(conn.hangUp)
	conn.write(wire.Append(nil, wire.StoreOffset, "reader", "journal", uint64(0)))
	conn.write(wire.Append(nil, wire.StoreOffset, secretName, "journal", uint64(0)))
	conn.call(wire.DeclarePublisher, uint8(0), "", "journal")
	conn.subscribe(wire.StartNext)
	conn.mustWork()
}

func streamRouteRows() []row {
	rows := []row{
		route("PUT /api/stream/super-streams/{vhost}/{exchange=new}", manage|enter|configure|write|read, changes, `{"partitions": 2}`),
		route("DELETE /api/stream/super-streams/{vhost}/{exchange=parts}", manage|enter|configure, changes).after(addSuperStream),
		route("DELETE /api/stream/connections/{vhost}/{connection}", closeConnections|enter, changes),
		route("GET /api/stream/{vhost}/{queue=journal}/tracking", seeHost, shows(secretName)).after((*tenant).connectOwnersStream),
		route("GET /api/stream-offsets/{vhost}/{queue=journal}", seeHost, shows(secretName)).after((*tenant).connectOwnersStream),
		route("PUT /api/stream-offsets/{vhost}/{queue=journal}", manage|enter|read, answers, `{"name": "forged", "offset": 0, "protocol": "amqp"}`),
		route("DELETE /api/stream-offsets/{vhost}/{queue=journal}?name=reader", manage|enter|read, answers).after((*tenant).connectOwnersStream),
		route("DELETE /api/stream-sequences/{vhost}/{queue=journal}?keep=0", manage|enter|configure, answers),
	}
	for _, path := range []string{
		"connections", "connections/{vhost}", "connections/{vhost}/{connection=stream}", "connections/{vhost}/{connection=stream}/publishers",
		"connections/{vhost}/{connection=stream}/consumers", "publishers", "publishers/{vhost}", "publishers/{vhost}/{queue=journal}", "consumers",
		"consumers/{vhost}",
	} {
		rows = append(rows, route("GET /api/stream/"+path, seeConnections, shows(secretConnection)).after((*tenant).connectOwnersStream))
	}
	return rows
}

func addSuperStream(v *tenant) {
	v.admin("PUT /api/stream/super-streams/{vhost}/parts", `{"partitions": 1}`)
}
