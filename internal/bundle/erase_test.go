package bundle_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

const firstOffset = 1000

type message struct{ body, filter string }

// sample is a random bundle, with the messages that it was made of.
type sample struct {
	record   segment.Record
	messages map[uint64]message
	together map[uint64][]uint64 // the offsets that go with each offset
}

func subEntry(codec byte, messages, unpacked int, data []byte) []byte {
	head := binary.BigEndian.AppendUint16([]byte{0x80 | codec<<4}, uint16(messages))
	return append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(head, uint32(unpacked)), uint32(len(data))), data...)
}

func newSample(t *testing.T, chance *rand.Rand) sample {
	s := sample{messages: map[uint64]message{}, together: map[uint64][]uint64{}}
	var entries []bundle.Entry
	var body []byte
	for id := range uint64(1 + chance.IntN(8)) {
		const single, plain, compressed = 0, 1, 2
		form, filter := chance.IntN(3), []string{"", "shared", fmt.Sprintf("filter(%d)", id)}[chance.IntN(3)]
		var data []byte
		var offsets []uint64
		for range 1 + min(form, 1)*chance.IntN(4) {
			offset := uint64(firstOffset + len(s.messages))
			text := fmt.Sprintf("body(%d)%s", offset, strings.Repeat("x", chance.IntN(30)))
			data = append(binary.BigEndian.AppendUint32(data, uint32(len(text))), text...)
			s.messages[offset], s.together[offset], offsets = message{text, filter}, []uint64{offset}, append(offsets, offset)
		}
		switch form {
		case single:
		case plain:
			data = subEntry(0, len(offsets), len(data), data)
		case compressed:
			var packed bytes.Buffer
			w := s2.NewWriter(&packed, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))
			if err := errors.Join(w.EncodeBuffer(data), w.Close()); err != nil {
				t.Fatal(err)
			}
			data = subEntry(2, len(offsets), len(data), packed.Bytes())
			for _, offset := range offsets {
				s.together[offset] = offsets
			}
		}
		entries, body = append(entries, bundle.Entry{ID: 50 + id, Data: data, Filter: []byte(filter)}), append(body, data...)
	}
	s.record = recordOf(t, entries, body)
	return s
}

func recordOf(t *testing.T, entries []bundle.Entry, body []byte) segment.Record {
	var builder bundle.Builder
	builder.Describe("ann", "publisher", entries)
	var b segment.Batch
	stream := []segment.QueueID{7}
	b.BeginPublish(&segment.PublishHead{Time: 5, Queues: stream, Streams: stream, Keys: []byte("\x00\x01s"), BodySize: len(body), Bundle: builder.Description})
	b.AppendBody(body)
	b.EndPublish()
	b.SetStreamOffsets(0, []uint64{firstOffset})
	r, err := segment.RecordAt(b.Seal(1, 1, 0, 0), segment.BatchHeaderSize)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// read returns a bundle and its messages by offset.
func read(t *testing.T, r segment.Record) (bundle.Bundle, map[uint64]message) {
	t.Helper()
	b, err := bundle.Of(r)
	if err != nil {
		t.Fatal(err)
	}
	found, next, rest := map[uint64]message{}, b.First, b.Body
	for i := range b.Entries {
		var entry []byte
		entry, rest = bundle.CutEntry(rest)
		offset := next
		if err := bundle.EachMessage(entry, new(bytes.Buffer), func(body []byte) {
			found[offset] = message{string(body), string(b.Filter(i))}
			offset++
		}); err != nil {
			t.Fatal(err)
		}
		next += uint64(bundle.Count(entry))
	}
	if len(rest) > 0 || next != b.First+uint64(b.Messages) {
		t.Fatalf("the entries end at offset %d, before %d more bytes: %+v", next, len(rest), b)
	}
	return b, found
}

// erase erases some random offsets, and checks the result.
func (s *sample) erase(t *testing.T, chance *rand.Rand) {
	before, _ := read(t, s.record)
	var offsets, want []uint64
	for offset := uint64(firstOffset - 1); offset <= uint64(firstOffset+before.Messages); offset++ { // two are outside
		if chance.IntN(5) > 0 {
			continue
		}
		offsets = append(offsets, offset)
		if _, left := s.messages[offset]; left {
			want = append(want, s.together[offset]...)
		}
	}
	want = slices.Compact(slices.Sorted(slices.Values(want)))
	if got := before.Affected(offsets); !slices.Equal(got, want) {
		t.Fatalf("erasing %v affects %v, want %v", offsets, got, want)
	}
	saved := bytes.Clone(s.record)
	erased, err := bundle.Erase(s.record, offsets)
	if err != nil || !bytes.Equal(s.record, saved) {
		t.Fatalf("the erasure fails, or changes its input: %v", err)
	}
	var texts []string
	for _, offset := range want {
		texts = append(texts, s.messages[offset].body, s.messages[offset].filter)
		delete(s.messages, offset)
	}
	after, got := read(t, erased)
	if !maps.Equal(got, s.messages) {
		t.Fatalf("without %v the bundle has %v, want %v", want, got, s.messages)
	}
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(s.messages), text) && bytes.Contains(erased, []byte(text)) {
			t.Fatalf("%q is left in %q", text, erased)
		}
	}
	unchanging := func(b bundle.Bundle) string {
		return fmt.Sprintln(b.Stream, b.First, b.Messages, string(b.User), string(b.Reference), b.LastID, len(b.Body))
	}
	if unchanging(after) != unchanging(before) || after.HasErased() != (len(got) < after.Messages) {
		t.Fatalf("the bundle was %+v, and is %+v", before, after)
	}
	if again, err := bundle.Erase(erased, offsets); err != nil || &again[0] != &erased[0] {
		t.Fatalf("a second erasure makes a new record: %v", err)
	}
	s.record = erased
}

func TestAnErasureLeavesTheOtherMessagesOfABundleAsTheyWere(t *testing.T) {
	for seed := range testsize.Pick[uint64](100, 500, 20_000) {
		chance := rand.New(rand.NewPCG(seed, 1))
		s := newSample(t, chance)
		for range 3 {
			s.erase(t, chance)
		}
	}
}

func TestAClientCannotSendAnErasedEntry(t *testing.T) {
	if err := bundle.Check(subEntry(7, 1, 0, nil), 1<<20); err == nil {
		t.Error("the entry is accepted")
	}
}
