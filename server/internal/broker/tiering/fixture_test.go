package tiering_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// Sixteen messages fill the smallest fragment.
const (
	messageBytes = 16 << 10
	localBytes   = 256 << 10
)

// site is a broker with the stream "s", in fake time.
type site struct {
	*coretest.Fixture
	bucket *coldtest.Bucket
	free   atomic.Uint64
	sent   int
}

func inFakeTime(t *testing.T, cfg broker.Config, test func(*site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &site{bucket: new(coldtest.Bucket)}
		s.free.Store(1 << 40)
		cfg.Cold, cfg.CheckpointEvery, cfg.Alarms.DiskFree = s.bucket.Target(), 5*time.Second, 1<<20
		cfg.Alarms.Sources.Free = func(string) (uint64, error) { return s.free.Load(), nil }
		s.Fixture = coretest.OpenWith(t, cfg)
		s.Client().Queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
		test(s)
	})
}

func pass(d time.Duration) {
	time.Sleep(d) // pause: the time is fake
	synctest.Wait()
}

// send publishes messages whose bodies begin with their offsets. Every third one has the filter value "third".
func (s *site) send(n int) {
	s.Helper()
	c := s.Client()
	for range n {
		headers := amqp.Table{"x-stream-filter-value": "other"}
		if s.sent%3 == 0 {
			headers["x-stream-filter-value"] = "third"
		}
		c.SendWith("s", fmt.Sprint(s.sent, " ", strings.Repeat("x", messageBytes)), headers)
		if s.sent++; s.sent%8 == 0 {
			pass(10 * time.Millisecond)
		}
	}
	pass(time.Second)
}

func (s *site) state() *queue.StreamState { return s.Host().QueueNamed("s").AsStream().State() }

// local returns how many messages the disk has.
func (s *site) local() int { return s.sent - int(s.state().First) }

// fragmentWith returns the object that a reader of an offset gets.
func (s *site) fragmentWith(offset uint64) cold.Object {
	s.Helper()
	o, err := (&cold.Finder{Store: s.bucket}).At(s.Context(), s.state().Cold, offset)
	s.Succeeds(err)
	return o
}

// wantProblem checks that there is only a problem of one kind, with a text.
func (s *site) wantProblem(kind tiering.Kind, text string) {
	s.Helper()
	if all := s.Broker.Tier.Problems(); len(all) != 1 || all[0].Kind != kind || all[0].Queue != "s" || !strings.Contains(all[0].Text, text) {
		s.Fatalf("the problems are %+v, want one with %q", all, text)
	}
}

func (s *site) wantNoProblem() {
	s.Helper()
	if all := s.Broker.Tier.Problems(); len(all) > 0 {
		s.Fatalf("the problems are %+v", all)
	}
}

// reader is a consumer of the stream.
type reader struct {
	*coretest.Client
	taken []queue.Delivery
}

func (s *site) read(arguments amqp.Table) *reader {
	s.Helper()
	r := &reader{Client: s.Client()}
	r.MustConsume("s", queue.Consumer{Tag: "reader", Limit: 5, Arguments: arguments})
	return r
}

func from(offset any) amqp.Table { return amqp.Table{"x-stream-offset": offset} }

// take acks up to n messages, and returns their offsets. It stops when none has come for a minute.
func (r *reader) take(n int) (offsets []int) {
	r.F.Helper()
	for idle := time.Millisecond; len(offsets) < n && idle < time.Minute; {
		synctest.Wait()
		if len(r.taken) == 0 {
			if r.taken = r.Sink.Take(); len(r.taken) == 0 {
				pass(idle)
				idle *= 2
			}
			continue
		}
		d := r.taken[0]
		offset, _ := d.Offset()
		if word, _, _ := strings.Cut(r.Body(d.LSN), " "); word != fmt.Sprint(offset) {
			r.F.Fatalf("offset %d has message %s", offset, word)
		}
		r.View.Release()
		r.Outlet.Sent(1, int64(d.Size))
		r.Ack(d.Tag, false)
		offsets, r.taken, idle = append(offsets, int(offset)), r.taken[1:], time.Millisecond
	}
	return offsets
}

const all = 1 << 30

// span returns the offsets before end.
func span(first, end, step int) (offsets []int) {
	for i := first; i < end; i += step {
		offsets = append(offsets, i)
	}
	return offsets
}
