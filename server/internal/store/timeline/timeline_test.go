package timeline

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const epoch = 1_800_000_000_000

func FuzzDecodeSpans(f *testing.F) {
	s := Span{From: epoch, To: epoch + 5, Before: Depth{1, 2, 3, 4}, After: Depth{Ready: 1 << 40}, Events: Events{Entered: 7, Starts: 1}}
	f.Add(s.appendTo(s.appendTo(nil)))
	f.Add([]byte{1, 1, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, value []byte) {
		spans := decodeSpans(nil, value, 0)
		var again []byte
		for i := range spans {
			again = spans[i].appendTo(again)
		}
		if !slices.Equal(decodeSpans(nil, again, 0), spans) {
			t.Errorf("%x does not survive a round trip", value)
		}
		if len(spans) > 0 {
			h := History{parts: []series{newSeries(decodeSpans(nil, thin(order(spans), epoch, 64), 0), nil)}}
			h.Marks(0, Interval)
		}
	})
}

func TestHistoryBetweenAndWithinSpans(t *testing.T) {
	h := History{parts: []series{newSeries([]Span{
		{From: 10, To: 20, After: Depth{100, 0, 2, 6}, Events: Events{Entered: 100}},
		{From: 50, To: 60, Before: Depth{Ready: 40}, After: Depth{Ready: 50}, Events: Events{Entered: 10}},
	}, []start{{30, 31}})}}
	for _, want := range []struct {
		at, entered int64
		depth       Depth
	}{
		{5, 0, Depth{}},
		{15, 50, Depth{50, 0, 1, 3}},
		{29, 100, Depth{100, 0, 2, 6}},
		{30, 100, Depth{Ready: 40}}, // the restart ended the consumers and removed transient messages
		{55, 105, Depth{Ready: 45}},
		{99, 110, Depth{Ready: 50}},
	} {
		if depth, events := h.At(want.at); depth != want.depth || events[Entered] != want.entered {
			t.Errorf("at %d: depth %v after %d messages, want %v after %d", want.at, depth, events[Entered], want.depth, want.entered)
		}
	}
}

func TestSpansOfAClockThatWasAheadGiveWay(t *testing.T) {
	spans := order([]Span{{From: 10, To: 20}, {From: 900, To: 910}, {From: 30, To: 40}})
	if want := []Span{{From: 10, To: 20}, {From: 30, To: 30}, {From: 30, To: 40}}; !slices.Equal(spans, want) {
		t.Errorf("got %v", spans)
	}
}

// newStorage returns a storage on an empty index. Its values stay in unsaved.
func newStorage(t *testing.T) *storage {
	store, err := index.Open(index.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return &storage{state: &state.State{Index: store}, unsaved: map[index.ObjectKey][]byte{}}
}

func TestBusyQueueKeepsAWeekInItsShare(t *testing.T) {
	for _, test := range []struct{ queues, maxBytes, minSpans int }{{1, 16 << 10, 500}, {100_000, diskBudget / 100_000, 15}} {
		s, random, o := newStorage(t), rand.New(rand.NewPCG(1, 2)), queueOwner(1)
		var depth, entered int64
		now := int64(epoch)
		for end := now + MaxAge + 5*hour; now < end; {
			length := min(Resolution(end-now), 5*minute)
			in, out := 500+random.Int64N(500), random.Int64N(500)
			s.add(o, &Span{now, now + length, Depth{depth, 9, 2, 0}, Depth{depth + in - out, 9, 2, 0}, Events{Entered: in, Delivered: out, Acked: out}})
			now, depth, entered = now+length, depth+in-out, entered+in
			s.store(1, now, diskBudget/test.queues)
			older, recent := o.keys()
			if size := len(s.unsaved[older]) + len(s.unsaved[recent]); size > test.maxBytes {
				t.Fatalf("with %d queues one has %d bytes", test.queues, size)
			}
		}
		spans, err := s.spans(o, 0)
		if err != nil || len(spans) < test.minSpans || spans[0].From != epoch {
			t.Fatalf("with %d queues: %d spans from %d, error %v", test.queues, len(spans), spans[0].From, err)
		}
		h := History{parts: []series{newSeries(spans, nil)}}
		if d, events := h.At(now); d.Ready != depth || events[Entered] != entered {
			t.Errorf("merging has changed the sums: depth %d after %d messages, want %d after %d", d.Ready, events[Entered], depth, entered)
		}
	}
}

func TestCrowdOfQuietQueuesLeavesABusyOneItsDetail(t *testing.T) {
	const queues, rounds = 3 * storedAtOnce, 10
	s, busy := newStorage(t), queueOwner(queues)
	for round := range int64(rounds) {
		span := Span{From: epoch + round*Interval, To: epoch + (round+1)*Interval, Events: Events{Entered: 1}}
		for id := range segment.QueueID(queues) {
			s.add(queueOwner(id), &span)
		}
		span.Events[Entered] = busyMessages
		s.add(busy, &span)
	}
	if spans, _ := s.spans(busy, 0); len(spans) != rounds || s.pendingBytes > 1000 {
		t.Errorf("the busy queue has %d spans, and all together have %d bytes", len(spans), s.pendingBytes)
	}
	s.store(storedAtOnce, epoch, minShare)
	if len(s.unsaved) != storedAtOnce {
		t.Errorf("a checkpoint stores %d values", len(s.unsaved))
	}
	if spans, _ := s.spans(queueOwner(0), 0); len(spans) != 1 || spans[0].Events[Entered] != rounds {
		t.Errorf("a quiet queue has %v", spans)
	}
}
