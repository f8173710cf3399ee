package queue_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// BenchmarkMessage is a message's way through a queue: in, to a consumer that holds so many, acknowledged, journaled.
func BenchmarkMessage(b *testing.B) {
	for _, held := range []int{1, 100, 8000, 100_000} {
		for _, multiple := range []int{1, 100} {
			b.Run(fmt.Sprintf("held=%d/ack=%d", held, multiple), func(b *testing.B) { benchmarkMessage(b, held, multiple) })
		}
	}
}

func benchmarkMessage(b *testing.B, held, multiple int) {
	f := newFixture(b)
	q := f.durable()
	s := queue.NewSession(1, &sink{})
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	var queues []*queue.Queue
	ignore := func(*queue.ConsumerRef, queue.Settlement, []segment.Range) {}
	acked := queue.Tag(0)
	step := func() {
		for range multiple {
			f.last++
			f.add(q, f.last, 100, false)
		}
		f.dispatch()
		if f.last <= segment.LSN(held) {
			return
		}
		acked += queue.Tag(multiple)
		if err := s.Settle(acked, multiple > 1, queue.Acked); err != nil {
			b.Fatal(err)
		}
		if queues = f.agenda.TakeJournal(queues[:0]); len(queues) == 1 {
			f.scratch = q.TakeJournal(f.scratch, ignore)
		}
	}
	for range 2*held/multiple + 1 {
		step()
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i += multiple {
		step()
	}
}

// BenchmarkStream is what it costs to hand a message of a stream to each of its consumers, all of which read it from the beginning.
func BenchmarkStream(b *testing.B) {
	for _, consumers := range []int{1, 50} {
		b.Run(fmt.Sprintf("consumers=%d", consumers), func(b *testing.B) {
			f := newFixture(b)
			q := f.stream(queue.NoRules)
			for range max(b.N/consumers, 1) {
				f.last++
				f.add(q, f.last, 100, false)
			}
			type reader struct {
				sink
				*queue.Session
			}
			readers := make([]*reader, consumers)
			b.ReportAllocs()
			b.ResetTimer()
			for i := range readers {
				r := &reader{}
				r.Session = queue.NewSession(1, &r.sink)
				readers[i] = r
				f.read(q, r.Session, "c", 1000, queue.Reading{Start: queue.StartFirst})
			}
			for done := false; !done; {
				done = true
				for _, r := range readers {
					if r.Unsettled() > 0 {
						done = false
						if err := r.Settle(r.last.Tag, true, queue.Acked); err != nil {
							b.Fatal(err)
						}
					}
				}
				f.dispatch()
			}
		})
	}
}
