package protocoltest_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server"
)

const whole = wire.FirstSegment | wire.LastSegment | wire.FirstFrame | wire.LastFrame

func frame(flags wire.Flags, t wire.SegmentType, payload string) []byte {
	return wire.Frame{Flags: flags, Type: t, Payload: []byte(payload)}.Append(nil)
}

func TestMalformedInputClosesTheConnection(t *testing.T) {
	f := setUp010(t, server.Config{})
	for name, input := range map[string][]byte{
		"not a frame":        []byte("GET / HTTP/1.1\r\n\r\n"),
		"a body alone":       frame(wire.LastSegment|wire.FirstFrame|wire.LastFrame, wire.SegmentBody, "body"),
		"an empty control":   frame(whole, wire.SegmentControl, ""),
		"an empty command":   frame(whole, wire.SegmentCommand, ""),
		"a short transfer":   frame(whole, wire.SegmentCommand, "\x04\x01\x01\x00\x01\x00\x09x"),
		"a reversed range":   wire.Framer{}.Append(nil, &wire.MessageAccept{Transfers: wire.SequenceSet{{First: 2, Last: 1}}}),
		"an unknown channel": wire.Framer{Channel: 9}.Append(nil, &wire.ExecutionSync{}),
		"a second open":      wire.Framer{}.Append(nil, &wire.ConnectionOpen{}),
	} {
		t.Log(name)
		s := f.another(peer.Options{})
		f.ok(s.Conn.Write(input))
		f.wantClose(s.AwaitEnd(), wire.CloseFramingError)
	}
	for _, early := range []wire.Method{&wire.SessionAttach{Name: "early"}, &wire.ConnectionOpen{}, &wire.QueueDelete{Queue: "q"}} {
		c := peer.New(f.server.Dial(t), peer.Options{})
		f.ok(c.Greet())
		f.ok(c.Send(0, early))
		closed, err := c.AwaitClose()
		f.ok(err)
		f.wantClose(closed, wire.CloseFramingError)
	}
	f.publish("1")
	f.wantReady("1")
}

func TestInvalidCommandsEndTheSession(t *testing.T) {
	f := setUp010(t, server.Config{MaxMessageSize: 100 << 10})
	for i, c := range []struct {
		command wire.Method
		code    wire.ErrorCode
	}{
		{&wire.Unknown{Unimplemented: 0x0406}, wire.NotImplemented}, // message.resume
		{&wire.Unknown{Unimplemented: 0x0901}, wire.NotImplemented}, // file.qos
		{&wire.MessageSubscribe{Queue: "q", Destination: "d"}, wire.NotAllowed},
		{&wire.MessageSubscribe{Queue: "q", Exclusive: true}, wire.ResourceLocked},
		{&wire.MessageSubscribe{Queue: "q", AcceptMode: 2}, wire.InvalidArgument},
		{&wire.MessageSubscribe{Queue: "missing"}, wire.NotFound},
		{&wire.MessageSubscribe{}, wire.IllegalArgument},
		{&wire.MessageCancel{Destination: "missing"}, wire.NotFound},
		{&wire.MessageFlow{Destination: "d", Unit: 2}, wire.InvalidArgument},
		{&wire.MessageSetFlowMode{Destination: "d", FlowMode: 2}, wire.InvalidArgument},
	} {
		s := f.attach(f.conn, fmt.Sprint(i))
		f.ok(s.Subscribe("q", "d", 0))
		f.wantCode(s.Run(c.command), c.code)
	}
	f.wantCode(f.attach(f.conn, "large").Publish(peer.Persistent("", "q", strings.Repeat("x", 300<<10))), wire.ResourceLimitExceeded)
	f.publish("1")
	f.wantReady("1")
}

func TestHugeSequenceSetsAreNotExpanded(t *testing.T) {
	f := setUp010(t, server.Config{})
	f.publish("1", "2")
	f.subscribe(wire.AcceptExplicit, wire.NotAcquired)
	f.grant(2, wire.Unlimited)
	ids := f.receive("1", "2")
	huge := make(wire.SequenceSet, wire.MaxRanges)
	for i := range huge {
		huge[i] = wire.Range{First: -uint32(i), Last: math.MaxInt32 - uint32(i)}
	}
	f.want("acquired", f.acquire(huge), wire.SetOf(ids...))
	f.ok(f.conn.Send(0, &wire.SessionCompleted{Commands: huge}))
	f.run(&wire.MessageAccept{Transfers: huge}, &wire.MessageRelease{Transfers: huge}, &wire.MessageReject{Transfers: huge})
	f.ok(f.s.Detach())
	f.wantReady()
}

func TestStalledCommandClosesTheConnection(t *testing.T) {
	f := setUp010(t, server.Config{StallTimeout: 200 * time.Millisecond})
	f.ok(f.conn.Write(frame(wire.FirstSegment|wire.FirstFrame, wire.SegmentCommand, "\x04\x01")))
	f.wantClose(f.s.AwaitEnd(), wire.CloseForced)
}

func TestClientMemoryIsLimitedAndGivenBack(t *testing.T) {
	piece := strings.Repeat("x", 60<<10)
	for name, grow := range map[string]func(f *fixture010, i int) error{
		"sessions": func(f *fixture010, i int) error {
			_, err := f.conn.Attach(fmt.Sprint(i))
			return err
		},
		"subscriptions": func(f *fixture010, i int) error {
			return f.s.Run(&wire.MessageSubscribe{Queue: "q", Destination: fmt.Sprint(i), AcquireMode: wire.NotAcquired})
		},
		"uncommitted messages": func(f *fixture010, _ int) error {
			if err := f.s.Run(&wire.TxSelect{}); err != nil {
				return err
			}
			return f.s.Publish(peer.Persistent("", "q", piece))
		},
		"incomplete commands": func(f *fixture010, i int) error {
			begun := wire.Frame{Flags: wire.FirstSegment | wire.FirstFrame, Type: wire.SegmentCommand, Channel: uint16(1 + i), Payload: []byte(piece[:4000])}
			if err := f.conn.Write(begun.Append(nil)); err != nil {
				return err
			}
			return f.s.Sync()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp010(t, server.Config{})
			f.server.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-client-memory", object{"value": 200 << 10}, nil)
			var err error
			for i := 0; err == nil && i < 200; i++ {
				err = grow(f, i)
			}
			if err == nil || !strings.Contains(err.Error(), "max-client-memory") {
				t.Fatalf("got %v, want a refusal that names the limit", err)
			}
			f.conn.Abort()
			brokertest.Eventually(t, "no client memory is counted", func() bool {
				var vhost struct {
					Used int `json:"millrace_client_memory"`
				}
				f.server.API().Call(t, "GET", "/api/vhosts/%2F", nil, &vhost)
				return vhost.Used == 0
			})
		})
	}
}
