package amqp091_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestPlannedCloseStoresWhatWasPublishedBeforeCloseOk(t *testing.T) {
	handOver := func(s *server) { s.broker.Drain(s.t.Context()) }
	for name, test := range map[string]struct {
		begin   func(*server)
		answers bool
	}{
		"handover":                {handOver, true},
		"handover, silent client": {handOver, false},
		"stop after a wind-down":  {func(s *server) { s.broker.FinishDeliveries(s.t.Context()); s.stopper.Stop() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, p := newLeader(t, nil)
				defer cluster.EndTerm()
				p.publishPersistent("before the close")
				p.expectNothing(1)
				var closing sync.WaitGroup
				closing.Go(func() { test.begin(s) })
				p.method("connection.close", 0)
				start, wait := time.Now(), broker.PartingTimeout
				p.send(1, &amqp.QueuePurge{Queue: "q"}) // ignored
				p.publishPersistent("after the close")
				if test.answers {
					p.send(0, &amqp.ConnectionCloseOk{})
					wait = 0
				}
				p.expectEnd()
				wantAfter(t, "hung up", start, wait, wait+10*time.Millisecond)
				closing.Wait()
				vh := s.broker.VHost("/")
				if q, _ := vh.QueueView(vh.QueueNamed("q"), s.broker.Now()); q.Ready != 2 {
					t.Errorf("the queue has %d messages, want 2", q.Ready)
				}
			})
		})
	}
}
