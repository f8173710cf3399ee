package queue_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestWindDownCompletesABatchDespiteSingleSettlements(t *testing.T) {
	for name, c := range map[string]struct {
		single    queue.Outcome
		countsAll bool
	}{
		"rejects":                 {queue.Rejected, false},
		"acks":                    {queue.Acked, false},
		"requeues":                {queue.Returned, false},
		"rejects that count too":  {queue.Rejected, true},
		"requeues that count too": {queue.Returned, true},
	} {
		for begin := queue.Tag(301); begin < 400; begin += 7 {
			t.Run(fmt.Sprint(name, "/", begin), func(t *testing.T) {
				f, out := newFixture(t), newOutlet()
				q, s := f.durable(), queue.NewSession(1, out)
				f.push(q, 1000)
				f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 120})
				for tag, counted := queue.Tag(1), 0; tag <= s.Last(); tag++ {
					if tag == begin {
						s.WindDown(queue.WindDown{}, f.now)
					}
					bad := tag%40 == 3
					if bad {
						f.settle(s, tag, false, c.single)
					}
					if !bad || c.countsAll {
						if counted++; counted%50 == 0 {
							f.settle(s, tag, true, queue.Acked)
						}
					}
				}
				if s.Unsettled() > 0 || s.Last() > begin+250 {
					t.Errorf("the consumer got %d messages, and holds %d", s.Last(), s.Unsettled())
				}
			})
		}
	}
}

func TestWindDownForgetsTheBatchOfAClientThatAcksSinglyNow(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 100)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 10})
	f.settle(s, 7, true, queue.Acked)
	for tag := queue.Tag(8); tag <= s.Last(); tag++ {
		if tag == 11 {
			s.WindDown(queue.WindDown{}, f.now)
		}
		f.settle(s, tag, false, queue.Acked)
	}
	want(t, "deliveries", s.Last(), 20)
}
