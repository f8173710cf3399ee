package broker_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func TestHistoryStaysOutOfTheReserve(t *testing.T) {
	t.Parallel()
	const rounds = 20
	for name, act := range map[string]func(c *coretest.Client){
		"acks of a queue that is not durable": func(c *coretest.Client) { c.SettleNext("temporary", queue.Acked) },
		"losses of that queue":                func(c *coretest.Client) { c.SettleNext("temporary", queue.Rejected) },
		"acks of transient messages":          func(c *coretest.Client) { c.SettleNext("mixed", queue.Acked) },
		"their requeues":                      func(c *coretest.Client) { c.SettleNext("mixed", queue.Returned) },
		"a purge":                             func(c *coretest.Client) { c.MustPurge("temporary") },
		"new consumers": func(c *coretest.Client) {
			c.F.Client().MustConsume("idle", queue.Consumer{Tag: "c"})
		},
		"audit entries": func(c *coretest.Client) {
			c.LogRemoval(state.RemovalNote{How: schema.Downloaded, Name: "mixed", Count: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, disk := coretest.OpenFull(t)
			c, other := f.Client(), f.Client()
			c.Queue(topology.QueueDeclaration{Name: "temporary"})
			c.SendTransient("temporary", firstNumbers(rounds+2)...)
			c.SendTransient(c.Durable("mixed"), firstNumbers(rounds+2)...)
			c.Send(c.Durable("jobs"), "done")
			job := c.TakeOne("jobs")
			c.MustConsume(c.Durable("idle"), queue.Consumer{Tag: "first"})
			c.SettleNext("mixed", queue.Acked) // the horizon of a durable queue is no history
			disk.Full.Store(true)
			beginReserve(other)
			c.SettleNext("temporary", queue.Acked) // the log says once that its history is incomplete
			f.FlushJournal()

			before := f.Broker.Log().Last()
			for range rounds {
				act(c)
				f.FlushJournal()
			}
			wantOnlyAfter(c, before)

			act(c) // its records share a batch with the ack
			c.Ack(job.Tag, false)
			f.FlushJournal()
			disk.Full.Store(false)
			f.Crash(coretest.LoseIndex)
			coretest.Want(t, "acked jobs that are back", f.Client().Ready("jobs"), 0)
		})
	}
}

// wantOnlyAfter checks the kinds of the records after one. Horizons are needed after a restart, and a higher history floor frees space.
func wantOnlyAfter(c *coretest.Client, before segment.LSN, kinds ...segment.Kind) {
	c.F.Helper()
	for lsn := before + 1; lsn <= c.F.Broker.Log().Last(); lsn++ {
		r := c.Record(lsn)
		raisesFloor := r.Kind() == segment.KindTopology && bytes.Contains(r.Payload(), []byte(schema.RaiseFloor))
		if r.Kind() != segment.KindHorizon && !raisesFloor && !slices.Contains(kinds, r.Kind()) {
			c.F.Fatalf("the reserve has a record of kind %v: %q", r.Kind(), r.Payload())
		}
	}
}

// beginReserve uses up what a full disk has left, until a record begins the reserve.
func beginReserve(c *coretest.Client) {
	c.Fill(c.Durable("other"))
	c.Drop()
	segments := &c.F.Broker.Internals().Store.State.Segments
	for n, begun := 0, segments.Load(); segments.Load() == begun; n++ {
		c.Queue(topology.QueueDeclaration{Name: fmt.Sprint("filler", n)})
	}
}

func TestRemovingAFetchedMessagePutsOnlyItsAckIntoTheReserve(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, log := f.Client(), f.Broker.Log()
	c.SendConfirmed(c.Durable("jobs"), "done")
	job := log.Last()
	for c.Record(job).Kind() != segment.KindPublish {
		job--
	}
	disk.Full.Store(true)
	beginReserve(f.Client())
	f.FlushJournal()

	before := log.Last()
	acking, err := c.Ch.Acking("jobs")
	f.Succeeds(err)
	f.Succeeds(acking.Take([]segment.LSN{job}))
	wantOnlyAfter(c, before, segment.KindSettle)
	disk.Full.Store(false)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "removed jobs that are back", f.Client().Ready("jobs"), 0)
}
