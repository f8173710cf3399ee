package e2e_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/brokertest"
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
