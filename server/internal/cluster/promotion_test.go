package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func declareOn(m *simtest.Machine, queues ...topology.QueueDeclaration) error {
	return m.Connect(func(c *simtest.Client) (err error) {
		for _, d := range queues {
			_, failed := c.DeclareQueue(d)
			err = errors.Join(err, failed)
		}
		return err
	})
}

func hasQueue(m *simtest.Machine, name string) bool {
	return m.Serving().VHost("/").QueueNamed(name) != nil
}

func TestPromotionNeitherLoadsNorWritesManyQueues(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		var queues []topology.QueueDeclaration
		for i := range 2100 { // their snapshot is long
			queues = append(queues, topology.QueueDeclaration{Name: fmt.Sprint("device-", i), Durable: true})
		}
		old := s.Leader()
		s.Must(declareOn(old, queues...))
		old.Send("before")
		s.AwaitEqual()
		last := old.Serving().Log().Last()
		old.Kill()
		next := s.Leader()
		if found := next.Serving().Recovery(); !found.Promoted || found.Replayed > 0 || found.Queues != len(queues)+2 || found.Messages != 1 {
			s.Errorf("the new leader has recovered %+v", found)
		}
		for file := range next.Serving().Log().SegmentsFrom(last + 1) {
			if file.Base == last+1 && !file.Continues {
				s.Error("the term begins with a snapshot, which clients wait for")
			}
		}
		next.Send("after")
		old.Start()
		s.AwaitEqual()
		for _, m := range s.Machines { // the log alone must still have everything
			m.Kill()
			s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
		}
		s.StartAll()
		s.WantContents("before", "after")
		if !hasQueue(s.Leader(), "device-2099") {
			s.Error("a queue is lost")
		}
	})
}

func TestPromotionIsAStartToQueues(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Leader()
		s.Must(declareOn(old,
			topology.QueueDeclaration{Name: "unused", Durable: true, Arguments: amqp.Table{"x-expires": int32(10_000)}},
			topology.QueueDeclaration{Name: "late", Durable: true, Arguments: amqp.Table{
				"x-message-ttl": int32(12_000), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "kept",
			}},
			topology.QueueDeclaration{Name: "transient"},
		))
		s.Must(old.Connect(func(c *simtest.Client) error { return c.Publish("late", "expired", time.Second) }))
		simtest.Pass(8 * time.Second)
		old.Kill()
		next := s.Leader()
		if !next.Serving().Recovery().Promoted || hasQueue(next, "transient") {
			s.Error("want a promoted follower without the queue that is not durable")
		}
		s.WantContents()
		simtest.Pass(6 * time.Second)
		s.WantContents("expired")
		if !hasQueue(next, "unused") {
			s.Error("the time under the old leader has counted as disuse")
		}
		simtest.Pass(6 * time.Second)
		if hasQueue(next, "unused") {
			s.Error("an unused queue has not expired")
		}
	})
}

func TestPromotionAppliesTheLeadersSettings(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.ConsumerTimeout = time.Minute
		}
		s.StartAll()
		s.Leader().Declare()
		s.AwaitEqual()
		s.Leader().Kill()
		next := s.Leader().Serving()
		synctest.Wait() // the broker is idle, so the rules need no lock
		if got := next.VHost("/").QueueNamed("kept").Rules().AckTimeout; !next.Recovery().Promoted || got != time.Minute.Milliseconds() {
			s.Errorf("the ack timeout is %d ms after %+v", got, next.Recovery())
		}
	})
}

func TestNewLeaderStoresTheCheckpointThatItGaveUpAsAFollower(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Leader()
		next, behind := s.Others(old)[0], s.Others(old)[1]
		simtest.Pass(3 * time.Second)
		s.Separate(old, behind)
		old.Hang()
		s.Go(func() { _ = declareOn(old, topology.QueueDeclaration{Name: "uncommitted", Durable: true}) })
		simtest.Pass(1500 * time.Millisecond) // the follower's checkpoint waits for the commit
		s.Isolate(old)
		s.Await("another leader", func() bool { return next.Serving() != nil })
		old.Resume()
		s.Heal()
		if !next.Serving().Recovery().Promoted || !hasQueue(next, "uncommitted") {
			s.Fatal("the follower was not promoted with the queue")
		}
		simtest.Pass(3 * time.Second)
		next.Kill()
		next.Start()
		s.AwaitEqual()
	})
}
