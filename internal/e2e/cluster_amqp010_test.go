package e2e_test

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// A follower relays AMQP 0-10. A completed transfer outlasts the leader, and so does a message that was acquired but not accepted. An open
// transaction does not.
func useAMQP010(f *featureTrial) func() {
	queue := f.Name()
	must := func(err error) {
		check(f, err)
	}
	attach := func() *amqp010test.Session {
		c, err := amqp010test.Dial(f.follower.AMQP, amqp010test.Options{})
		must(err)
		f.Cleanup(c.Abort)
		s, err := c.Attach("work")
		must(err)
		return s
	}
	message := func(body string) *amqp010test.Message { return amqp010test.Persistent("", queue, body) }
	old := attach()
	must(old.Run(&amqp010.QueueDeclare{Queue: queue, Durable: true}))
	must(old.Publish(message("acquired"), message("ready")))
	_, err := old.Fetch(queue, 1)
	must(errors.Join(err, old.Run(&amqp010.TxSelect{}), old.Publish(message("uncommitted"))))
	return func() {
		if closed, ok := errors.AsType[*amqp010test.CloseError](old.AwaitEnd()); ok && closed.ReplyCode != amqp010.CloseForced {
			f.Errorf("the old connection ended with %v", closed)
		}
		s := attach()
		got, err := s.Fetch(queue, 3)
		must(err)
		if len(got) != 2 || string(got[0].Body) != "acquired" || !got[0].Header.Delivery.Redelivered || string(got[1].Body) != "ready" {
			f.Errorf("the queue has %d messages: %+v", len(got), got)
		}
		must(s.Conn.Close())
	}
}
