package broker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// beginDrain starts a handover, and returns when it waits for something. It runs in a bubble.
func (f *fixture) beginDrain(ctx context.Context) (done <-chan error) {
	done = inBackground(func() error { f.broker.Drain(ctx); return nil })
	synctest.Wait()
	return done
}

func TestHandoverUndoesNoAcknowledgementAndMarksOnlyWhatWasSent(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		f := c.f
		c.queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true})
		c.sendConfirmed("q", "1", "2", "3", "4", "5")
		c.consume("q", queue.Consumer{Tag: "c", Limit: 3})
		c.received(3)
		want(t, "handing over", f.broker.HandingOver(), false)
		done := f.beginDrain(t.Context())
		want(t, "handing over", f.broker.HandingOver(), true)
		for tag := range queue.Tag(2) {
			time.Sleep(200 * time.Millisecond) // pause: fake time
			c.ack(tag+1, false)
		}
		c.sendConfirmed("q", "6")
		<-done
		want(t, "deliveries", len(c.sink.take()), 0)
		want(t, "committed", f.broker.Synced(), f.broker.LastInLog())
		c.close() // before the term ends
		f.restart()
		want(t, "the next leader", f.client().drain("q"), "3+ 4 5 6")
	})
}

func TestHandoverWaitsNoLongerThanAcknowledgementsTake(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		c.sendConfirmed(c.durable("q"), "m")
		c.drain("q")
		began := time.Now()
		done := c.f.beginDrain(t.Context())
		c.ack(1, false)
		<-done
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("took %v of fake time", took)
		}
	})
}

func TestHandoverCountsNoFailedDelivery(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		declareQ(amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)})(c)
		c.sendConfirmed("q", "m")
		c.drain("q")
		done := c.f.beginDrain(t.Context())
		c.close()
		<-done
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "m+")
	})
}

func TestHandoverKeepsStreamPlacesAndWaitingDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		f := c.f
		declareQ(deadLetters)(c)
		c.durableBound("amq.fanout", "dead", "")
		c.stream("s", nil)
		reader := f.readStream("s", "tag", nil)
		c.sendConfirmed("s", "a", "b")
		c.sendConfirmed("q", "m")
		reader.offsets(2)
		c.drain("q")
		passTime()
		done := f.beginDrain(t.Context())
		reader.ack(1, false)
		c.reject(1)
		<-done
		f.restart()
		want(t, "stream", f.readStream("s", "tag", nil).offsets(1), "1=b")
		passTime()
		want(t, "queues", []int{f.client().ready("q"), f.client().ready("dead")}, []int{0, 1})
	})
}

func TestHandoverConfirmsEveryPublishThatItStores(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		f := c.f
		c.durable("q")
		selectConfirms(t, c.ch)
		release := cluster.Hold(t)
		c.send("q", "in time")
		done := f.beginDrain(t.Context())
		late := inBackground(func() error { return publishToQ(c) })
		getter := f.client()
		get := inBackground(func() error { return getter.get("q") })
		passTime()
		want(t, "answers before the commit", len(done)+len(c.sink.confirms()), 0)
		release()
		<-done
		passTime()
		want(t, "answers before the term ends", len(late)+len(get), 0)
		cluster.EndTerm()
		want(t, "late publish", <-late, broker.ErrNotLeader)
		want(t, "get", <-get, broker.ErrNotLeader)
		want(t, "confirmed", c.sink.confirmed(1), 1)
		f.restart()
		want(t, "the next leader", f.client().drain("q"), "in time")
	})
}

func TestHandoverEndsWithItsContextOrTheTerm(t *testing.T) {
	for _, end := range []string{"context", "term"} {
		t.Run(end, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
				c.durable("q")
				cluster.Hold(t)
				c.send("q", "never committed")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				done := c.f.beginDrain(ctx)
				passTime()
				want(t, "drained without a commit", len(done), 0)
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
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		c.sendConfirmed(c.durable("q"), "job")
		c.consume("q", queue.Consumer{Tag: "c"})
		c.received(1)
		done := inBackground(func() error { c.f.broker.FinishDeliveries(t.Context()); return nil })
		time.Sleep(5 * time.Second) // pause: fake time
		c.sendConfirmed("q", "next")
		want(t, "waits", len(done) == 0, true)
		c.ack(1, false)
		<-done
		c.f.broker.Drain(t.Context())
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "next")
	})
}

func TestGetDuringAHandoverHoldsUpNoAck(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		c.sendConfirmed(c.durable("q"), "job")
		c.drain("q")
		c.sendConfirmed("q", "next")
		done := inBackground(func() error { c.f.broker.FinishDeliveries(t.Context()); return nil })
		synctest.Wait()
		want(t, "the get of a client without a job", c.f.client().drain("q"), "")
		began := time.Now()
		want(t, "the worker's get", c.drain("q"), "")
		want(t, "its duration", time.Since(began), time.Duration(0))
		c.ack(1, false)
		<-done
		c.f.broker.Drain(t.Context())
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "next")
	})
}
