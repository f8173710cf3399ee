package broker_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// incident plays three minutes on queue q: it grows by 60 messages in each of the first two, a consumer takes 20, a policy changes, and the
// rest is purged. after runs after each step. The steps are 10 s apart, and one second after a sample.
func incident(f *coretest.Fixture, after func()) (began int64) {
	c := f.Client()
	c.Durable("q")
	began = f.Broker.Now()
	time.Sleep(time.Second)
	step := func(do func()) {
		do()
		f.FlushJournal()
		synctest.Wait()
		after()
		time.Sleep(10 * time.Second)
	}
	for range 12 {
		step(func() { c.SendConfirmed("q", slices.Repeat([]string{"m"}, 10)...) })
	}
	step(func() {
		consumer := c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 20})
		c.Received(20)
		c.CancelConsumer(consumer)
		c.Ack(0, true)
	})
	step(func() { f.Policy("q", amqp.Table{"max-length": int64(1000)}) })
	step(func() {
		c.MustPurge("q")
	})
	time.Sleep(29 * time.Second)
	synctest.Wait()
	return began
}

// histories returns those of queue q and of its virtual host.
func histories(f *coretest.Fixture) map[string]*timeline.History {
	f.Helper()
	h := f.Broker.Hosts()[0]
	ofQueue, err := f.Broker.Timeline().Queue(h, h.QueueNamed("q"), timeline.MaxAge)
	ofHost, err2 := f.Broker.Timeline().Hosts(f.Broker.Hosts(), timeline.MaxAge)
	if err != nil || err2 != nil {
		f.Fatal(err, err2)
	}
	return map[string]*timeline.History{"queue": ofQueue, "virtual host": ofHost}
}

// wantIncident checks the histories. The log knows neither consumers nor, without an index, policies older than its newest snapshot.
func wantIncident(f *coretest.Fixture, began int64, marks ...timeline.Event) {
	f.Helper()
	for name, h := range histories(f) {
		var points []string
		for _, seconds := range []int64{0, 60, 120, 130, 150} {
			depth, events := h.At(began + seconds*1000)
			points = append(points, fmt.Sprintf("%d=%d-%d", depth.Ready, events[timeline.Entered], events.Consumed()))
		}
		coretest.Want(f, "depth, in and out of the "+name, points, []string{"0=0-0", "60=60-0", "120=120-0", "100=120-20", "0=120-20"})
		_, all := h.At(h.Now)
		coretest.Want(f, "the "+name+" was replayed", all[timeline.Replayed] > 2, !slices.Contains(marks, timeline.Joined))
		for _, kind := range marks {
			expected := map[timeline.Event][2]int64{timeline.Joined: {121, 1}, timeline.Left: {121, 1}, timeline.Policies: {131, 1}, timeline.Purged: {141, 100}}[kind]
			if !slices.ContainsFunc(h.Marks(began, timeline.Interval), func(s timeline.Span) bool {
				return (s.From-began)/timeline.Interval == expected[0]*1000/timeline.Interval && s.Events[kind] == expected[1]
			}) {
				f.Errorf("the %s lacks mark %d: %v", name, kind, h.Marks(began, timeline.Interval))
			}
		}
	}
}

func TestTimelineSurvives(t *testing.T) {
	t.Parallel()
	all := []timeline.Event{timeline.Joined, timeline.Left, timeline.Policies, timeline.Purged}
	for name, test := range map[string]struct {
		checkpoints time.Duration
		end         func(*coretest.Fixture)
		marks       []timeline.Event
	}{
		"nothing":                     {time.Hour, func(*coretest.Fixture) {}, all},
		"a restart":                   {time.Hour, (*coretest.Fixture).Restart, all},
		"a crash":                     {5 * time.Second, func(f *coretest.Fixture) { f.Crash() }, all},
		"a crash before a checkpoint": {time.Hour, func(f *coretest.Fixture) { f.Crash() }, all[2:]},
		"the loss of the index":       {5 * time.Second, func(f *coretest.Fixture) { f.Crash(coretest.LoseIndex) }, all[3:]},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := coretest.OpenWith(t, broker.Config{CheckpointEvery: test.checkpoints})
				began := incident(f, func() {})
				test.end(f)
				wantIncident(f, began, test.marks...)
			})
		})
	}
}

func TestNewLeaderHasTheTimeline(t *testing.T) {
	t.Parallel()
	for _, keepsUp := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := coretest.Open(t)
			r := follow(f)
			began := incident(f, func() {
				if keepsUp {
					r.catchUp()
				}
			})
			r.catchUp()
			wantIncident(r.promote(broker.Clock{}), began, timeline.Policies, timeline.Purged)
		})
	}
}

