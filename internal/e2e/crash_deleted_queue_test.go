package e2e_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// A queue with an alternate exchange is deleted, and the broker is killed when the alternate has got some of its messages.
func TestKillWhileAQueueIsDeletedLosesNoMessage(t *testing.T) {
	brokertest.SkipIfShort(t)
	brokertest.NeedsProcess(t)
	const messages, acquired = 6000, 5
	must := func(err error) {
		t.Helper()
		check(t, err)
	}
	attach := func(b *brokertest.Broker) *amqp010test.Session {
		c, err := amqp010test.Dial(b.Address(t), amqp010test.Options{})
		must(err)
		t.Cleanup(c.Abort)
		s, err := c.Attach("work")
		must(err)
		return s
	}
	all := make([]*amqp010test.Message, messages)
	for i := range all {
		all[i] = amqp010test.Persistent("", "q", fmt.Sprintf("%0200d", i))
	}
	for round := range testsize.Pick(2, 4, 100) {
		b := brokertest.Start(t, t.TempDir())
		s, watcher := attach(b), attach(b)
		must(s.Run(&amqp010.QueueDeclare{Queue: "orphans", Durable: true}, &amqp010.ExchangeBind{Queue: "orphans", Exchange: "amq.fanout"},
			&amqp010.QueueDeclare{Queue: "q", Durable: true, AlternateExchange: "amq.fanout"}))
		must(s.Publish(all...))
		_, err := s.Fetch("q", acquired)
		must(err)
		_, err = s.Start(&amqp010.QueueDelete{Queue: "q"})
		must(err)
		for moved, asked := uint32(0), 0; moved <= uint32(round*1700%messages); asked++ {
			r, err := amqp010test.Call[*amqp010.QueueQueryResult](watcher, &amqp010.QueueQuery{Queue: "orphans"})
			must(err)
			if asked == 1_000_000 {
				t.Fatal("the deletion does not advance")
			}
			moved = r.MessageCount
		}
		b.Kill()

		b = brokertest.Start(t, b.Dir)
		s = attach(b)
		must(s.Run(&amqp010.QueueDeclare{Queue: "q"})) // the deletion may have been complete
		var copies [messages]int
		for _, queue := range []string{"q", "orphans"} {
			deliveries, err := s.Fetch(queue, messages+1)
			must(err)
			t.Logf("round %d: %d messages in %s", round, len(deliveries), queue)
			for _, d := range deliveries {
				i, err := strconv.Atoi(string(d.Body))
				must(err)
				copies[i]++
			}
		}
		for i, n := range copies {
			if n != 1 && (n != 2 || i >= acquired) {
				t.Fatalf("round %d: message %d exists %d times", round, i, n)
			}
		}
		b.Finish(t)
	}
}
