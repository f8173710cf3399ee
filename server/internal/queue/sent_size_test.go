package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// measure does what the broker does for consumers that count bytes as sent: each message has a header of 10 bytes.
func (f *fixture) measure() (measured int) {
	for r := new(queue.SizeRequest); f.agenda.TakeSizeRequest(r); f.dispatch() {
		for i := range r.Messages {
			r.Messages[i].Size += 10
		}
		measured += len(r.Messages)
		r.Answer()
	}
	return measured
}

// The fixture's messages have as many bytes of body as their record's number.
func TestByteCreditCountsWhatIsSent(t *testing.T) {
	for name, start := range map[string]func(*fixture, *queue.Consumer) *queue.Queue{
		"queue": func(f *fixture, _ *queue.Consumer) *queue.Queue { return f.durable() },
		"selector": func(f *fixture, c *queue.Consumer) *queue.Queue {
			c.Selector = multipleOf(1)
			return f.durable()
		},
		"stream": func(f *fixture, c *queue.Consumer) *queue.Queue {
			c.Reading = &queue.Reading{Start: queue.StartFirst}
			return f.stream(queue.NoRules)
		},
		"browser": func(f *fixture, c *queue.Consumer) *queue.Queue {
			c.Reading, c.Browses, c.Acquires, c.NoAck = &queue.Reading{}, true, true, true
			return f.durable()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			consumer := queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)}
			consumer.UseSentCredit(nil)
			q := start(f, &consumer)
			f.push(q, 5)
			c := f.consume(q, consumer)
			grant := func(bytes int64, drain bool) string {
				f.grant(c, 10, bytes, drain)
				for range 4 {
					f.measure()
					if c.Browses {
						f.follow()
					} else {
						f.testSelectors()
					}
				}
				return out.words()
			}
			want(t, "a drain with 11+12 bytes and 12 more", grant(35, true), "c:1 c:2")
			want(t, "bytes left", c.Credit().Bytes, 12)
			want(t, "reports", f.reports(), "c used 10 drained true active true")
			want(t, "one byte too few", grant(12, false), "")
			want(t, "exactly enough", grant(13+14, false), "c:3 c:4")
			want(t, "bytes left", c.Credit().Bytes, 0)
		})
	}
}

func TestUnlimitedByteCreditMeasuresNothing(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, consumer := f.durable(), queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)}
	consumer.UseSentCredit(nil)
	f.push(q, 2)
	f.grant(f.consume(q, consumer), 10, queue.Unlimited, false)
	want(t, "deliveries", out.words(), "c:1 c:2")
	want(t, "measured", f.measure(), 0)
}

func TestMessageThatIsTakenWhileItIsMeasuredHoldsUpNothing(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, consumer := f.durable(), queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)}
	consumer.UseSentCredit(nil)
	f.push(q, 2)
	f.grant(f.consume(q, consumer), 10, 100, false)
	f.consume(q, queue.Consumer{Tag: "other", Session: queue.NewSession(2, out), Limit: 1})
	f.measure()
	want(t, "deliveries", out.words(), "other:1 c:2")
}
