package broker_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestManyClientsAtOnce(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10, CheckpointEvery: 5 * time.Millisecond})
	const publishers, consumers, messages = 3, 3, 400
	setup := f.Client()
	q := setup.Durable("q")
	publishing := make([]*coretest.Client, publishers)
	for i := range publishing {
		publishing[i] = f.Client()
	}
	consuming := make([]*coretest.Client, consumers)
	for i := range consuming {
		consuming[i] = f.Client()
		consuming[i].MustConsume(q, queue.Consumer{Tag: "c", Limit: 20})
	}
	noise := f.Client()

	var group sync.WaitGroup
	for number, c := range publishing {
		group.Go(func() {
			coretest.SelectConfirms(t, c.Ch)
			for i := range messages {
				if _, err := c.Ch.Publish(coretest.Publication("", q, coretest.Persistent, fmt.Sprintf("%d.%d", number, i))); err != nil {
					t.Error(err)
				}
				if i%7 == 0 {
					if err := c.Flush(); err != nil {
						t.Error(err)
					}
				}
			}
			if err := c.Flush(); err != nil {
				t.Error(err)
			}
		})
	}
	group.Go(func() { // topology changes, all the while
		for i := range 30 {
			name := fmt.Sprintf("noise%d", i%3)
			if _, err := noise.DeclareQueue(topology.QueueDeclaration{Name: name, AutoDelete: true}); err != nil {
				t.Error(err)
			}
			if err := noise.BindQueue("amq.fanout", name, "", nil); err != nil {
				t.Error(err)
			}
			if _, err := noise.Ch.Publish(coretest.Publication("amq.fanout", "", coretest.Persistent, "noise")); err != nil {
				t.Error(err)
			}
			if err := noise.Flush(); err != nil {
				t.Error(err)
			}
			if _, err := noise.DeleteQueue(name, false, false); err != nil {
				t.Error(err)
			}
		}
	})

	var seen struct {
		sync.Mutex
		bodies map[string]bool
	}
	seen.bodies = map[string]bool{}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for _, c := range consuming {
		readers.Go(func() {
			last := make([]int, publishers)
			for n := 0; ; n++ {
				c.Sink.Mu.Lock()
				changed, some := c.Sink.Mu.Changed, len(c.Sink.Mu.Deliveries) > 0
				c.Sink.Mu.Unlock()
				if !some {
					select {
					case <-changed:
					case <-stop:
						return
					}
				}
				for _, d := range c.Sink.Take() {
					body := c.Body(d.LSN)
					c.Outlet.Sent(1, int64(d.Size))
					publisher, number, _ := strings.Cut(body, ".")
					from, _ := strconv.Atoi(publisher)
					at, _ := strconv.Atoi(number)
					if !d.Redelivered && at < last[from] {
						t.Errorf("message %s after number %d of that publisher", body, last[from])
					}
					outcome := queue.Acked
					if d.Tag%13 == 5 && !d.Redelivered {
						outcome = queue.Returned
					} else {
						seen.Lock()
						if seen.bodies[body] {
							t.Errorf("message %s was settled twice", body)
						}
						seen.bodies[body] = true
						seen.Unlock()
					}
					if !d.Redelivered {
						last[from] = at
					}
					c.Ch.Settle(0, d.Tag, false, outcome)
				}
				if err := c.Flush(); err != nil {
					t.Error(err)
				}
				c.View.Release()
			}
		})
	}
	group.Wait()
	for _, c := range publishing {
		c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == messages })
	}
	deadline := time.After(coretest.Patience)
	for done := false; !done; {
		seen.Lock()
		done = len(seen.bodies) == publishers*messages
		seen.Unlock()
		select {
		case <-deadline:
			t.Errorf("%d of %d messages were settled", len(seen.bodies), publishers*messages)
			done = true
		case <-time.After(time.Millisecond):
		}
	}
	close(stop)
	readers.Wait()
	coretest.Want(t, "ready", setup.Ready(q), 0)
	f.Crash()
	coretest.Want(t, "ready after a crash", f.Client().Ready(q), 0)
}

func TestClientsComeAndGoWhileOthersWork(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	setup := f.Client()
	q := setup.Durable("q")
	setup.SendConfirmed(q, "a", "b", "c", "d", "e", "f")
	var group sync.WaitGroup
	for range 4 {
		user := f.User("guest", "guest")
		group.Go(func() {
			for range 25 {
				c := &coretest.Client{F: f, Sink: coretest.NewSink(f.Broker), View: f.Broker.NewView()}
				var err error
				if c.Connection, err = f.Broker.Connect(user, "/", c.Sink); err != nil {
					t.Error(err)
					return
				}
				if c.Ch, err = c.OpenSession(1); err != nil {
					t.Error(err)
					return
				}
				exclusive, err := c.DeclareQueue(topology.QueueDeclaration{Exclusive: true})
				if err != nil {
					t.Error(err)
				}
				consumer := &queue.Consumer{Tag: "c", Session: c.Ch.Session, Limit: 2}
				if err := c.Consume(q, consumer, func() {}); err != nil {
					t.Error(err)
				}
				if _, err := c.Ch.Publish(coretest.Publication("", exclusive.Name, coretest.Persistent, "m")); err != nil {
					t.Error(err)
				}
				if err := c.Flush(); err != nil {
					t.Error(err)
				}
				c.Ch.Close()
				c.Connection.Close()
			}
		})
	}
	group.Wait()
	setup.AwaitReady(q, 6) // the first message has come back so often that it may wait
	coretest.Want(t, "messages", strings.ReplaceAll(setup.Drain(q), "+", ""), "a b c d e f")
}
