package broker_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// Replaying only the log yields the state of the broker that wrote it, whatever clients did.
func TestLogAloneMakesTheSameState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 1))
			f := coretest.Open(t)
			c := f.Client()
			name := func() string { return fmt.Sprint("q", random.IntN(6)) }
			c.DurableExchange("topics", "topic")
			for range 300 {
				q := name()
				switch random.IntN(12) {
				case 0:
					_, _ = c.DeclareQueue(topology.QueueDeclaration{Name: q, Durable: true})
				case 1:
					_, _ = c.DeclareQueue(topology.QueueDeclaration{Name: q, Durable: true, Arguments: amqp.Table{"x-max-priority": 3, "x-dead-letter-exchange": "topics"}})
				case 2:
					_, _ = c.DeleteQueue(q, false, false)
				case 3:
					_ = c.BindQueue("topics", q, fmt.Sprint(random.IntN(3), ".#"), nil)
				case 4:
					_ = c.UnbindQueue("topics", q, fmt.Sprint(random.IntN(3), ".#"), nil)
				case 5:
					_, _ = c.Purge(q)
				case 6:
					if err := f.Broker.VHost("/").SetPolicy(policy.Policy{
						Name: "length", Pattern: "^" + q, Definition: map[string]any{"max-length": int64(1 + random.IntN(9))},
					}); err != nil {
						t.Fatal(err)
					}
				case 7:
					if found, err := c.Take(q, c.Ch, false); found && err == nil {
						outcome := []queue.Outcome{queue.Acked, queue.Rejected, queue.Returned}[random.IntN(3)]
						c.Ch.Settle(0, sinkTag(c), false, outcome)
						c.MustFlush()
					}
				default:
					p := coretest.Persistent
					p.Priority = uint8(random.IntN(4))
					c.Stage(c.Ch, "topics", fmt.Sprint(random.IntN(3), ".x"), p, "m")
					c.Stage(c.Ch, "", q, p, "m")
					c.MustFlush()
				}
			}
			var differences []string
			defer func() {
				for _, d := range differences {
					t.Log(d)
				}
			}()
			f.Eventually("the same state", func() (same bool) { // once dead letters have arrived
				f.FlushJournal()
				var err error
				if differences, err = f.Broker.Follow(); err != nil {
					t.Fatal(err)
				}
				return len(differences) == 0
			})
		})
	}
}
