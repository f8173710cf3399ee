package streamtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// Client is a connection of the user guest.
type Client struct {
	*streamclient.Conn
	t testing.TB
}

// Connect opens a socket, which is closed when the test ends.
func Connect(t testing.TB, address string) *Client {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	c := &Client{streamclient.New(socket, 4096, time.Minute), t}
	c.Check(err)
	t.Cleanup(c.HangUp)
	return c
}

// Dial connects and logs in.
func Dial(t testing.TB, address, vhost string) *Client {
	t.Helper()
	c := Connect(t, address)
	c.Check(c.LogIn("streamtest", "guest", "guest", vhost))
	return c
}

// Check fails the test after an error.
func (c *Client) Check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("stream protocol: %v", err)
	}
}

// Must makes a request that must succeed.
func (c *Client) Must(key wire.Key, fields ...any) *wire.Frame {
	c.t.Helper()
	f, err := c.Call(key, fields...)
	c.Check(err)
	return &f
}

// WantCode makes a request that must fail with a code, in its response or in an earlier frame.
func (c *Client) WantCode(code wire.Code, key wire.Key, fields ...any) {
	c.t.Helper()
	if _, err := c.Call(key, fields...); !errors.Is(err, code) {
		c.t.Errorf("command %d: got %v, want %v", key, err, code)
	}
}

// Entry returns the entry for an encoded message.
func Entry(id uint64, message []byte) bundle.Entry {
	return bundle.Entry{ID: id, Data: append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)}
}

// Data returns a message of AMQP 1.0 that has only a body.
func Data(body string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0x00, 0x53, 0x75, 0xb0}, uint32(len(body))), body...)
}

// Bodies returns the bodies of [Numbered].
func Bodies(first, end int) (all []string) {
	for n := first; n < end; n++ {
		all = append(all, fmt.Sprint("m", n))
	}
	return all
}

// Numbered returns entries with consecutive ids, whose bodies are m0, m1 and so on.
func Numbered(first, end int) (all []bundle.Entry) {
	for i, body := range Bodies(first, end) {
		all = append(all, Entry(uint64(first+i), Data(body)))
	}
	return all
}

// PublishFrame returns a Publish of version 2 for publisher 0.
func PublishFrame(entries ...bundle.Entry) []byte {
	frame := binary.BigEndian.AppendUint32(append(wire.Begin(nil, wire.Publish, 2), 0), uint32(len(entries)))
	for _, e := range entries {
		frame = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(frame, e.ID), uint16(len(e.Filter)))
		frame = append(append(frame, e.Filter...), e.Data...)
	}
	return wire.End(frame, 0)
}

// Publish sends one frame as publisher 0, and waits until its entries are confirmed in order.
func Publish(c *streamclient.Conn, entries ...bundle.Entry) error {
	err := c.Write(PublishFrame(entries...))
	for len(entries) > 0 && err == nil {
		var f wire.Frame
		f, err = c.Expect(wire.PublishConfirm)
		for f.Uint8(); err == nil && f.More(); err = f.Err() {
			for range f.Count(8, len(entries)) {
				if id := f.Uint64(); id != entries[0].ID {
					return fmt.Errorf("got a confirm for %d, want %d", id, entries[0].ID)
				}
				entries = entries[1:]
			}
		}
	}
	return err
}

// Publish is the function [Publish].
func (c *Client) Publish(entries ...bundle.Entry) {
	c.t.Helper()
	c.Check(Publish(c.Conn, entries...))
}

// Read subscribes at an offset with one credit at a time, and returns the bodies and offsets of the next n messages. The subscription stays.
func (c *Client) Read(stream string, from uint64, n int, properties map[string]string) (bodies []string, offsets []uint64) {
	c.t.Helper()
	c.Must(wire.Subscribe, uint8(0), stream, wire.Start{Kind: wire.StartOffset, Value: from}, uint16(0), properties)
	for len(bodies) < n {
		c.Check(ReadChunk(c.Conn, from, func(offset uint64, body string) { bodies, offsets = append(bodies, body), append(offsets, offset) }))
	}
	return bodies, offsets
}

// ReadChunk gives subscription 0 a credit, and calls visit for the messages of the next chunk from an offset on.
func ReadChunk(c *streamclient.Conn, from uint64, visit func(offset uint64, body string)) error {
	if err := c.Send(wire.Credit, uint8(0), uint16(1)); err != nil {
		return err
	}
	f, err := c.Expect(wire.Deliver)
	f.Uint8()
	chunk, entries := f.Chunk()
	if err = cmp.Or(err, f.Err()); err != nil {
		return err
	}
	next := chunk.First
	err = bundle.EachMessage(entries, new(bytes.Buffer), func(message []byte) {
		if next++; next > from {
			visit(next-1, bodyOf(message))
		}
	})
	if err == nil && int(next-chunk.First) != chunk.Messages {
		err = fmt.Errorf("a chunk has %d messages, and announces %d", next-chunk.First, chunk.Messages)
	}
	return err
}

func bodyOf(message []byte) string {
	var d amqp1test.Delivery
	if d.Sections.Parse(message) != nil {
		return string(message)
	}
	return d.Body()
}

// LeaderOf returns the address that Metadata gives for a stream's leader.
func LeaderOf(c *streamclient.Conn, stream string) (string, error) {
	nodes, err := c.NodesOf(stream)
	if err != nil {
		return "", err
	}
	return nodes[0], nil
}
