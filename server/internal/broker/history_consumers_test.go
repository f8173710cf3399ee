package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// storyOf is what the log tells of the messages of a queue, in its order: what happened to which body, and by whom.
func storyOf(f *coretest.Fixture, id segment.QueueID) []string {
	f.Helper()
	f.FlushJournal()
	bodies, takers := map[segment.LSN]string{}, map[segment.LSN]string{0: "nobody"}
	var story []string
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		switch r.Kind() {
		case segment.KindPublish:
			p, err := r.Publish()
			if err != nil {
				f.Fatal(err)
			}
			bodies[r.LSN()] = string(p.Body)
		case segment.KindConsumer:
			t := f.Table(r)
			if t["op"] != "consumer.start" {
				f.Fatalf("record %d: %v", r.LSN(), t)
			}
			name := fmt.Sprintf("%v of %v at %v on %v", t["tag"], t["user"], t["peer"], t["channel"])
			if t["connection"] != nil {
				name += fmt.Sprintf(" (%v)", t["connection"])
			}
			if t["since"] != nil {
				name += " since"
			}
			takers[r.LSN()] = name
		case segment.KindSettle:
			s, err := r.Settle()
			if err != nil {
				f.Fatal(err)
			}
			if s.Queue != id {
				return
			}
			for span := range s.Ranges() {
				for lsn := span.From; lsn <= span.To; lsn++ {
					if bodies[lsn] == "" {
						continue
					}
					word := fmt.Sprintf("%s %s by %s", s.Reason, bodies[lsn], takers[s.Consumer])
					if s.Successor != 0 {
						word += " became " + bodies[s.Successor]
					}
					story = append(story, word)
				}
			}
		}
	}); err != nil {
		f.Fatal(err)
	}
	return story
}

// idOf is the number of a queue.
func idOf(f *coretest.Fixture, name string) (id segment.QueueID) {
	f.Helper()
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if r.Kind() == segment.KindTopology {
			if t := f.Table(r); t["op"] == "queue.declare" && t["name"] == name {
				id = segment.QueueID(r.LSN())
			}
		}
	}); err != nil {
		f.Fatal(err)
	}
	return id
}

// countRecords is how many records of a kind the log has.
func countRecords(f *coretest.Fixture, kind segment.Kind) (n int) {
	f.Helper()
	f.FlushJournal()
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if r.Kind() == kind {
			n++
		}
	}); err != nil {
		f.Fatal(err)
	}
	return n
}

func TestLogTellsWhatBecameOfAMessage(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	user := f.User("guest", "guest")
	user.Peer, user.Connection = "10.0.0.7:40000", "billing"
	c := f.ClientOf(user, "/")
	c.Durable("grave")
	name := c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "grave",
	}})
	c.MustConsume(name, queue.Consumer{Tag: "worker"})
	c.Send(name, "1", "2", "3", "4")
	coretest.Want(t, "received", c.Received(4), "1 2 3 4")
	c.Ack(1, false)
	c.Ch.Settle(0, 2, false, queue.Returned)
	c.MustFlush()
	coretest.Want(t, "again", c.Received(1), "2+")
	c.Reject(3)
	c.F.Eventually("dead letter", func() bool { return c.Ready("grave") == 1 })
	c.Ack(5, false)
	c.Disconnect()
	other := f.Client()
	coretest.Want(t, "got", other.Drain(name), "4+")
	other.Ack(1, false)

	const worker = " by worker of guest at 10.0.0.7:40000 on 1 (billing)"
	got := storyOf(f, idOf(f, name))
	for _, want := range []string{
		"ack 1" + worker, "return 2" + worker, "transfer 3" + worker + " became 3", "ack 2" + worker, "return 4" + worker,
		"ack 4 by <nil> of guest at <nil> on 1",
	} {
		if i := slices.Index(got, want); i >= 0 {
			got = slices.Delete(got, i, i+1)
		} else {
			t.Errorf("the log does not tell: %s", want)
		}
	}
	if len(got) > 0 {
		t.Errorf("the log tells more: %s", strings.Join(got, ", "))
	}
}

func TestLogTellsWhoseTransactionSettledAMessage(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.Durable("q")
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	other := f.Client()
	other.Send("q", "1")
	coretest.Want(t, "got", c.Drain("q"), "1")
	c.Ack(1, false)
	if err := c.Ch.Commit(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "story", strings.Join(storyOf(f, idOf(f, "q")), ", "), "ack 1 by <nil> of guest at <nil> on 1")
}

