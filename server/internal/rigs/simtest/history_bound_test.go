package simtest_test

import (
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/bytesearch"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestNoNodeKeepsTheNameOfADeletedQueueBeyondTheBound(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(s *simtest.Sim) {
		s.MaxHistoryTime = 4 * time.Second
		s.StartAll()
		name := rand.Text()
		onNodes := func() (n int) {
			for _, m := range s.Machines {
				if found, err := bytesearch.Files(name, m.Data); len(found) > 0 || err != nil {
					n++
				}
			}
			return n
		}
		s.Must(s.Leader().Connect(func(c *simtest.Client) error {
			_, declared := c.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true})
			published := c.Publish(name, "lost", time.Second)
			simtest.Pass(3 * time.Second) // for a checkpoint on each node
			if n := onNodes(); n != len(s.Machines) {
				t.Errorf("the name is on %d nodes", n)
			}
			_, deleted := c.DeleteQueue(name, false, false)
			return errors.Join(declared, published, deleted)
		}))
		old := s.Leader()
		old.Stop()
		old.Start()
		simtest.Pass(25 * time.Second)
		if n := onNodes(); n != 0 {
			t.Errorf("the name is still on %d nodes", n)
		}
		s.AwaitEqual()
	})
}
