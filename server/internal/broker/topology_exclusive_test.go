package broker_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/topology"
)

func TestExclusiveQueuesThatAreDeletedAreForgotten(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.queue(topology.QueueDeclaration{Name: "stays", Exclusive: true})
	for n := range 1000 {
		name := c.queue(topology.QueueDeclaration{Name: fmt.Sprint(n), Exclusive: true})
		c.discardQueue(name)
	}
	if n := c.Owned(); n > 40 {
		t.Errorf("%d exclusive queues are remembered, one exists", n)
	}
	other := f.client()
	c.close()
	want(t, "what stayed exists", other.exists("stays"), false)
}
