package broker_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

const handoverWait = 25 * time.Second

// stoppingRelay is a broker.Relay.
type stoppingRelay struct{ draining atomic.Bool }

func (r *stoppingRelay) Draining() bool  { return r.draining.Load() }
func (*stoppingRelay) Interrupted() bool { return false }

// plannedStop is a handover or the stop of a relay, in fake time.
type plannedStop struct {
	*testing.T
	direct  *coretest.Client
	relay   *stoppingRelay // nil for a handover
	workers []*jobWorker
	began   time.Time
	took    atomic.Int64 // 0 until the wait has ended
}

// jobWorker acks its deliveries one after the other.
type jobWorker struct {
	*coretest.Client
	held     []queue.Delivery
	since    time.Time // when it began the first of them
	finished int
	batch    func() int // if set, it acks so many at once, and its jobs take no time
}

func inEachPlannedStop(t *testing.T, test func(*plannedStop)) {
	t.Parallel()
	for _, name := range []string{"handover", "relay"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
				s := &plannedStop{T: t, direct: c}
				if name == "relay" {
					s.relay = new(stoppingRelay)
				}
				test(s)
			})
		})
	}
}

// client connects a client that the stop will close.
func (s *plannedStop) client() *coretest.Client {
	user := s.direct.F.User("guest", "guest")
	if s.relay != nil {
		user.Relay = s.relay
	}
	return s.direct.F.ClientOf(user, "/")
}

// worker starts a consumer. A message's body is the duration of its job.
func (s *plannedStop) worker(name string, prefetch int) *jobWorker {
	w := &jobWorker{Client: s.client()}
	w.MustConsume(s.direct.Durable(name), queue.Consumer{Tag: "worker", Limit: prefetch})
	s.workers = append(s.workers, w)
	return w
}

func (s *plannedStop) send(name, jobTime string, count int) {
	s.direct.Send(name, strings.Fields(strings.Repeat(jobTime+" ", count))...)
}

func (s *plannedStop) begin() {
	s.pass(100 * time.Millisecond)
	s.began = time.Now()
	wait := s.direct.F.Broker.FinishDeliveries
	if s.relay != nil {
		s.relay.draining.Store(true)
		wait = s.direct.F.Broker.AwaitRelayedAcks
	}
	go func() {
		ctx, cancel := context.WithTimeout(s.Context(), handoverWait)
		defer cancel()
		wait(ctx)
		s.took.Store(int64(time.Since(s.began)) + 1)
	}()
	synctest.Wait()
}

// pass lets the workers work for a time, or until the wait ends.
func (s *plannedStop) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && s.took.Load() == 0; {
		time.Sleep(10 * time.Millisecond) // pause: fake time
		synctest.Wait()
		for _, w := range s.workers {
			w.work()
		}
	}
}

func (w *jobWorker) work() {
	if len(w.held) == 0 {
		w.since = time.Now()
	}
	for _, d := range w.Sink.Take() {
		w.Outlet.Sent(1, int64(d.Size))
		w.held = append(w.held, d)
	}
	if w.batch != nil {
		if n := w.batch(); n > 0 && n <= len(w.held) {
			w.ackBatch(w.held[:n])
			w.held, w.finished = w.held[n:], w.finished+n
		}
		return
	}
	if len(w.held) == 0 {
		return
	}
	if jobTime, _ := time.ParseDuration(w.Body(w.held[0].LSN)); time.Since(w.since) >= jobTime {
		w.Ack(w.held[0].Tag, false)
		w.held, w.since, w.finished = w.held[1:], time.Now(), w.finished+1
	}
}

// ackBatch acks some deliveries at once: with one ack, or with a commit if the channel is transactional.
func (w *jobWorker) ackBatch(batch []queue.Delivery) {
	if !w.Ch.Transactional() {
		w.Ack(batch[len(batch)-1].Tag, true)
		return
	}
	for _, d := range batch {
		w.Ack(d.Tag, false)
	}
	w.F.Succeeds(w.Ch.Commit())
	w.MustFlush()
}

