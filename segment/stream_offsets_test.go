package segment

import (
	"encoding/hex"
	"slices"
	"testing"
)

func TestPublishStatesItsOffsetsInStreams(t *testing.T) {
	queues := []QueueID{300, 5, 7}
	var b Batch
	b.BeginPublish(PublishHead{Queues: queues, Streams: []QueueID{300, 7}, Keys: []byte{0, 0}, BodySize: 1})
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
