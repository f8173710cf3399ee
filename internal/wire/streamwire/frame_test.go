package streamwire_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/segment"
)

func TestFieldsAreReadAsWritten(t *testing.T) {
	fields := []any{uint8(1), uint16(2), uint32(3), uint64(4), "five", []byte("six"), []string{"seven"}, wire.Start{Kind: wire.StartTime, Value: 8}, map[string]string{"nine": "ten"}}
	frame := wire.Append(nil, wire.Open, fields...)
	f := wire.Parse(frame[:wire.Size(frame)])
	got := []any{f.Uint8(), f.Uint16(), f.Uint32(), f.Uint64(), f.Text(), f.Bytes(), f.Texts(), f.Start(), f.Properties()}
	if !reflect.DeepEqual(got, fields) || f.Key != wire.Open || f.More() || f.Err() != nil {
		t.Errorf("got %v, %v", got, f.Err())
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(wire.Append(nil, wire.Subscribe, "a", []byte("b"), []string{"c"}, wire.Start{Kind: wire.StartOffset}, map[string]string{"d": "e"}))
	f.Add(wire.Append(nil, wire.Deliver, uint8(0x50), make([]byte, 60)))
	f.Fuzz(func(t *testing.T, data []byte) {
		frame := wire.Parse(data)
		size := len(frame.Text()) + len(frame.Bytes()) + len(frame.Texts())
		frame.Start()
		size += len(frame.Properties())
		frame = wire.Parse(data)
		if _, entries := frame.Chunk(); max(size, len(entries)) > len(data) {
			t.Error("the fields are larger than the frame")
		}
	})
}

// FuzzPublish takes a frame the whole way: whatever passes the checks must make a bundle whose messages can all be read.
func FuzzPublish(f *testing.F) {
	filtered := streamtest.Numbered(0, 3)
	filtered[1].Filter = []byte("red")
	f.Add(streamtest.PublishFrame(filtered...))
	for codec := range uint8(6) {
		f.Add(wire.Append(nil, wire.Publish, uint8(0), 1, uint64(1), 0x80|codec<<4, uint16(1), 14, filtered[0].Data))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		frame := wire.Parse(data)
		frame.Uint8()
		entries := frame.AppendEntries(nil)
		entries = slices.DeleteFunc(entries, func(e bundle.Entry) bool { return bundle.IsSubEntry(e.Data) && bundle.Check(e.Data, 1<<20) != nil })
		if len(entries) == 0 {
			return
		}
		var builder bundle.Builder
		var body []byte
		var want, got []string
		n, _ := builder.Describe("guest", "", entries)
		for _, e := range entries[:n] {
			body, want = append(body, e.Data...), append(want, slices.Repeat([]string{string(e.Filter)}, bundle.Count(e.Data))...)
		}
		var u message.Unbundler
		err := u.Each(record(builder.Description, body), func(r segment.Record) bool {
			m, err := message.Stored(r)
			value, _ := message.FilterValue(&m.Header)
			got = append(got, value)
			return err == nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got the filter values %q, want %q: %v", got, want, err)
		}
	})
}

func FuzzStoredBundle(f *testing.F) {
	var builder bundle.Builder
	entries := streamtest.Numbered(0, 1)
	entries[0].Filter = []byte("red")
	builder.Describe("guest", "a", entries)
	f.Add(builder.Description, entries[0].Data)
	f.Fuzz(func(t *testing.T, description, body []byte) {
		var u message.Unbundler
		r := record(description, body)
		if err := u.Each(r, func(segment.Record) bool { return true }); err != nil && !errors.Is(err, segment.ErrCorrupt) {
			t.Error(err)
		}
	})
}

func record(description, body []byte) segment.Record {
	var b segment.Batch
	stream := []segment.QueueID{1}
	b.BeginPublish(&segment.PublishHead{Queues: stream, Streams: stream, Keys: []byte{0, 0}, BodySize: len(body), Bundle: description})
	b.AppendBody(body)
	b.EndPublish()
	return b.Record(0)
}
