package segment

import (
	"errors"
	"slices"
	"testing"
)

func linkedRecord(t *testing.T, h PublishHead) (Record, Publish) {
	t.Helper()
	var b Batch
	b.BeginPublish(&h)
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
	_, p := linkedRecord(t, PublishHead{Link: Link{Original: 300, Exchange: "x"}, Queues: []QueueID{7}})
	if want := []byte{5, 0xAC, 2, 1, 'x', 2, 14}; !slices.Equal(p.Route, want) {
		t.Errorf("route is %v, want %v", p.Route, want)
	}
	link := Link{Kind: LinkShovel, Original: 300, InBundle: true, Offset: 9, InOtherGroup: true, Group: 2}
	_, p = linkedRecord(t, PublishHead{Link: link, Queues: []QueueID{7}})
	if want := []byte{11, 3, 3, 0xAC, 2, 9, 2, 0, 2, 14}; !slices.Equal(p.Route, want) {
		t.Errorf("route is %v, want %v", p.Route, want)
	}
}

// sampleLinks are as record 1000 returns them.
var sampleLinks = []Link{
	{},
	{Original: 5},
	{Original: 999, Exchange: "later"},
	{Original: 5, InBundle: true},
	{Kind: LinkReplay, Original: 5, InBundle: true, Offset: 1 << 40},
	{Kind: LinkTrace},
	{Kind: LinkTrace, Original: 998, Distance: 2},
	{Kind: LinkShovel, Original: 5000, InOtherGroup: true},
	{Kind: LinkFile, Original: 7},
}

func TestLinkSurvivesCompaction(t *testing.T) {
	for _, link := range sampleLinks {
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
	for _, route := range [][]byte{
		{5},
		{5, 0, 0, 0},
		{5, 0x80},
		{5, 1},
		{5, 1, 2, 'x'},
		{5, 1, 0},
		{5, 1, 0, 5, 1, 0, 0},
		{11},
		{11, 1},
		{11, 5, 0, 1, 0, 0},
		{11, 1, 8, 1, 0, 0},
		{11, 1, 0, 0, 0, 0},
		{11, 2, 4, 0, 0, 0},
		{11, 2, 5, 1, 1, 0, 0},
		{11, 2, 1, 0, 1, 0, 0},
	} {
		if _, err := (Publish{Route: route}).AppendQueues(nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("route %v: %v", route, err)
		}
	}
}

func TestImpossibleLinksAreNotWritten(t *testing.T) {
	for _, link := range []Link{{Kind: LinkReplay}, {Kind: linkKinds, Original: 1}, {Kind: LinkTrace, Distance: 1, InBundle: true}} {
		var b Batch
		b.BeginPublish(&PublishHead{Link: link})
		if b.Count() != 0 || b.err == nil {
			t.Errorf("%+v was accepted", link)
		}
	}
}

// FuzzLink checks that a link which decodes is written and read again as the same link.
func FuzzLink(f *testing.F) {
	for _, link := range sampleLinks[1:] {
		f.Add(appendLink(nil, &link))
	}
	f.Fuzz(func(t *testing.T, route []byte) {
		link, err := Publish{Route: route, lsn: 1000}.Link()
		if err != nil {
			return
		}
		_, p := linkedRecord(t, PublishHead{Link: link})
		if again, err := p.Link(); err != nil || again != link {
			t.Errorf("%+v became %+v: %v", link, again, err)
		}
	})
}
