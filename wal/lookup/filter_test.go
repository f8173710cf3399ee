package lookup

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// build returns the filter of a file with n records of about 1 KB, which add appends.
func build(t testing.TB, n int, add func(b *segment.Batch, lsn int)) ([]byte, wal.SegmentInfo) {
	file := wal.SegmentInfo{Base: 1, Last: segment.LSN(n), End: int64(n) * 980}
	builder := NewBuilder(file)
	var b segment.Batch
	for lsn := 1; lsn <= n; lsn++ {
		b.Reset()
		add(&b, lsn)
		b.Seal(segment.LSN(lsn), 0, 0, 0)
		if err := builder.Add(b.Record(0), int64(lsn)); err != nil {
			t.Fatal(err)
		}
	}
	data, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return data, file
}

func appendMessage(b *segment.Batch, header []byte) {
	var body [800]byte
	b.BeginPublish(&segment.PublishHead{Queues: []segment.QueueID{1}, Keys: amqp.MakeKeys("", "q"), Header: header, BodySize: len(body)})
	b.AppendBody(body[:])
	b.EndPublish()
}

func orderID(n int) string { return fmt.Sprintf("%032x", n) }

func appendOrder(b *segment.Batch, n int) {
	id := orderID(n)
	appendMessage(b, amqp.AppendHeader(nil, 0, &amqp.Properties{MessageID: id, CorrelationID: id, Headers: amqp.Table{"traceparent": "00-" + id + "-1-01"}}))
}

func appendMixed(b *segment.Batch, n int) {
	if n%2 == 0 {
		b.Append(segment.KindHorizon, 0, 1, 0, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, 1), uint64(n)))
	} else {
		appendOrder(b, n)
	}
}

func keysOf(field Field, text string) *Query {
	id, _ := ParseID(field, text)
	return &Query{Keys: id.Keys()}
}

// leadsTo reports whether a reader that follows the filter meets a record.
func leadsTo(f *Filter, q *Query, lsn segment.LSN) bool {
	part, ok := f.Next(q, 1)
	for ok && part.To < lsn {
		part, ok = f.Next(q, part.To+1)
	}
	return ok && part.From <= lsn
}

func TestFilterIsSmallAndFindsEveryID(t *testing.T) {
	const orders = 100_000 // their keys are sorted in two runs
	data, file := build(t, orders, appendOrder)
	if int64(len(data))*100 > file.End {
		t.Errorf("the filter has %d bytes, for a file of %d", len(data), file.End)
	}
	f, wrong := Open(bytes.NewReader(data), file), 0
	for n := 1; n <= orders; n += 100 {
		if field := Field(n % 3); !leadsTo(f, keysOf(field, orderID(n)), segment.LSN(n)) {
			t.Fatalf("the %s of order %d is not found", field, n)
		}
		if n == 1 && f.Memory() > len(data)/8 {
			t.Errorf("one look-up has read %d of %d bytes", f.Memory(), len(data))
		}
		if _, ok := f.Next(keysOf(MessageID, orderID(orders+n)), 1); ok {
			wrong++
		}
	}
	if wrong > 50 {
		t.Errorf("%d of 1000 absent ids cost a read", wrong)
	}
}

func TestSettlementIsFoundFromAnywhereInItsRange(t *testing.T) {
	for _, span := range []segment.Range{{From: 5, To: 5}, {From: 63, To: 128}, {From: 1000, To: 9_000_000}, {From: 1, To: math.MaxUint64}} {
		data, file := build(t, 1, func(b *segment.Batch, _ int) { b.AppendSettle(0, 1, 7, segment.SettlePurge, []segment.Range{span}) })
		for _, lsn := range []segment.LSN{span.From, span.From + (span.To-span.From)/2, span.To} {
			if !leadsTo(Open(bytes.NewReader(data), file), &Query{Keys: AppendFate(nil, lsn, []segment.QueueID{7})}, 1) {
				t.Errorf("record %d is not found in %v", lsn, span)
			}
		}
	}
}

func TestNoDamageHidesARecord(t *testing.T) {
	sound, file := build(t, 20, appendMixed)
	for at := range sound {
		flipped := slices.Clone(sound)
		flipped[at] ^= 1
		for _, data := range [][]byte{flipped, sound[:at]} {
			f := Open(bytes.NewReader(data), file)
			if f != nil && (!leadsTo(f, &Query{Horizons: []Horizon{{Queue: 1, Message: 16}}}, 16) || !leadsTo(f, keysOf(MessageID, orderID(9)), 9) || f.sound()) {
				t.Fatalf("damage at byte %d of %d is not noticed", at, len(data))
			}
		}
	}
}

// The input also goes to each decoder directly, since it would hardly ever pass the checksums.
func FuzzFilter(f *testing.F) {
	sound, file := build(f, 20, appendMixed)
	opened := Open(bytes.NewReader(sound), file)
	for _, seed := range [][]byte{sound, sound[prefixSize:opened.bodyAt], opened.read(opened.head.Shards[0].section), opened.read(opened.head.Horizons)} {
		f.Add(seed)
	}
	q := &Query{Keys: keysOf(MessageID, orderID(9)).Keys, Records: []segment.LSN{19}, Horizons: []Horizon{{Queue: 1, Message: 16}}}
	f.Fuzz(func(t *testing.T, data []byte) {
		if fuse := decodeFuse(data); fuse != nil {
			for key := range uint64(100) {
				fuse.Contains(key)
			}
		}
		horizons, _ := decodeHorizons(data)
		if h, ok := decodeHead(data, file); ok {
			data = append(h.encode(), sound[opened.bodyAt:]...)
		}
		filter := Open(bytes.NewReader(data), file)
		if filter == nil {
			filter = Open(bytes.NewReader(sound), file)
			filter.horizons = horizons
		}
		for from := file.Base; from <= file.Last; from++ {
			if part, ok := filter.Next(q, from); ok && (part.From < from || part.To < part.From || part.To > file.Last) {
				t.Fatalf("the part from record %d on is %v", from, part)
			}
		}
	})
}
