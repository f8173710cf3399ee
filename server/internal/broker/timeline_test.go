package broker_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/timeline"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// incident plays three minutes on queue q: it grows by 60 messages in each of the first two, a consumer takes 20, a policy changes, and the
// rest is purged. after runs after each step. The steps are 10 s apart, and one second after a sample.
func (f *fixture) incident(after func()) (began int64) {
	c := f.client()
	c.durable("q")
	began = f.broker.Now()
	time.Sleep(time.Second)
	step := func(do func()) {
		do()
		f.broker.FlushJournal()
		synctest.Wait()
		after()
		time.Sleep(10 * time.Second)
	}
	for range 12 {
		step(func() { c.sendConfirmed("q", slices.Repeat([]string{"m"}, 10)...) })
	}
	step(func() {
		consumer := c.consume("q", queue.Consumer{Tag: "c", Limit: 20})
		c.received(20)
		c.CancelConsumer(consumer)
		c.ack(0, true)
	})
	step(func() { f.policy("q", amqp.Table{"max-length": int64(1000)}) })
	step(func() {
		c.purge("q")
	})
	time.Sleep(29 * time.Second)
	synctest.Wait()
	return began
}

// histories returns those of queue q and of its virtual host.
func (f *fixture) histories() map[string]*timeline.History {
	f.Helper()
	h := f.broker.Hosts()[0]
	ofQueue, err := f.broker.Timeline().Queue(h, h.QueueNamed("q"), timeline.MaxAge)
	ofHost, err2 := f.broker.Timeline().Hosts(f.broker.Hosts(), timeline.MaxAge)
	if err != nil || err2 != nil {
		f.Fatal(err, err2)
	}
	return map[string]*timeline.History{"queue": ofQueue, "virtual host": ofHost}
}

// wantIncident checks the histories. The log knows neither consumers nor, without an index, policies older than its newest snapshot.
func (f *fixture) wantIncident(began int64, marks ...timeline.Event) {
	f.Helper()
	for name, h := range f.histories() {
		var points []string
		for _, seconds := range []int64{0, 60, 120, 130, 150} {
			depth, events := h.At(began + seconds*1000)
			points = append(points, fmt.Sprintf("%d=%d-%d", depth.Ready, events[timeline.Entered], events.Consumed()))
		}
		want(f, "depth, in and out of the "+name, points, []string{"0=0-0", "60=60-0", "120=120-0", "100=120-20", "0=120-20"})
		_, all := h.At(h.Now)
		want(f, "the "+name+" was replayed", all[timeline.Replayed] > 2, !slices.Contains(marks, timeline.Joined))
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
		end         func(*fixture)
		marks       []timeline.Event
	}{
		"nothing":                     {time.Hour, func(*fixture) {}, all},
		"a restart":                   {time.Hour, (*fixture).restart, all},
		"a crash":                     {5 * time.Second, func(f *fixture) { f.crash() }, all},
		"a crash before a checkpoint": {time.Hour, func(f *fixture) { f.crash() }, all[2:]},
		"the loss of the index":       {5 * time.Second, func(f *fixture) { f.crash(loseIndex) }, all[3:]},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := openWith(t, broker.Config{CheckpointEvery: test.checkpoints})
				began := f.incident(func() {})
				test.end(f)
				f.wantIncident(began, test.marks...)
			})
		})
	}
}

func TestNewLeaderHasTheTimeline(t *testing.T) {
	t.Parallel()
	for _, keepsUp := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := open(t)
			r := f.follow()
			began := f.incident(func() {
				if keepsUp {
					r.catchUp()
				}
			})
			r.catchUp()
			r.promote(broker.Clock{}).wantIncident(began, timeline.Policies, timeline.Purged)
		})
	}
}

func TestTimelineOfMoreQueuesThanOneCheckpointTakesSurvivesACrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := openWith(t, broker.Config{CheckpointEvery: 5 * time.Second, SegmentSize: 4 << 20})
		c := f.client()
		const queues = 2100
		for i := range queues {
			c.queue(topology.QueueDeclaration{Name: fmt.Sprint(i), Durable: true})
		}
		for i := range queues {
			c.send(fmt.Sprint(i), "m")
		}
		began := f.broker.Now()
		time.Sleep(time.Minute)
		f.crash()
		h := f.broker.Hosts()[0]
		for i := range queues {
			past, err := f.broker.Timeline().Queue(h, h.QueueNamed(fmt.Sprint(i)), timeline.MaxAge)
			if _, events := past.At(began + 30_000); err != nil || events[timeline.Entered] != 1 {
				t.Fatalf("queue %d has had %d messages; error %v", i, events[timeline.Entered], err)
			}
		}
	})
}

