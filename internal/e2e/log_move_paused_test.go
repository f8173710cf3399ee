package e2e_test

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestMoveFromAPausedQueueSaysWhyItCannotGoOn(t *testing.T) {
	from, to, _, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true})
	move := []string{"move", "--from-url", from.URL, "--to-url", to.URL, "q"}
	from.Operate(t, "queue", "pause", "q")
	brokertest.Run(t, move...).WantRefusal(t, 1, "is paused", "millrace queue resume")
	from.Operate(t, "queue", "resume", "q")
	run(t, move...)
	now.WantBodies("q", "1", "2", "3")
}

func TestMoveSaysWhenMessagesThatWaitAreLeft(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true})
	later := brokertest.Persistent("later")
	later.Headers = amqp091.Table{"x-opt-delivery-delay": 3_600_000}
	old.ConfirmMode()
	old.SendConfirmed("", "q", later)
	result := brokertest.Run(t, "move", "--from-url", from.URL, "--to-url", to.URL, "q")
	if result.Code != 1 || !strings.Contains(result.Stderr, "still has 1 scheduled") {
		t.Errorf("move: %+v", result)
	}
	now.WantBodies("q", "1", "2", "3")
}
