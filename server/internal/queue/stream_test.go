package queue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// stream makes a stream whose messages are synced as soon as they come.
func (f *fixture) stream(r queue.Rules) *queue.Queue {
	q := f.queue(queue.Declaration{Durable: true, Stream: true})
	q.SetRules(r, f.now)
	f.agenda.SyncedTo(openHorizon)
	return q
}

func (f *fixture) read(q *queue.Queue, s *queue.Session, tag string, limit int, r queue.Reading) *queue.Consumer {
	f.Helper()
	return f.consume(q, queue.Consumer{Tag: tag, Session: s, Limit: limit, Reading: &r})
}

// offsets describes the deliveries since the last call: consumer, record and offset.
func (o *outlet) offsets() (words string) {
	for _, d := range o.take() {
		offset, _ := d.Offset()
		words += fmt.Sprintf(" %s:%d=%d", d.Consumer.Tag, d.LSN, offset)
	}
	return words
}

// places does what the journal writer does with the places of consumers.
func (f *fixture) places(q *queue.Queue) string {
	change := q.AsStream().TakePlaces()
	if change == nil {
		return "none"
	}
	q.AsStream().Change(change)
	return fmt.Sprint(change.Places)
}

func TestConsumersOfAStreamHaveTheirOwnPlaces(t *testing.T) { // STR-03, STR-04
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	f.push(f.transient(), 3) // of another queue
	f.push(q, 4)             // 4 to 7
	f.read(q, queue.NewSession(1, out), "first", 2, queue.Reading{Start: queue.StartFirst})
	f.read(q, queue.NewSession(2, out), "last", 2, queue.Reading{Start: queue.StartLast})
	f.read(q, queue.NewSession(3, out), "next", 2, queue.Reading{})
	f.read(q, queue.NewSession(4, out), "third", 2, queue.Reading{Start: queue.StartOffset, Offset: 2})
	f.read(q, queue.NewSession(5, out), "record", 1, queue.Reading{Start: queue.StartRecord, Record: 5})
	want(t, "at first", out.offsets(), " first:4=0 first:5=1 last:7=3 third:6=2 third:7=3 record:5=1")
	f.push(q, 1)
	want(t, "then", out.offsets(), " last:8=4 next:8=4")
	wantCounts(t, q, 5, 0)
}

func TestUnreadFromIsThePlaceOfTheSlowestConsumer(t *testing.T) {
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	f.push(q, 5)
	want(t, "without consumers", q.AsStream().UnreadFrom(), 0)
	f.read(q, queue.NewSession(1, out), "next", 2, queue.Reading{})
	want(t, "at the end", q.AsStream().UnreadFrom(), ^segment.LSN(0))
	f.read(q, queue.NewSession(2, out), "slow", 1, queue.Reading{Start: queue.StartFirst})
	f.read(q, queue.NewSession(3, out), "fast", 3, queue.Reading{Start: queue.StartFirst})
	want(t, "during a replay", q.AsStream().UnreadFrom(), 2)
}

func TestSettlingAMessageOfAStreamGivesCreditOnly(t *testing.T) { // STR-05
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 6)
	c := f.read(q, s, "c", 1, queue.Reading{Start: queue.StartFirst})
	for i, o := range []queue.Outcome{queue.Acked, queue.Rejected, queue.Returned, queue.Failed} {
		want(t, "delivery", out.offsets(), fmt.Sprintf(" c:%d=%d", i+1, i))
		f.settle(s, queue.Tag(i+1), false, o)
	}
	out.take()
	s.Recover()
	f.dispatch()
	want(t, "after a recover", out.offsets(), " c:6=5")
	if c.Unsettled() != 1 {
		t.Errorf("the consumer holds %d", c.Unsettled())
	}
	wantCounts(t, q, 6, 0)
	want(t, "log", f.takeWritten(q), "")
}

// A power cut must not give an offset that somebody has seen to another message.
func TestStreamHandsOutOnlyWhatIsSynced(t *testing.T) {
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true, Stream: true}), newOutlet()
	f.push(q, 5)
	f.read(q, queue.NewSession(1, out), "c", 100, queue.Reading{Start: queue.StartFirst})
	want(t, "before the sync", out.offsets(), "")
	want(t, "awaited", f.agenda.AwaitsSync(), 5)
	f.agenda.SyncedTo(3)
	f.dispatch()
	want(t, "after one", out.offsets(), " c:1=0 c:2=1 c:3=2")
	f.agenda.SyncedTo(9)
	f.push(q, 1)
	want(t, "after another", out.offsets(), " c:4=3 c:5=4 c:6=5")
}

