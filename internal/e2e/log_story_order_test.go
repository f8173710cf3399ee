package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A dead letter does not wait for the journal, which has the requeues before it.
func TestRequeuesJustBeforeADeadLetterAreCounted(t *testing.T) {
	t.Parallel()
	const messages = 10
	s := startTenantSite(t)
	s.durable("dead")
	s.Declare("jobs", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	for i := range messages {
		s.SendConfirmed("", "jobs", amqp.Publishing{DeliveryMode: uint8(1 + i%2), MessageId: fmt.Sprint("job-", i), Body: []byte("job")})
		for _, requeue := range []bool{true, true, false} {
			s.Must(s.WantBodies("jobs", "job")[0].Nack(false, requeue))
		}
	}
	brokertest.Eventually(t, "two returns of each message", func() bool {
		return strings.Count(s.Operate(t, "log", "outcomes", "--json", "--queue=jobs"), `"returns":2,`) == messages
	})
	for i := range messages {
		story := s.Operate(t, "log", "explain", "--json", fmt.Sprint("--message-id=job-", i))
		before, _, _ := strings.Cut(story, `"event":"transfer"`)
		if strings.Count(before, `"event":"return"`) != 2 || before == story {
			t.Errorf("job %d:\n%s", i, story)
		}
	}
}

func TestAStoryNamesOnlyTheConsumersThatAUserMaySee(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("orders")
	s.Operate(t, "permission", "set", "ann", "^$", "^$", "^orders$")
	worker := s.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": "secret-worker"}})
	var url string
	brokertest.Eventually(t, "a message that ann may read", func() bool { // a grant begins with the next millisecond
		s.SendConfirmed("", "orders", amqp.Publishing{CorrelationId: "c", MessageId: "m", Body: []byte("order")})
		worker.Must(worker.WantBodies("orders", "order")[0].Ack(false))
		url = strings.Replace(s.admin, "guest:guest", "ann:secret", 1)
		return strings.Contains(brokertest.Run(t, "log", "outcomes", "--url", url).Stdout, "acked")
	})
	for _, by := range []string{"--message-id=m", "--correlation-id=c"} {
		for at, want := range map[string]bool{s.admin: true, url: false} {
			got := brokertest.Run(t, "log", "explain", by, "--json", "--url", at)
			if got.Code != 0 || strings.Contains(got.Stdout, "secret-worker") != want {
				t.Errorf("%s at %s: %+v", by, at, got)
			}
		}
	}
}

func TestAQueueThatIsNotDurableMayHaveDeliveredAll(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.Declare("brief", brokertest.QueueSpec{})
	s.SendConfirmed("", "brief", amqp.Publishing{Body: []byte("m")})
	s.WantBodies("brief", "m")
	if got := s.Operate(t, "log", "queue", "brief", "--json"); !strings.Contains(got, `"may_have_been_delivered":1`) {
		t.Error(got)
	}
}