// wantEnd checks that the wait ends within a time from its start, and interrupts no job.
func (s *plannedStop) wantEnd(within time.Duration) {
	s.Helper()
	s.pass(2 * handoverWait)
	if took := time.Duration(s.took.Load() - 1); took > within {
		s.Errorf("the wait took %v, want at most %v", took, within)
	}
	for i, w := range s.workers {
		coretest.Want(s, fmt.Sprint("jobs left with worker ", i), w.Ch.CountUnsettled(), 0)
	}
}

func TestPlannedStopOfIdleConsumersDoesNotWait(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("jobs", 1)
		s.begin()
		s.wantEnd(0)
	})
}

func TestPlannedStopCompletesTheBatchOfAConsumerAndBeginsNoOther(t *testing.T) {
	for _, pause := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) {
			inEachPlannedStop(t, func(s *plannedStop) {
				w := s.worker("events", 500)
				w.batch = func() int { return 20 }
				s.send("events", "0s", 25)
				s.begin()
				for range 200 {
					s.send("events", "0s", 1)
					s.pass(pause)
				}
				s.wantEnd(35*pause + 100*time.Millisecond) // one more batch, if that is quick
				if w.finished != 40 && (w.finished != 60 || pause > 10*time.Millisecond) {
					s.Errorf("the consumer has finished %d messages", w.finished)
				}
			})
		})
	}
}

func TestPlannedStopCompletesTheTransactionOfAConsumer(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		w := s.worker("events", 500)
		w.F.Succeeds(w.Ch.SelectTx())
		w.batch = func() int { return 20 }
		s.send("events", "0s", 25)
		s.begin()
		s.send("events", "0s", 15)
		s.wantEnd(100 * time.Millisecond)
		coretest.Want(s, "finished messages", w.finished, 40)
	})
}

func TestAConsumerThatAcksByTheClockDoesNotProlongAPlannedStop(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		w, turn := s.worker("events", 500), 0
		w.batch = func() int { turn++; return min(len(w.held), 7+turn%5) }
		s.send("events", "0s", 5000)
		s.begin()
		s.wantEnd(1500 * time.Millisecond) // its prefetch twice: it is served while it has earlier deliveries
	})
}

func TestSteadyQuickDeliveriesDoNotProlongAPlannedStop(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("quick", 5)
		s.worker("quick", 5)
		s.send("quick", "20ms", 1000)
		s.begin()
		s.wantEnd(500 * time.Millisecond)
	})
}

func TestPlannedStopServesQuickConsumersAndBeginsNoLongJob(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("reports", 1)
		slow, quick := s.worker("jobs", 1), s.worker("quick", 10)
		s.send("reports", "10s", 2)
		s.send("jobs", "3s", 10)
		s.begin()
		s.pass(8 * time.Second)
		newcomer := s.worker("new", 10)
		s.send("quick", "0s", 20)
		s.send("new", "0s", 20)
		s.pass(time.Second)
		coretest.Want(s, "quick jobs", []int{quick.finished, newcomer.finished}, []int{20, 20})
		s.wantEnd(10100 * time.Millisecond)
		coretest.Want(s, "long jobs", slow.finished, 1)
	})
}

func TestPlannedStopWaitsForPrefetchedJobsAndRefillsNoPrefetch(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		busy, idle := s.worker("jobs", 5), s.worker("later", 100)
		s.send("jobs", "3s", 20)
		s.begin()
		s.pass(time.Second)
		s.send("later", "3s", 20)
		s.wantEnd(15100 * time.Millisecond)
		coretest.Want(s, "jobs", []int{busy.finished, idle.finished}, []int{5, 1})
	})
}