func TestPlaceIsBeforeTheFirstMessageThatWasNotSettled(t *testing.T) {
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	f.push(q, 20)
	s := queue.NewSession(1, out)
	remembered := queue.Reading{Start: queue.StartFirst, Remembered: true}
	c := f.read(q, s, "c", 5, remembered)
	want(t, "of who has settled nothing", f.places(q), "none")
	f.settle(s, 2, false, queue.Acked)
	want(t, "behind a gap", f.places(q), "map[c:0]")
	f.settle(s, 1, false, queue.Acked)
	want(t, "without", f.places(q), "map[c:2]")
	want(t, "again", f.places(q), "none")
	c.Cancel()
	f.settle(s, 3, false, queue.Rejected) // it still may
	out.take()
	other := queue.NewSession(2, out)
	f.read(q, other, "c", 2, remembered) // before the log knows
	want(t, "the next one goes on", out.offsets(), " c:4=3 c:5=4")
	want(t, "after the end", f.places(q), "map[c:3]")
	f.settle(other, 1, false, queue.Acked)
	other.Close() // gives back the other
	want(t, "after a close", f.places(q), "map[c:4]")
	s.Close()
	want(t, "what a channel gives back is not settled", f.places(q), "none")
	f.read(q, queue.NewSession(3, out), "c", 1, remembered)
	want(t, "in the end", out.offsets(), " c:6=5 c:5=4")
}

// randomTag returns a tag like those that pika makes up.
func randomTag(n int) string { return fmt.Sprintf("ctag1.%032x", n) }

func TestStreamRemembersSoManyRandomTagsOnly(t *testing.T) {
	const most = 1000
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	f.push(q, most+50)
	for i := range most + 50 {
		s := queue.NewSession(1, out)
		f.read(q, s, randomTag(i), 1, queue.Reading{Start: queue.StartOffset, Offset: uint64(i), Remembered: true})
		f.settle(s, 1, false, queue.Acked)
		s.Close()
		if i%100 == 0 {
			f.places(q)
		}
	}
	q.AsStream().Enrol(&queue.Consumer{Tag: randomTag(5000), Session: queue.NewSession(1, out)}) // only a new tag displaces others
	f.places(q)
	places := q.AsStream().State().Places
	if _, ok := places[randomTag(50)]; ok || len(places) != most || places[randomTag(51)] != 52 {
		t.Errorf("%d places, the oldest %d", len(places), places[randomTag(51)])
	}
}

func TestSlowConsumerResumesAfterRetention(t *testing.T) { // LEN-06
	f := newFixture(t)
	r := queue.NoRules
	r.MaxBytes, r.SegmentBytes = 100, 30
	q, out := f.stream(r), newOutlet()
	s := queue.NewSession(1, out)
	f.read(q, s, "c", 1, queue.Reading{Start: queue.StartFirst})
	for range 12 {
		f.last++
		f.add(q, f.last, 10, false)
	}
	f.dispatch()
	if f.agenda.TakeShedding() != q {
		t.Fatal("nobody looks after the length")
	}
	shed, ok := q.AsStream().OldestSegment()
	want(t, "first segment", fmt.Sprint(shed.To, shed.Over, ok, shed.After.First), "3 true true 3")
	q.Settled(1, shed.To)
	q.AsStream().Change(shed.After)
	if _, ok := q.AsStream().OldestSegment(); ok {
		t.Error("it is short enough")
	}
	q.AsStream().Examined(0)
	want(t, "before", out.offsets(), " c:1=0")
	f.settle(s, 1, false, queue.Acked)
	want(t, "after", out.offsets(), " c:4=3")
	f.read(q, queue.NewSession(2, out), "d", 2, queue.Reading{Start: queue.StartOffset, Offset: 5})
	want(t, "offsets stay", out.offsets(), " d:6=5 d:7=6")
}

