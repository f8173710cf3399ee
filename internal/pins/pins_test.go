package pins_test

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

func purge(record segment.LSN, vhost uint32, queue segment.QueueID) pins.Loss {
	return pins.Loss{Record: record, VHost: vhost, Queue: queue, Span: segment.Range{From: record - 5, To: record - 1}}
}

func isPinned(s *pins.Set, l pins.Loss) bool {
	return s.Removed(l.Queue, segment.Range{From: l.Record, To: l.Record}).Covers(l.Span.From)
}

func TestFrequentLossesDisplaceOnlyTheirOwn(t *testing.T) {
	for name, neighbour := range map[string]func(segment.LSN) pins.Loss{
		"one queue of the same virtual host":  func(lsn segment.LSN) pins.Loss { return purge(lsn, 1, 2) },
		"many queues of another virtual host": func(lsn segment.LSN) pins.Loss { return purge(lsn, 2, segment.QueueID(lsn)) },
	} {
		s, orders := pins.Set{Undo: pins.Edge{Record: 1}}, purge(10, 1, 1)
		s.Add(orders, 0)
		for i := range segment.LSN(3 * pins.MaxLosses) {
			s.Add(neighbour(100+i), 7)
		}
		if !isPinned(&s, orders) || len(s.Losses) > pins.MaxLosses || s.UndoCut != 7 {
			t.Errorf("%s: pinned %t, %d losses, cut at %d", name, isPinned(&s, orders), len(s.Losses), s.UndoCut)
		}
	}
}

func TestLateUpgradedNodeLearnsTheLeadersLosses(t *testing.T) {
	var leader, follower pins.Set
	leader.Add(purge(10, 1, 1), 0)
	change := &pins.Change{Set: pins.Set{Undo: pins.Edge{Record: 1}, Losses: leader.Losses}}
	for _, s := range []*pins.Set{&leader, &follower} {
		s.Add(purge(20, 1, 1), 0) // between the decision and its record
		s.Apply(change)
	}
	if !reflect.DeepEqual(leader, follower) || len(leader.Losses) != 2 {
		t.Errorf("the leader has %v, the follower %v", leader, follower)
	}
}

func TestLossIsNotActivatedAfterItsHoldHasEnded(t *testing.T) {
	var s pins.Set
	passed, released, held := purge(10, 1, 1), purge(30, 1, 1), purge(40, 1, 1)
	for _, l := range []pins.Loss{passed, released, held} {
		s.Add(l, 0)
	}
	before := s
	s.Expire(28, []segment.Range{{From: 1, To: 27}})
	s.Apply(&pins.Change{Set: pins.Set{Undo: pins.Edge{Record: 1}}})
	if isPinned(&s, passed) || isPinned(&s, released) || !isPinned(&s, held) || before.Losses[0] != passed {
		t.Errorf("losses are %v, and were %v", s.Losses, before.Losses)
	}
}

func TestLineageEndsAtItsFirstGap(t *testing.T) {
	pin := func(id, from segment.LSN) pins.Queue {
		return pins.Queue{ID: segment.QueueID(id), From: pins.Edge{Record: from}, Began: pins.Edge{Record: max(id, from)}}
	}
	s := pins.Set{Queues: []pins.Queue{pin(10, 15), pin(30, 25), pin(50, 60)}}
	for _, c := range []struct {
		ids  []segment.QueueID
		want segment.LSN
	}{
		{[]segment.QueueID{10, 30}, 15},
		{[]segment.QueueID{10, 50}, 60},
		{[]segment.QueueID{10, 200}, 15},
		{[]segment.QueueID{20, 30}, 30},
		{[]segment.QueueID{10, 40}, 100},
	} {
		if got := s.Lineage(c.ids, pins.Edge{Record: 100}); got.Record != c.want {
			t.Errorf("%v is complete from record %d, want %d", c.ids, got.Record, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	sample := &pins.Change{Cuts: []pins.Cut{{Queue: 3, Record: 7}}, Set: pins.Set{
		Audit: pins.Edge{Record: 1, Time: 2, Short: true}, Undo: pins.Edge{Record: 3, Time: 4}, UndoCut: 5,
		Queues: []pins.Queue{{ID: 3, VHost: 1, Name: "orders", Keep: 1000, From: pins.Edge{Record: 2}, Deleted: pins.Edge{Record: 9, Time: 8}}},
		Losses: []pins.Loss{purge(10, 1, 3), {Kind: pins.Restored, Record: 11, Cut: 2, Name: "orders", Time: 6, Routine: true}, {Record: 12, Cold: true, Command: 13}},
	}}
	if got, err := pins.Decode(sample.Encode()); err != nil || !reflect.DeepEqual(got, sample) {
		f.Fatalf("decoded %+v, %v", got, err)
	}
	f.Add(sample.Encode())
	f.Add("\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\x0f")
	f.Fuzz(func(t *testing.T, encoded string) {
		c, _ := pins.Decode(encoded)
		if c == nil {
			return
		}
		new(pins.Set).Apply(c)
		if again, err := pins.Decode(c.Encode()); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("%+v became %+v, %v", c, again, err)
		}
	})
}

// addCommand adds the deletions of n queues by one command, and returns the first.
func addCommand(s *pins.Set, number int64, n int) pins.Loss {
	next := segment.LSN(10)
	if len(s.Losses) > 0 {
		next = s.Losses[len(s.Losses)-1].Record + 1
	}
	for i := range segment.LSN(n) {
		l := purge(next+i, 1, segment.QueueID(next+i))
		l.Command = number
		s.Add(l, 7)
	}
	return s.Losses[len(s.Losses)-n]
}

func TestOneCommandIsOneLoss(t *testing.T) {
	s := pins.Set{Undo: pins.Edge{Record: 1}}
	earlier, first := addCommand(&s, 0, 1), addCommand(&s, 1, 10*pins.MaxLosses)
	addCommand(&s, 0, pins.MaxLosses/2)
	if !isPinned(&s, earlier) || !isPinned(&s, first) || s.UndoCut != 0 {
		t.Errorf("%d losses are left, cut at %d", len(s.Losses), s.UndoCut)
	}
}

func TestLargeCommandsAreEvictedWhole(t *testing.T) {
	const queues = 30_000
	s := pins.Set{Undo: pins.Edge{Record: 1}}
	small := addCommand(&s, 0, 1)
	for number := range int64(20) {
		addCommand(&s, number+1, queues)
	}
	if n := len(s.Losses); !isPinned(&s, small) || n%queues != 1 || n > 9*pins.MaxLosses || !s.MayHaveEvicted() || s.HasCuts() {
		t.Errorf("%d losses are left, from record %d on", n, s.Losses[0].Record)
	}
}
