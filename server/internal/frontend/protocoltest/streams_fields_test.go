package protocoltest_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// dialWithFrames logs in, agrees on a frame size, and asks for version 2 of Deliver.
func (s *streamSite) dialWithFrames(size uint32) *streamtest.Client {
	c := streamtest.Connect(s.t, s.address())
	c.Must(wire.SASLAuthenticate, "PLAIN", []byte("\x00guest\x00guest"))
	_, err := c.Expect(wire.Tune)
	c.Check(errors.Join(err, c.Send(wire.Tune, size, uint32(0))))
	c.Must(wire.Open, "/")
	c.Must(wire.CommandVersions, 1, uint16(wire.Deliver), uint16(1), uint16(2))
	return c
}

func subscribeAt(c *streamtest.Client, offset uint64, properties map[string]string) *streamtest.Client {
	c.Must(wire.Subscribe, uint8(0), events, wire.Start{Kind: wire.StartOffset, Value: offset}, uint16(0), properties)
	return c
}

type delivered struct {
	wire.Chunk
	committed uint64
	entries   []byte
}

// oneChunk grants a credit, and fails unless exactly one chunk comes.
func oneChunk(c *streamtest.Client) (d delivered) {
	c.Check(c.Send(wire.Credit, uint8(0), uint16(1)))
	f, err := c.Expect(wire.Deliver)
	f.Uint8()
	if head := f; f.Version > 1 {
		d.committed = head.Uint64()
	}
	d.Chunk, d.entries = f.Chunk()
	d.entries = bytes.Clone(d.entries)
	c.Check(errors.Join(err, f.Err()))
	c.Must(wire.StreamStats, events)
	return d
}

func TestChunksKeepToTheFrameSizeAndTheCredit(t *testing.T) {
	s := startStreams(t, nil)
	p, other := s.publisher(""), s.amqp()
	p.Publish(numbered(0, 3000)...)
	for i, body := range bodies(3000, 3100) { // the index does not know the size of headers
		other.SendConfirmed("", events, amqp.Publishing{Body: []byte(body), Headers: amqp.Table{"h": strings.Repeat("h", i/50*1500)}})
	}
	p.Publish(append(numbered(3100, 3101), streamtest.Entry(0, streamtest.Data(strings.Repeat(".", 9000)+"m3101")), numbered(3102, 3103)[0])...)
	for _, properties := range []map[string]string{nil, {"filter.0": "a", "match-unfiltered": "true"}} {
		const frame, head = 4096, 65
		c := subscribeAt(s.dialWithFrames(frame), 1000, properties)
		for next := uint64(1000); next < 3103; {
			d := oneChunk(c)
			equal(t, "the first offset", d.First, next)
			equal(t, "only a single message exceeds the frame", head+d.Size <= frame || d.Entries == 1, true)
			c.Check(bundle.EachMessage(d.entries, new(bytes.Buffer), func(message []byte) {
				equal(t, "the message is the next one", bytes.HasSuffix(message, fmt.Append(nil, "m", next)), true)
				next++
			}))
			equal(t, "the messages of the chunk", uint64(d.Messages), next-d.First)
		}
	}
}

func TestChunkStatesTheTimeOfItsMessages(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("")
	var sent, confirmed []int64
	for i := range 90 {
		if i%30 == 29 {
			time.Sleep(150 * time.Millisecond) // pause: records get the time of the real clock
		}
		sent = append(sent, time.Now().UnixMilli())
		p.Publish(numbered(i, i+1)...)
		confirmed = append(confirmed, time.Now().UnixMilli())
	}
	for c, next := subscribeAt(s.dial(), 0, nil), 0; next < len(sent); {
		d := oneChunk(c)
		equal(t, "the first offset", int(d.First), next)
		if next += d.Messages; d.Time > confirmed[d.First] || d.Time < sent[next-1]-110 {
			t.Errorf("messages published from %d to %d have the time %d", confirmed[d.First], sent[next-1], d.Time)
		}
		resumes := p.Must(wire.ResolveOffset, events, wire.Start{Kind: wire.StartTime, Value: uint64(d.Time)}).Start().Value
		equal(t, "resuming by time skips nothing", resumes <= d.First, true)
	}
}

func TestLagShowsInDeliveriesAndMetrics(t *testing.T) {
	s := startStreams(t, nil)
	c, p := subscribeAt(s.dialWithFrames(0), 0, nil), s.publisher("")
	for some := range slices.Chunk(numbered(0, 500), 100) {
		p.Publish(some...)
	}
	equal(t, "the committed chunk", oneChunk(c).committed, 400)
	for _, page := range [][2]string{
		{"", "rabbitmq_stream_consumer_max_offset_lag 400"},
		{"", `millrace_stream_consumer_lag_messages{vhost="/",queue="events"} 400`},
		{"/per-object", `rabbitmq_stream_consumer_max_offset_lag{vhost="/",queue="events"} 400`},
		{"/detailed?family=stream_consumer_metrics", `rabbitmq_detailed_stream_consumer_max_offset_lag{vhost="/",queue="events"} 400`},
	} {
		text := s.API().Must(t, "GET", "/metrics"+page[0], nil)
		equal(t, page[1], strings.Contains(text, page[1]+"\n"), true)
	}
	p.Publish(numbered(500, 510)...)
	equal(t, "the committed chunk later", oneChunk(c).committed, 500)
}

