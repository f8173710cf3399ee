package permtest

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
)

type stompClient struct {
	socket
	frames *stomptest.Conn
}

func (c *cell) stompOver(listener string) (conn *stompClient) {
	c.connect(func() {
		conn = &stompClient{socket: socket{transcript: &c.transcript, tenant: c.tenant, conn: c.dial(c.t, listener)}}
		conn.frames = stomptest.New(conn.conn, brokertest.Timeout)
		conn.ask(stomptest.Connect(c.name, c.password, c.vhost))
	})
	c.clients = append(c.clients, conn)
	return conn
}

// read reads a frame, and reports whether it is a message.
func (c *stompClient) read() bool {
	f, err := c.frames.Next()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.record(nil, err)
	} else if err != nil {
		c.end("disconnected")
		return false
	}
	c.record(fmt.Append(nil, f.Headers, f.Body), nil)
	if f.Command == "ERROR" {
		c.end(f.Error())
	}
	return f.Command == "MESSAGE"
}

func (c *stompClient) ask(frames []byte) {
	c.write(frames)
	for more := !c.ended; more; {
		more = c.read()
	}
}

func (c *stompClient) call(command string, headers ...string) {
	c.ask(stomptest.Encode(command, "", append([]string{"receipt", "r", "id", "0"}, headers...)...))
}

func (c *stompClient) roundTrip() { c.ask(stomptest.Ping()) }

func (c *stompClient) await(text string) {
	for !c.ended && (text == "" || !bytes.Contains(c.received, []byte(text))) {
		c.read()
	}
}

func stompRows() []row {
	frame := func(command, destination string, needs rights, headers ...string) row {
		return row{name: fmt.Sprint("STOMP ", command, ": ", destination, headers), needs: needs, effect: changes, play: func(c *cell) {
			conn := c.stompOver("stomp")
			c.begin()
			conn.call(command, append([]string{"destination", destination}, headers...)...)
		}}
	}
	rows := []row{
		frame("SEND", "/queue/orders", write),
		frame("SEND", "/queue/new", configure|write),
		frame("SEND", "/reply-queue/orders", write),
		frame("SEND", "/exchange/events/plant.orders", write|topics),
		frame("SEND", "/topic/plant."+secretName, write|topics),
		frame("SEND", "/exchange/mine", own|impersonate, "user-id", root),
		frame("SUBSCRIBE", "/exchange/events/plant.#", own|read|topics, "x-queue-name", "mine-new", "durable", "true", "auto-delete", "false"),
		{name: "STOMP SUBSCRIBE: open topic", needs: own | read | topics, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.stompOver("stomp")
			conn.call("SUBSCRIBE", "destination", "/exchange/events/plant.#", "x-queue-name", "mine-new")
			c.changed()
			c.follow(conn, func(body string) { c.send("events", "plant.news", body) })
		}},
		{name: "STOMP COMMIT", needs: write, effect: changes, play: func(c *cell) {
			conn := c.stompOver("stomp")
			conn.call("BEGIN", "transaction", "t")
			conn.write(stomptest.Encode("SEND", "forged", "destination", "/queue/orders", "transaction", "t"))
			conn.roundTrip()
			c.begin()
			conn.call("COMMIT", "transaction", "t")
		}},
		{name: "STOMP SUBSCRIBE: open subscription", needs: read, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.stompOver("stomp")
			conn.call("SUBSCRIBE", "destination", "/amq/queue/empty")
			c.changed()
			c.follow(conn, func(body string) { c.send("", "empty", body) })
		}},
	}
	for _, listener := range []string{"stomp", "stomp/ssl", "http/web-stomp", "https/web-stomp"} {
		rows = append(rows, row{name: "listener " + listener, needs: read, effect: shows(secretBody), play: func(c *cell) {
			conn := c.stompOver(listener)
			c.begin()
			conn.call("SUBSCRIBE", "destination", "/queue/orders")
			c.expect(conn, secretBody)
		}})
	}
	return rows
}