func TestTimelineDoesNotKeepTransientMessagesAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := open(t)
		c := f.client()
		c.sendTransient(c.durable("q"), "a", "b")
		c.sendConfirmed("q", "c")
		time.Sleep(20 * time.Second)
		before := f.broker.Now() - 1000
		f.restart()
		time.Sleep(20 * time.Second)
		for name, h := range f.histories() {
			then, _ := h.At(before)
			since, _ := h.At(h.Now - 10_000)
			want(t, "depth of the "+name+" before and after", []int64{then.Ready, since.Ready}, []int64{3, 1})
		}
	})
}

func TestTimelineEndsWithItsQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := open(t)
		c := f.client()
		c.send(c.durable("q"), "a", "b")
		key := index.ObjectKey{Kind: 'q', ID: uint64(c.VHost().QueueNamed("q").ID)}
		stored := func() bool {
			f.stop()
			defer f.start()
			store, err := index.Open(index.Config{Dir: filepath.Join(f.cfg.Data, "index"), FS: f.cfg.IndexFS})
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			value, err := store.Samples(key)
			return value != nil || err != nil
		}
		time.Sleep(10 * time.Second)
		then := f.broker.Now()
		want(t, "the history is stored", stored(), true)
		time.Sleep(10 * time.Second)
		c = f.client()
		c.discardQueue("q")
		c.durable("q")
		want(t, "the history is stored after the deletion", stored(), false)
		histories := f.histories()
		ofQueue, _ := histories["queue"].At(then)
		ofHost, _ := histories["virtual host"].At(then)
		now, _ := histories["virtual host"].At(f.broker.Now())
		want(t, "earlier depth of the new queue; earlier and present depth of the host", []int64{ofQueue.Ready, ofHost.Ready, now.Ready}, []int64{0, 2, 0})
	})
}

func TestFirstRequestHasRatesAndAnIdleQueueNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := open(t)
		c := f.client()
		c.durable("q")
		rates := func() (ofQueue, ofHost int64) {
			vh := c.VHost()
			q, lately := vh.QueueNamed("q"), f.broker.Timeline().Lately(f.broker.Hosts())
			vh.LockQueues()
			defer vh.UnlockQuiet()
			a := q.Stats().Activity(f.broker.Now())
			want(t, "growth", a.Grown, int(a.Lately.Published))
			return int64(a.Lately.Published) * 1000 / a.Span, lately.Events[timeline.Published] * 1000 / (lately.To - lately.From)
		}
		for _, seconds := range []int{2, 33} {
			time.Sleep(time.Minute)
			for range seconds * 10 {
				c.send("q", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j")
				time.Sleep(100 * time.Millisecond)
			}
			if ofQueue, ofHost := rates(); min(ofQueue, ofHost) < 95 || max(ofQueue, ofHost) > 105 {
				t.Errorf("after %d s of 100 messages per second the queue has %d/s and the host %d/s", seconds, ofQueue, ofHost)
			}
		}
		c.send("q", slices.Repeat([]string{"m"}, 1000)...)
		time.Sleep(20 * time.Second)
		ofQueue, ofHost := rates()
		want(t, "rates after 20 idle seconds", ofQueue+ofHost, 0)
	})
}

func TestTimelineDoesNotCountWaitingMessagesAsReadyAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := open(t)
		c := f.client()
		c.durable("q")
		c.stage(c.ch, "", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": int64(3_600_000)}}, "later")
		c.sendConfirmed("q", "now")
		for _, end := range []func(){f.restart, func() { f.crash(loseIndex) }} {
			end()
			time.Sleep(10 * time.Second)
			for name, h := range f.histories() {
				depth, _ := h.At(h.Now)
				want(t, "ready messages of the "+name, depth.Ready, 1)
			}
		}
	})
}