// A segment must be readable without the earlier ones, which may be gone.
func TestConsumerIsNamedAgainInEachSegmentInWhichItSettles(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	body := strings.Repeat("x", 64<<10)
	for range 20 { // five segments
		c.Send("q", body)
		coretest.Want(t, "received", len(c.Received(1)), len(body))
		c.Ack(0, true)
		f.FlushJournal()
	}
	named, segments, last, since := map[segment.LSN]int{}, 0, segment.LSN(0), 0
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		switch r.Kind() {
		case segment.KindTopologySnapshot:
			segments++
		case segment.KindConsumer:
			named[r.LSN()], last = segments, r.LSN()
			if f.Table(r)["since"] != nil {
				since++
			}
		case segment.KindSettle:
			s, _ := r.Settle()
			if s.Consumer == 0 || named[s.Consumer] < segments-1 {
				t.Errorf("record %d, in segment %d, names its consumer by record %d, of segment %d", r.LSN(), segments, s.Consumer, named[s.Consumer])
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	if segments < 5 || len(named) < segments-1 || len(named) > segments+1 || since != len(named)-1 {
		t.Errorf("%d segments, %d records of the consumer until %d, %d of them not its first", segments, len(named), last, since)
	}
}

func TestManyStartsAreOneRecordEach(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.Durable("q")
	const many = 2000
	for i := range many {
		c.MustConsume("q", queue.Consumer{Tag: fmt.Sprint(i)})
	}
	f.Eventually("all named", func() bool { return countRecords(f, segment.KindConsumer) == many })
}

// In real time, a busy machine may pause the client for so long that its consumer is no longer short-lived.
func TestClientThatComesAndGoesWritesNoMoreThanHorizons(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenKeeping(t)
		c := f.Client()
		c.Durable("q")
		for range 2000 {
			c.CancelConsumer(c.MustConsume("q", queue.Consumer{Tag: "c"}))
		}
		if named, horizons := countRecords(f, segment.KindConsumer), countRecords(f, segment.KindHorizon); named > horizons+1 {
			t.Errorf("%d records of consumers beside %d horizons", named, horizons)
		}
	})
}

func TestConsumersOfWhatEndsWithTheBrokerAreNamedOnlyWhenTheySettle(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	name := c.Queue(topology.QueueDeclaration{Name: "passing"})
	c.MustConsume(name, queue.Consumer{Tag: "c"})
	c.Send(name, "1")
	coretest.Want(t, "received", c.Received(1), "1")
	f.FlushJournal()
	c.Ack(1, false)
	var kinds []segment.Kind
	f.FlushJournal()
	f.Succeeds(f.EachRecord(func(r segment.Record, _ []segment.QueueID) { kinds = append(kinds, r.Kind()) }))
	coretest.Want(t, "last records", fmt.Sprint(kinds[slices.Index(kinds, segment.KindPublish):]), "[publish consumer settle]")
	coretest.Want(t, "consumer records", countRecords(f, segment.KindConsumer), 1)
}

func TestLogTellsWhenTheBrokerStarted(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	f.Restart()
	f.Crash()
	var starts []string
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if r.Kind() == segment.KindStart {
			t := f.Table(r)
			starts = append(starts, fmt.Sprintf("%v %v %v", t["op"], t["version"], t["clean"]))
		}
	}); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "starts", strings.Join(starts, ", "), "broker.start 1.2.3 true, broker.start 1.2.3 true, broker.start 1.2.3 false")
}

func TestRelocationDropsWhatOnlyTellsHistory(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	c.Durable("slow")
	c.Durable("q")
	c.Send("slow", "kept")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	for i := range 800 {
		c.Send("q", strings.Repeat("x", 200))
		c.Ch.Settle(0, sinkTag(c), false, queue.Returned)
		c.MustFlush()
		sinkTag(c)
		c.Ack(0, true)
		if i%100 == 0 { // so that each segment has settlements, however fast this goes
			f.FlushJournal()
		}
	}
	f.FlushJournal()
	before := countRecords(f, segment.KindConsumer)
	f.Pass()
	f.Compacted()
	if after := countRecords(f, segment.KindConsumer); before < 3 || after > before/2 {
		t.Errorf("%d records of consumers of %d after a relocation", after, before)
	}
	c.Disconnect()
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "kept", f.Client().Drain("slow"), "kept")
}

// Thousands of consumers that settle in each segment are not all named in each of them.
func TestConsumersNamedAgainTakeABoundedPartOfASegment(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.Durable("q")
	const many = 500
	for i := range many {
		c.MustConsume("q", queue.Consumer{Tag: fmt.Sprint(i), Limit: 1})
	}
	f.Eventually("all named", func() bool { return countRecords(f, segment.KindConsumer) == many })
	body := strings.Repeat("x", 1000)
	for range 4 { // each more than a segment
		for range many {
			c.Send("q", body)
		}
		c.Received(many)
		c.Ack(0, true)
		f.FlushJournal()
	}
	again, settles := 0, 0
	if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		switch r.Kind() {
		case segment.KindConsumer:
			if f.Table(r)["since"] != nil {
				again += len(r)
			}
		case segment.KindSettle:
			settles++
			if s, _ := r.Settle(); s.Consumer == 0 {
				t.Errorf("record %d does not tell who settles", r.LSN())
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	segments := len(f.Broker.Log().Segments())
	if most := segments * (16<<10 + 1000); again == 0 || again > most || settles < 4*many {
		t.Errorf("%d bytes name consumers again in %d segments, want at most %d; %d settles", again, segments, most, settles)
	}
}
