package broker_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestExclusiveQueuesThatAreDeletedAreForgotten(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "stays", Exclusive: true})
	for n := range 1000 {
		name := c.Queue(topology.QueueDeclaration{Name: fmt.Sprint(n), Exclusive: true})
		c.DiscardQueue(name)
	}
	if n := c.Owned(); n > 40 {
		t.Errorf("%d exclusive queues are remembered, one exists", n)
	}
	other := f.Client()
	c.Disconnect()
	coretest.Want(t, "what stayed exists", other.Exists("stays"), false)
}
