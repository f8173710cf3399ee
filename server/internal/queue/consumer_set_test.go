package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The close holds the virtual host's state lock.
func BenchmarkCloseWithManyConsumers(b *testing.B) {
	f := newFixture(b)
	q := f.durable()
	for b.Loop() {
		b.StopTimer()
		s := queue.NewSession(1, newOutlet())
		for range 50_000 {
			if err := q.Consume(&queue.Consumer{Session: s}); err != nil {
				b.Fatal(err)
			}
		}
		b.StartTimer()
		s.Close()
	}
}