func TestTimelineOfMoreQueuesThanOneCheckpointTakesSurvivesACrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, broker.Config{CheckpointEvery: 5 * time.Second, SegmentSize: 4 << 20})
		c := f.Client()
		const queues = 2100
		for i := range queues {
			c.Queue(topology.QueueDeclaration{Name: fmt.Sprint(i), Durable: true})
		}
		for i := range queues {
			c.Send(fmt.Sprint(i), "m")
		}
		began := f.Broker.Now()
		time.Sleep(time.Minute)
		f.Crash()
		h := f.Broker.Hosts()[0]
		for i := range queues {
			past, err := f.Broker.Timeline().Queue(h, h.QueueNamed(fmt.Sprint(i)), timeline.MaxAge)
			if _, events := past.At(began + 30_000); err != nil || events[timeline.Entered] != 1 {
				t.Fatalf("queue %d has had %d messages; error %v", i, events[timeline.Entered], err)
			}
		}
	})
}

func TestTimelineDoesNotKeepTransientMessagesAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.SendTransient(c.Durable("q"), "a", "b")
		c.SendConfirmed("q", "c")
		time.Sleep(20 * time.Second)
		before := f.Broker.Now() - 1000
		f.Restart()
		time.Sleep(20 * time.Second)
		for name, h := range histories(f) {
			then, _ := h.At(before)
			since, _ := h.At(h.Now - 10_000)
			coretest.Want(t, "depth of the "+name+" before and after", []int64{then.Ready, since.Ready}, []int64{3, 1})
		}
	})
}

func TestTimelineEndsWithItsQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.Send(c.Durable("q"), "a", "b")
		key := index.ObjectKey{Kind: 'q', ID: uint64(c.VHost().QueueNamed("q").ID)}
		stored := func() bool {
			f.Stop()
			defer f.Start()
			store, err := index.Open(index.Config{Dir: filepath.Join(f.Config.Data, "index"), FS: f.Config.IndexFS})
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			value, err := store.Samples(key)
			return value != nil || err != nil
		}
		time.Sleep(10 * time.Second)
		then := f.Broker.Now()
		coretest.Want(t, "the history is stored", stored(), true)
		time.Sleep(10 * time.Second)
		c = f.Client()
		c.DiscardQueue("q")
		c.Durable("q")
		coretest.Want(t, "the history is stored after the deletion", stored(), false)
		histories := histories(f)
		ofQueue, _ := histories["queue"].At(then)
		ofHost, _ := histories["virtual host"].At(then)
		now, _ := histories["virtual host"].At(f.Broker.Now())
		coretest.Want(t, "earlier depth of the new queue; earlier and present depth of the host", []int64{ofQueue.Ready, ofHost.Ready, now.Ready}, []int64{0, 2, 0})
	})
}

func TestFirstRequestHasRatesAndAnIdleQueueNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.Durable("q")
		rates := func() (ofQueue, ofHost int64) {
			vh := c.VHost()
			q, lately := vh.QueueNamed("q"), f.Broker.Timeline().Lately(f.Broker.Hosts())
			vh.LockQueues()
			defer vh.UnlockQuiet()
			a := q.Stats().Activity(f.Broker.Now())
			coretest.Want(t, "growth", a.Grown, int(a.Lately.Published))
			return int64(a.Lately.Published) * 1000 / a.Span, lately.Events[timeline.Published] * 1000 / (lately.To - lately.From)
		}
		for _, seconds := range []int{2, 33} {
			time.Sleep(time.Minute)
			for range seconds * 10 {
				c.Send("q", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j")
				time.Sleep(100 * time.Millisecond)
			}
			if ofQueue, ofHost := rates(); min(ofQueue, ofHost) < 95 || max(ofQueue, ofHost) > 105 {
				t.Errorf("after %d s of 100 messages per second the queue has %d/s and the host %d/s", seconds, ofQueue, ofHost)
			}
		}
		c.Send("q", slices.Repeat([]string{"m"}, 1000)...)
		time.Sleep(20 * time.Second)
		ofQueue, ofHost := rates()
		coretest.Want(t, "rates after 20 idle seconds", ofQueue+ofHost, 0)
	})
}

func TestTimelineDoesNotCountWaitingMessagesAsReadyAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.Durable("q")
		c.Stage(c.Ch, "", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": int64(3_600_000)}}, "later")
		c.SendConfirmed("q", "now")
		for _, end := range []func(){f.Restart, func() { f.Crash(coretest.LoseIndex) }} {
			end()
			time.Sleep(10 * time.Second)
			for name, h := range histories(f) {
				depth, _ := h.At(h.Now)
				coretest.Want(t, "ready messages of the "+name, depth.Ready, 1)
			}
		}
	})
}
