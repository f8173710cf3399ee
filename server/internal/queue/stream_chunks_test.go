package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

type chunkLink struct{}

func (chunkLink) Name() string         { return "" }
func (chunkLink) ChunkRecords() int64  { return queue.Unlimited }
func (chunkLink) Drops(queue.Tag) bool { return false }

// chunkReader is a consumer of chunks.
type chunkReader struct {
	*fixture
	q   *queue.Queue
	c   *queue.Consumer
	out *outlet
}

func newChunkReader(t *testing.T, r queue.Reading) *chunkReader {
	f := &chunkReader{fixture: newFixture(t), out: newOutlet()}
	f.q = f.stream(queue.NoRules)
	f.c = f.consumeOnCredit(f.q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, f.out), NoAck: true, Chunks: true, Link: chunkLink{}, Reading: &r})
	return f
}

func (f *chunkReader) publish(n int) {
	for range n {
		f.last++
		f.q.AsStream().Appended(f.last, 0)
		f.add(f.q, f.last, 1, false)
	}
	f.dispatch()
}

func (f *chunkReader) credit(chunks int64) []queue.Delivery {
	f.c.GrantChunks(chunks, f.now)
	f.dispatch()
	return f.out.take()
}

// handle plays a client that has ten credits, and returns one as it begins a chunk. It returns the size of the largest chunk.
func (f *chunkReader) handle(chunks int, delayMicros, messageMicros int64) (largest int) {
	type chunk struct{ arrives, messages int64 }
	micros, buffer := f.now*1000, []chunk(nil)
	grant := func() {
		n := len(f.credit(1))
		buffer, largest = append(buffer, chunk{micros + delayMicros, int64(n)}), max(largest, n)
	}
	for range f.credit(10) {
		buffer = append(buffer, chunk{micros + delayMicros, 1})
	}
	for i := range chunks {
		micros = max(micros, buffer[i].arrives)
		f.now = micros / 1000
		grant()
		micros += buffer[i].messages * messageMicros
	}
	return largest
}

func TestChunksGrowOnlyForFastConsumers(t *testing.T) {
	for name, c := range map[string]struct {
		delayMicros, messageMicros int64
		largest                    int
	}{
		"slow":             {100, 50_000, 1},
		"5 ms a message":   {100, 5000, 1},
		"slow and distant": {80_000, 50_000, 1},
		"fast":             {100, 10, 1024},
		"fast and distant": {80_000, 10, 1024},
	} {
		f := newChunkReader(t, queue.Reading{})
		f.publish(150_000)
		want(t, name, f.handle(150, c.delayMicros, c.messageMicros), c.largest)
	}
}

func TestChunksShrinkWhenAConsumerSlowsDown(t *testing.T) {
	f := newChunkReader(t, queue.Reading{})
	f.publish(10_000)
	for range 5 {
		f.credit(1)
	}
	want(t, "while it is fast", len(f.credit(1)), 1024)
	f.now += 1024 * 50
	want(t, "then", len(f.credit(1)), 1)
}

func TestPromptCreditOfAnIdleConsumerDoesNotGrowItsChunks(t *testing.T) {
	f := newChunkReader(t, queue.Reading{})
	f.credit(10)
	for range 100 {
		f.publish(1)
		f.credit(1)
	}
	f.publish(1000)
	want(t, "messages of a burst", len(f.out.take()), 10)
}

func TestRewindRepeatsDeliveriesAndCountsThemOnce(t *testing.T) {
	f := newChunkReader(t, queue.Reading{})
	f.publish(3)
	f.c.Rewind(&f.credit(10)[1], 1)
	f.dispatch()
	want(t, "for one credit", f.out.offsets(), " c:2=1")
	want(t, "the rest", len(f.credit(5)), 1)
	want(t, "delivered", f.q.Stats().Counts().DeliveredSettled, 3)
}

func TestRewindWaitsForAPendingChoice(t *testing.T) {
	f := newChunkReader(t, queue.Reading{Filter: []string{"a"}})
	var choice queue.Choice
	choose := func(meanwhile func()) {
		want(t, "a choice waits", f.agenda.TakeChoosing(&choice), true)
		meanwhile()
		choice.Choose(func(int) bool { return true })
		f.dispatch()
	}
	f.credit(10)
	f.publish(2)
	choose(func() {})
	second := f.out.take()[1]
	f.publish(1)
	choose(func() { f.c.Rewind(&second, 10) })
	choose(func() {})
	want(t, "deliveries", f.out.offsets(), " c:2=1 c:3=2")
}
