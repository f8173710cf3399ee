package broker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// beginDrain starts a handover, and returns when it waits for something. It runs in a bubble.
func beginDrain(f *coretest.Fixture, ctx context.Context) (done <-chan error) {
	done = inBackground(func() error { f.Broker.Drain(ctx); return nil })
	synctest.Wait()
	return done
}

func TestHandoverUndoesNoAcknowledgementAndMarksOnlyWhatWasSent(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		f := c.F
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true})
		c.SendConfirmed("q", "1", "2", "3", "4", "5")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 3})
		c.Received(3)
		coretest.Want(t, "handing over", f.Broker.HandingOver(), false)
		done := beginDrain(f, t.Context())
		coretest.Want(t, "handing over", f.Broker.HandingOver(), true)
		for tag := range queue.Tag(2) {
			time.Sleep(200 * time.Millisecond) // pause: fake time
			c.Ack(tag+1, false)
		}
		c.SendConfirmed("q", "6")
		<-done
		coretest.Want(t, "deliveries", len(c.Sink.Take()), 0)
		coretest.Want(t, "committed", f.Broker.Synced(), f.Broker.Log().Last())
		c.Disconnect() // before the term ends
		f.Restart()
		coretest.Want(t, "the next leader", f.Client().Drain("q"), "3+ 4 5 6")
	})
}

func TestHandoverWaitsNoLongerThanAcknowledgementsTake(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		c.SendConfirmed(c.Durable("q"), "m")
		c.Drain("q")
		began := time.Now()
		done := beginDrain(c.F, t.Context())
		c.Ack(1, false)
		<-done
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("took %v of fake time", took)
		}
	})
}

func TestHandoverCountsNoFailedDelivery(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		declareQ(amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)})(c)
		c.SendConfirmed("q", "m")
		c.Drain("q")
		done := beginDrain(c.F, t.Context())
		c.Disconnect()
		<-done
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "m+")
	})
}

func TestHandoverKeepsStreamPlacesAndWaitingDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		f := c.F
		declareQ(coretest.DeadLetters)(c)
		c.DurableBound("amq.fanout", "dead", "")
		c.Stream("s", nil)
		reader := f.ReadStream("s", "tag", nil)
		c.SendConfirmed("s", "a", "b")
		c.SendConfirmed("q", "m")
		offsets(reader, 2)
		c.Drain("q")
		passTime()
		done := beginDrain(f, t.Context())
		reader.Ack(1, false)
		c.Reject(1)
		<-done
		f.Restart()
		coretest.Want(t, "stream", offsets(f.ReadStream("s", "tag", nil), 1), "1=b")
		passTime()
		coretest.Want(t, "queues", []int{f.Client().Ready("q"), f.Client().Ready("dead")}, []int{0, 1})
	})
}

func TestHandoverConfirmsEveryPublishThatItStores(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		f := c.F
		c.Durable("q")
		coretest.SelectConfirms(t, c.Ch)
		release := cluster.Hold(t)
		c.Send("q", "in time")
		done := beginDrain(f, t.Context())
		late := inBackground(func() error { return publishToQ(c) })
		getter := f.Client()
		get := inBackground(func() error { return getter.Get("q") })
		passTime()
		coretest.Want(t, "answers before the commit", len(done)+len(c.Sink.Confirms()), 0)
		release()
		<-done
		passTime()
		coretest.Want(t, "answers before the term ends", len(late)+len(get), 0)
		cluster.EndTerm()
		coretest.Want(t, "late publish", <-late, broker.ErrNotLeader)
		coretest.Want(t, "get", <-get, broker.ErrNotLeader)
		coretest.Want(t, "confirmed", c.Sink.Confirmed(1), 1)
		f.Restart()
		coretest.Want(t, "the next leader", f.Client().Drain("q"), "in time")
	})
}

func TestHandoverEndsWithItsContextOrTheTerm(t *testing.T) {
	for _, end := range []string{"context", "term"} {
		t.Run(end, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
				c.Durable("q")
				cluster.Hold(t)
				c.Send("q", "never committed")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				done := beginDrain(c.F, ctx)
				passTime()
				coretest.Want(t, "drained without a commit", len(done), 0)
				if end == "term" {
					cluster.EndTerm()
				} else {
					cancel()
				}
				<-done
			})
		})
	}
}

func TestHandoverLetsALongJobFinishWhilePublishingGoesOn(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		c.SendConfirmed(c.Durable("q"), "job")
		c.MustConsume("q", queue.Consumer{Tag: "c"})
		c.Received(1)
		done := inBackground(func() error { c.F.Broker.FinishDeliveries(t.Context()); return nil })
		time.Sleep(5 * time.Second) // pause: fake time
		c.SendConfirmed("q", "next")
		coretest.Want(t, "waits", len(done) == 0, true)
		c.Ack(1, false)
		<-done
		c.F.Broker.Drain(t.Context())
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "next")
	})
}

func TestGetDuringAHandoverHoldsUpNoAck(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		c.SendConfirmed(c.Durable("q"), "job")
		c.Drain("q")
		c.SendConfirmed("q", "next")
		done := inBackground(func() error { c.F.Broker.FinishDeliveries(t.Context()); return nil })
		synctest.Wait()
		began := time.Now()
		coretest.Want(t, "the worker's get", c.Drain("q"), "")
		coretest.Want(t, "its duration", time.Since(began), time.Duration(0))
		c.Ack(1, false)
		<-done
		c.F.Broker.Drain(t.Context())
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "next")
	})
}