func TestNestedHeadersAreSentOnlyOnRequest(t *testing.T) {
	s := startStreams(t, nil)
	s.amqp().SendConfirmed("", events, amqp.Publishing{Headers: amqp.Table{"list": []any{"a"}, "table": amqp.Table{"a": 1}, "text": "a", "x-own": "a"}})
	for _, asks := range []bool{false, true} {
		d := oneChunk(subscribeAt(s.dial(), 0, map[string]string{"nested-headers": fmt.Sprint(asks)}))
		for name, wanted := range map[string]bool{"list": asks, "table": asks, "text": true, "x-own": true} {
			equal(t, name, bytes.Contains(d.entries, []byte(name)), wanted)
		}
	}
}

func TestOffsetThatWasReadBackIsInTheLog(t *testing.T) {
	s := startStreams(t, nil)
	c := s.dial()
	for _, offset := range []uint64{900, 10, 11, 12} {
		c.Check(c.Send(wire.StoreOffset, "billing", events, offset))
		equal(t, "the answer", c.Must(wire.QueryOffset, "billing", events).Uint64(), offset)
		var logged struct{ Offsets map[string]uint64 }
		s.API().Call(t, "GET", "/api/stream/%2F/events/tracking", nil, &logged)
		equal(t, "the logged offset", logged.Offsets["billing"], offset)
	}
}

func TestOnlyASingleMessageMayExceedTheFrameSize(t *testing.T) {
	t.Parallel()
	s := &streamSite{rig.Start(t, rig.Options{Config: server.Config{MaxMessageSize: 2 << 20, Stream: server.StreamConfig{MaxFrameSize: 8 << 10}}}), t}
	s.dial().Must(wire.Create, events, 0)
	p, large := s.publisher(""), strings.Repeat("x", 1_500_000)
	equal(t, "the offer", p.FrameMax, 8<<10)
	p.Publish(streamtest.Entry(0, streamtest.Data(large)))
	equal(t, "above the message size", errors.Is(streamtest.Publish(p.Conn, streamtest.Entry(0, make([]byte, 2<<20+1))), wire.PreconditionFailed), true)
	p.Publish(numbered(0, 1)...)
	equal(t, "a large batch", errors.Is(streamtest.Publish(p.Conn, numbered(0, 500)...), wire.FrameTooLarge), true)
	s.want(0, large, "m0")
}

func TestMemberThatBecomesActiveAgainKeepsItsCredit(t *testing.T) {
	s := startStreams(t, nil)
	s.dial().Must(wire.Delete, events)
	s.dial().Must(wire.CreateSuperStream, "all", []string{"other", events}, []string{"0", "1"}, 0)
	s.publisher("").Publish(numbered(0, 1)...)
	first := wire.Start{Kind: wire.StartFirst}
	join := func() *streamtest.Client {
		c := s.dial()
		c.Must(wire.Subscribe, uint8(0), events, first, uint16(1), map[string]string{"single-active-consumer": "true", "name": "a", "super-stream": "all"})
		return c
	}
	c := join()
	answer := func() {
		f, err := c.Expect(wire.ConsumerUpdate)
		c.Check(errors.Join(err, c.Send(wire.ConsumerUpdate|wire.Response, f.Uint32(), wire.OK, first)))
	}
	answer()
	_, err := c.Expect(wire.Deliver)
	c.Check(err)
	visitor := join()
	answer()
	visitor.HangUp()
	answer()
	c.Must(wire.StreamStats, events) // no chunk precedes the response
	equal(t, "messages", oneChunk(c).Messages, 1)
}

func TestAttentionNamesTheConsumersThatRetentionOvertakes(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("")
	for some := range slices.Chunk(numbered(0, 1000), 100) {
		p.Publish(some...)
	}
	stuck, other := subscribeAt(s.dial(), 0, map[string]string{"name": "stuck"}), s.amqp()
	other.Prefetch(1)
	other.NewConsumer(events, brokertest.ConsumerSpec{Tag: "amqp", Args: amqp.Table{"x-stream-offset": 0}}).WantBodies("m0")
	p.Check(errors.Join(p.Send(wire.StoreOffset, "absent", events, uint64(4)), p.Send(wire.StoreOffset, "done", events, uint64(999))))
	p.Check(p.Send(wire.StoreOffset, "millrace move: refused 1", events, uint64(4)))
	p.Must(wire.QueryOffset, "done", events)
	want := func(consumers string) {
		t.Helper()
		var all []api.Finding
		s.API().Call(t, "GET", "/api/attention", nil, &all)
		all = slices.DeleteFunc(all, func(f api.Finding) bool { return f.Kind != "consumer-overtaken" })
		if len(all) != min(len(consumers), 1) || len(all) > 0 && !strings.Contains(all[0].Text, "consumer "+consumers+";") {
			t.Fatalf("got %+v, want %s", all, consumers)
		}
	}
	want("")
	limits := map[string]int{"max-length-bytes": 1, "stream-max-segment-size-bytes": 1000}
	s.API().Call(t, "PUT", "/api/policies/%2F/short", map[string]any{"pattern": events, "definition": limits}, nil)
	s.API().AwaitText(t, "/api/attention", "begins at offset 900")
	want(`"absent" at offset 5, "amqp" at offset 1, "stuck" at offset 0`)

	equal(t, "the consumer goes on", oneChunk(stuck).First, 900)
	oneChunk(subscribeAt(s.dial(), 7, map[string]string{"name": "resumed"}))
	oneChunk(subscribeAt(s.dial(), 0, map[string]string{"name": "new"}))
	want(`"absent" at offset 5, "amqp" at offset 1, "resumed" at offset 7, "stuck" at offset 0`)
	other.Disconnect()
	s.Server = s.Restart(t)
	want(`"absent" at offset 5`)
}