func TestConsumersOfAStreamTakeTurns(t *testing.T) {
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	f.push(q, 200)
	out.room = 0
	a, b := queue.NewSession(1, out), queue.NewSession(2, out)
	f.read(q, a, "a", 1000, queue.Reading{Start: queue.StartFirst})
	f.read(q, b, "b", 1000, queue.Reading{Start: queue.StartFirst})
	out.room = 128
	a.Resume()
	b.Resume()
	f.dispatch()
	got := map[string]int{}
	for _, d := range out.take() {
		got[d.Consumer.Tag]++
	}
	want(t, "shares", got, map[string]int{"a": 64, "b": 64})
}

// Older versions stored no offsets in records.
func TestReplayedMessageWithoutAnOffsetGetsTheNext(t *testing.T) {
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	for _, err := range []error{
		q.AsStream().ReplayMessage(queue.Message{LSN: 2}, 0, 0, false),
		q.AsStream().ReplayMessage(queue.Message{LSN: 3}, 0, 0, false),
		q.AsStream().ReplayLoss(4, 0),
		q.AsStream().ReplayLoss(5, 0),
		q.AsStream().ReplayMessage(queue.Message{LSN: 6}, 0, 0, false),
		q.AsStream().ReplayMessage(queue.Message{LSN: 3}, 0, 0, false), // the index was ahead
		q.AsStream().ReplayMessage(queue.Message{LSN: 8}, 0, 7, true),
		q.AsStream().ReplayMessage(queue.Message{LSN: 9}, 0, 8, true),
		q.Recovered(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	want(t, "marks", q.AsStream().State().Marks, []queue.Mark{{After: 5, First: 4}, {After: 7, First: 7}})
	all := []string{" c:2=0", " c:3=1", " c:6=4", " c:8=7", " c:9=8"}
	for offset, first := range []int{0, 1, 2, 2, 2, 3, 3, 3, 4, 5, 5} {
		f.read(q, queue.NewSession(1, out), "c", 10, queue.Reading{Start: queue.StartOffset, Offset: uint64(offset)})
		want(t, fmt.Sprint("from ", offset), out.offsets(), strings.Join(all[first:], ""))
	}
}

func TestNewTagsDoNotDisplaceASubscribedConsumer(t *testing.T) {
	f := newFixture(t)
	q, s := f.stream(queue.NoRules), queue.NewSession(1, newOutlet())
	q.AsStream().Enrol(&queue.Consumer{Tag: randomTag(5000), Session: s})
	f.read(q, s, randomTag(5000), 1, queue.Reading{Remembered: true})
	for i := range 1010 {
		q.AsStream().Enrol(&queue.Consumer{Tag: randomTag(i), Session: s})
		if i%100 == 9 {
			f.places(q)
		}
	}
	places := q.AsStream().State().Places
	if _, ok := places[randomTag(5000)]; !ok || len(places) != 1000 {
		t.Errorf("%d places, that of the subscribed consumer among them: %v", len(places), ok)
	}
}

func TestIndexTellsWhereMessagesWereLost(t *testing.T) {
	f := newFixture(t)
	q := f.stream(queue.NoRules)
	f.push(q, 6)
	want(t, "error", q.AsStream().MarkLosses(func(lsn segment.LSN) bool { return lsn == 1 || lsn == 4 || lsn == 5 }), nil)
	want(t, "marks", q.AsStream().State().Marks, []queue.Mark{{After: 3, First: 3}, {After: 6, First: 6}})
}

func TestAPlaceStaysBeforeMessagesThatAreBeingChosen(t *testing.T) {
	f := newFixture(t)
	q, out := f.stream(queue.NoRules), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 4)
	f.read(q, s, "c", 10, queue.Reading{Start: queue.StartFirst, Remembered: true, Selector: "any"})
	var choice queue.Choice
	want(t, "first choice", f.agenda.TakeChoosing(&choice), true)
	choice.Keep(2)
	choice.Choose(func(i int) bool { return i == 1 })
	f.agenda.Dispatch(f.now)
	want(t, "chosen", out.offsets(), " c:2=1")

	want(t, "second choice", f.agenda.TakeChoosing(&choice), true)
	f.settle(s, 1, false, queue.Acked)
	want(t, "place", f.places(q), "map[c:2]")
	choice.Choose(func(int) bool { return true })
	f.agenda.Dispatch(f.now)
	want(t, "the rest", out.offsets(), " c:3=2 c:4=3")
}
