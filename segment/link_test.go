package segment

import (
	"errors"
	"slices"
	"testing"
)

func linkedRecord(t *testing.T, h PublishHead) (Record, Publish) {
	t.Helper()
	var b Batch
	b.BeginPublish(h)
	b.EndPublish()
	if err := b.Err(); err != nil {
		t.Fatal(err)
	}
	r, err := RecordAt(b.Seal(1000, 1, 0, 0), BatchHeaderSize)
	if err != nil {
		t.Fatal(err)
	}
	p, err := r.Publish()
	if err != nil {
		t.Fatal(err)
	}
	return r, p
}

func TestLinkHasTheDocumentedLayout(t *testing.T) {
	_, p := linkedRecord(t, PublishHead{Link: Link{300, "x"}, Queues: []QueueID{7}})
	if want := []byte{5, 0xAC, 2, 1, 'x', 2, 14}; !slices.Equal(p.Route, want) {
		t.Errorf("route is %v, want %v", p.Route, want)
	}
}

func TestLinkSurvivesCompaction(t *testing.T) {
	for _, link := range []Link{{}, {Original: 5}, {999, "later"}} {
		r, p := linkedRecord(t, PublishHead{Link: link, Streams: []QueueID{8}, Set: &RouteSet{ID: 9, Queues: []QueueID{7, 8}}})
		if id, ok := p.Set(); id != 9 || !ok {
			t.Errorf("%+v: set is %d, %v", link, id, ok)
		}
		moved, err := Record(appendRerouted(nil, r, p, []QueueID{8})).Publish()
		got, linkErr := moved.Link()
		queues, queuesErr := moved.AppendQueues(nil)
		if err := errors.Join(err, linkErr, queuesErr); err != nil || got != link || !slices.Equal(queues, []QueueID{8}) {
			t.Errorf("%+v: compacted to %+v for %v: %v", link, got, queues, err)
		}
	}
}

func TestMalformedLinksAreDamage(t *testing.T) {
	for _, route := range [][]byte{{5}, {5, 0, 0, 0}, {5, 0x80}, {5, 1}, {5, 1, 2, 'x'}, {5, 1, 0}, {5, 1, 0, 5, 1, 0, 0}} {
		if _, err := (Publish{Route: route}).AppendQueues(nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("route %v: %v", route, err)
		}
	}
}
