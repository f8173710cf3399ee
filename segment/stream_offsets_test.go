package segment

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
)

func TestPublishStatesItsOffsetsInStreams(t *testing.T) {
	queues := []QueueID{300, 5, 7}
	var b Batch
	b.BeginPublish(&PublishHead{Queues: queues, Streams: []QueueID{300, 7}, Keys: []byte{0, 0}, BodySize: 1})
	b.AppendBody([]byte("x"))
	b.EndPublish()
	b.SetStreamOffsets(0, []uint64{8, 9}) // an append that failed
	b.SetStreamOffsets(0, []uint64{1 << 40, 2})
	b.Seal(1, 1, 1, 0)
	written := b.Record(0)
	p, err := written.Publish()
	if got, want := hex.EncodeToString(p.Route), "0313"+"ac020000000000010000"+"070200000000000000"+"06d804cd0404"; err != nil || got != want {
		t.Fatalf("route %s, want %s: %v", got, want, err)
	}
	for _, test := range []struct {
		record Record
		queues []QueueID
	}{{written, queues}, {appendRerouted(nil, written, p, queues[2:]), queues[2:]}} {
		p, err := test.record.Publish()
		if err != nil || !test.record.Valid() || string(p.Body) != "x" {
			t.Fatalf("body %q, valid %v: %v", p.Body, test.record.Valid(), err)
		}
		if got, err := p.AppendQueues(nil); err != nil || !slices.Equal(got, test.queues) {
			t.Errorf("queues %v, want %v: %v", got, test.queues, err)
		}
		offsets := p.StreamOffsets()
		for _, q := range test.queues {
			want, stream := map[QueueID]uint64{300: 1 << 40, 7: 2}[q]
			if got, ok := offsets.Seek(q); got != want || ok != stream {
				t.Errorf("offset in queue %d is %d, %v", q, got, ok)
			}
		}
	}
}

// streamBatch returns a batch with one publish to a stream, and the body inside it.
func streamBatch(size int) (b *Batch, body []byte) {
	b = new(Batch)
	b.BeginPublish(&PublishHead{Queues: []QueueID{7}, Streams: []QueueID{7}, Keys: []byte{0, 0}, BodySize: size})
	b.AppendBody(bytes.Repeat([]byte("abc"), size)[:size])
	b.EndPublish()
	p, _ := b.Record(0).Publish()
	return b, p.Body
}

func TestSettingOffsetsReadsNoLargeBody(t *testing.T) {
	for _, size := range []int{patchFrom, 100_001} {
		b, body := streamBatch(size)
		body[0]++ // a second hash would cover this
		b.SetStreamOffsets(0, []uint64{8})
		b.SetStreamOffsets(0, []uint64{1 << 40})
		body[0]--
		b.Seal(1, 1, 1, 0)
		if !b.Record(0).Valid() {
			t.Errorf("a record with a body of %d bytes has a wrong checksum", size)
		}
	}
}

func TestOnePassGivesTheBodysCRCAndFindsAnyDamagedByte(t *testing.T) {
	for _, size := range []int{0, 100, 1024, 5001} {
		b, body := streamBatch(size)
		b.Seal(1, 1, 1, 0)
		record := b.Record(0)
		if sum, valid := record.ValidWithIEEE(size); !valid || sum != crc32.ChecksumIEEE(body) {
			t.Errorf("%d bytes: CRC %08x, valid %v", size, sum, valid)
		}
		for i := range record {
			record[i]++
			if _, valid := record.ValidWithIEEE(size); valid {
				t.Fatalf("damage at byte %d of %d was missed", i, len(record))
			}
			record[i]--
		}
	}
}

func BenchmarkSetStreamOffsets(b *testing.B) {
	for _, size := range []int{100, patchFrom - 1, patchFrom, 64 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			batch, _ := streamBatch(size)
			for offsets := []uint64{0}; b.Loop(); offsets[0]++ {
				batch.SetStreamOffsets(0, offsets)
			}
		})
	}
}