func TestQuickConsumerWithALargePrefetchIsServedAgainOnceItHasCaughtUp(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("reports", 1)
		quick := s.worker("quick", 100)
		s.send("reports", "10s", 1)
		s.send("quick", "30ms", 150)
		s.begin()
		s.wantEnd(10100 * time.Millisecond)
		coretest.Want(s, "quick jobs", quick.finished, 150)
	})
}

func TestPlannedStopInterruptsNoJobOfTenSecondsHoweverTheyArrive(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		for range 10 {
			s.worker("mixed", 1)
		}
		s.send("mixed", "10s", 1)
		s.begin()
		for range 8 { // all workers prove quick between the long jobs
			s.send("mixed", "0s", 20)
			s.pass(4 * time.Second)
			s.send("mixed", "10s", 1)
		}
		s.wantEnd(handoverWait - time.Second)
	})
}

func TestQuickConsumerIsServedToTheEndOfAWaitForAStuckJob(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("reports", 1)
		quick := s.worker("quick", 1)
		s.send("reports", "1h", 1)
		s.begin()
		for range 24 {
			s.send("quick", "0s", 1)
			s.pass(time.Second)
		}
		coretest.Want(s, "quick jobs", quick.finished, 24)
		s.pass(2 * time.Second)
		coretest.Want(s, "the wait has ended", s.took.Load() > 0, true)
	})
}

func TestPlannedStopServesStreamsAndAutoAckConsumers(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("reports", 1)
		s.send("reports", "10s", 1)
		s.direct.Stream("stream", nil)
		reader, listener := &jobWorker{Client: s.client()}, s.client()
		reader.MustConsume("stream", queue.Consumer{Tag: "reader", Limit: 10})
		listener.MustConsume(s.direct.Durable("news"), queue.Consumer{Tag: "listener", NoAck: true})
		s.workers = append(s.workers, reader)
		s.begin()
		s.pass(3 * time.Second)
		s.send("stream", "0s", 20)
		s.direct.Send("news", "a", "b")
		s.pass(time.Second)
		coretest.Want(s, "messages of the stream", reader.finished, 20)
		coretest.Want(s, "auto-acked messages", listener.Described(listener.Sink.Take()), "a b")
		s.wantEnd(10100 * time.Millisecond)
	})
}

// The worker is a client of the leader, so a stopping relay has only the caller.
func TestReplyToTheLastJobReachesItsCallerEvenAfterTheAck(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		caller := s.client()
		replies := caller.Queue(topology.QueueDeclaration{Name: "replies", Exclusive: true})
		caller.MustConsume(replies, queue.Consumer{Tag: "caller"})
		s.direct.SendConfirmed(s.direct.Durable("requests"), "request")
		s.direct.Drain("requests")
		s.begin()
		s.pass(20 * time.Second)
		s.direct.Ack(1, false)
		s.pass(50 * time.Millisecond)
		coretest.Want(s, "the wait has ended", s.took.Load() > 0, false)
		s.direct.Send(replies, "first", "second")
		coretest.Want(s, "replies", caller.Received(2), "first second")
		s.wantEnd(22 * time.Second)
	})
}

func TestPlannedStopAnswersTheGetsOfQuickClientsOnly(t *testing.T) {
	inEachPlannedStop(t, func(s *plannedStop) {
		s.worker("reports", 1)
		s.send("reports", "10s", 1)
		s.direct.SendConfirmed(s.direct.Durable("q"), "1", "2", "3", "4", "5")
		s.begin()
		getter := s.client()
		coretest.Want(s, "at first", getter.Drain("q"), "1")
		getter.Ack(1, false)
		coretest.Want(s, "after a quick ack", getter.Drain("q"), "2 3")
		getter.Ack(2, false)
		s.pass(2 * time.Second)
		getter.Ack(3, false)
		coretest.Want(s, "after a long job", getter.Drain("q"), "")
		s.wantEnd(10100 * time.Millisecond)
	})
}
