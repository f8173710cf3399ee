package broker_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// withPins runs a test under fake time, with one file of complete history and the queues orders and flood.
func withPins(t *testing.T, retainBytes int64, test func(f *coldFixture, c *coretest.Client)) {
	cfg := coretest.WithoutSyncs(broker.Config{RetainBytes: retainBytes, UndoTime: 24 * time.Hour, KeepsAudit: true})
	withColdFiles(t, cfg, func(f *coldFixture) {
		c := f.Client()
		c.Durable("orders")
		c.Durable("flood")
		test(f, c)
	})
}

const oneFile = 64 << 10

func sendNoise(c *coretest.Client, name string, bytes int) {
	for range bytes / 16_000 {
		c.Send(name, randomBody(16_000))
	}
}

// floodPast consumes enough for the history to pass all earlier records.
func floodPast(c *coretest.Client) {
	sendNoise(c, "flood", 4*oneFile)
	c.Empty("flood")
	coretest.Elapse(time.Minute)
}

func (f *coldFixture) pins() pins.Set { return f.Broker.Internals().Store.History().Pins }

func (f *coldFixture) logHas(text string) (found bool) {
	f.Succeeds(f.EachRecord(func(r segment.Record, _ []segment.QueueID) { found = found || bytes.Contains(r, []byte(text)) }))
	return found
}

func (f *coldFixture) wantLogWithin(least, most int64) {
	f.Helper()
	if size := brokertest.LogBytes(f, f.Config.Data); size < least || size > most {
		f.Errorf("the log has %d bytes, want %d to %d: %+v", size, least, most, f.pins())
	}
}

func TestPinsCostOnlyTheirOwnBytesAndLeaveTheFloodUnread(t *testing.T) {
	for _, rounds := range []int{10, 40} {
		t.Run(fmt.Sprint(rounds), func(t *testing.T) {
			withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
				f.Policy("^orders$", amqp.Table{"history-time": "7d"})
				floodPast(c)
				before := f.Broker.CompactionStats()
				for i := range rounds {
					c.Send("orders", fmt.Sprint("order-", i))
					c.Empty("orders")
					c.Send("flood", "purged")
					c.MustPurge("flood")
					floodPast(c)
				}
				f.wantLogWithin(0, 5*oneFile)
				stats := f.Broker.CompactionStats()
				if read, appended := stats.Read-before.Read, stats.Appended-before.Appended; read > appended/4 || len(f.Broker.Log().Segments()) > 12 {
					f.Errorf("compaction read %d of %d bytes, and left %d files", read, appended, len(f.Broker.Log().Segments()))
				}
				coretest.Want(f, "orders", c.MustSeek("orders", coretest.LongAgo).Count, rounds)
			})
		})
	}
}

func TestPinnedMessagesGoAfterTheirTimeEvenOnAnIdleBroker(t *testing.T) {
	const size = 1 << 20
	withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
		f.Policy("^orders$", amqp.Table{"history-time": "2d"})
		sendNoise(c, "orders", size)
		c.Empty("orders")
		sendNoise(c, "flood", size)
		c.MustPurge("flood")
		floodPast(c)
		f.Restart()
		coretest.Elapse(23 * time.Hour)
		f.wantLogWithin(2*size, 3*size)
		if written := f.Broker.CompactionStats().Written; written > size/2 {
			f.Errorf("compaction has rewritten %d bytes of pinned messages", written)
		}
		coretest.Elapse(5 * time.Hour)
		f.wantLogWithin(size, 2*size)
		coretest.Elapse(28 * time.Hour)
		f.wantLogWithin(0, size/2)
		last := f.Broker.Log().Last()
		coretest.Elapse(48 * time.Hour)
		coretest.Want(f, "the last record of an idle broker", f.Broker.Log().Last(), last)
	})
}

func TestLowDiskTakesFromTheLargestPinsAndSaysSo(t *testing.T) {
	const size = 2 << 20
	withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
		f.Policy("^(quiet|busy)$", amqp.Table{"history-time": "7d"})
		c.Send("orders", "a", "b")
		c.MustPurge("orders")
		c.Send(c.Durable("quiet"), "c")
		c.Empty("quiet")
		sendNoise(c, c.Durable("busy"), size)
		c.Empty("busy")
		sendNoise(c, "flood", size)
		c.MustPurge("flood")
		floodPast(c)
		f.disk.Resize(size)
		floodPast(c)
		f.wantLogWithin(size/4, size)
		set := f.pins()
		busy, _ := set.Queue(c.VHost().QueueNamed("busy").ID)
		coretest.Want(f, "the shortfalls are noted", busy.From.Short && set.UndoCut != 0, true)
		if u := c.UndoLast("flood", past.Purge); !u.Partial || u.Count == 0 || u.Count+u.Missing != size/16_000 {
			f.Errorf("the large purge: %d messages, %d missing, partial %t", u.Count, u.Missing, u.Partial)
		}
		c.UndoLast("orders", past.Purge)
		c.MustSeek("quiet", coretest.LongAgo)
		coretest.Want(f, "messages", c.InOrder("orders")+" "+c.InOrder("quiet"), "a b c")
	})
}

func TestErasingTheHistoryLeavesOnlyTheAuditTrail(t *testing.T) {
	for name, retainBytes := range map[string]int64{"no history": 0, "log compact": oneFile} {
		t.Run(name, func(t *testing.T) {
			withPins(t, retainBytes, func(f *coldFixture, c *coretest.Client) {
				c.Send("orders", "private")
				c.MustPurge("orders")
				if retainBytes > 0 {
					f.Policy("^orders$", amqp.Table{"history-time": "7d"})
				}
				floodPast(c)
				if retainBytes > 0 {
					f.Stop()
					_, err := broker.Compact(f.Context(), f.Config, true)
					f.Succeeds(err)
					f.Start()
				}
				coretest.Want(f, "the message is kept", f.logHas("private"), false)
				coretest.Want(f, "the purge is kept", f.logHas("queue.purge"), true)
			})
		})
	}
}

func TestRemovedPolicyFreesTheHistoryAfterADay(t *testing.T) {
	withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
		f.Policy("^orders$", amqp.Table{"history-time": int64(7 * 86_400_000)})
		sendNoise(c, "orders", 1<<20)
		c.Empty("orders")
		floodPast(c)
		f.DropPolicy("^orders$", false)
		coretest.Elapse(23 * time.Hour)
		f.wantLogWithin(1<<20, 2<<20)
		coretest.Elapse(13 * time.Hour)
		f.wantLogWithin(0, 5*oneFile)
		_, err := c.Seek("orders", coretest.LongAgo, true)
		coretest.Want(f, "the seek is refused", err != nil && strings.Contains(err.Error(), "reaches back only"), true)
	})
}

func TestTemporaryQueuesDoNotCrowdOutThePast(t *testing.T) {
	withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
		c.Send("orders", "a")
		c.DiscardQueue("orders")
		var names []string
		for i := range 3400 {
			names = append(names, c.Queue(topology.QueueDeclaration{Exclusive: i%2 == 0}))
			c.Send(names[i], "reply")
			c.DiscardQueue(names[i])
		}
		f.Restart()
		c = f.Client()
		sendNoise(c, "flood", 2<<20) // up to the next topology snapshot
		floodPast(c)
		if set := f.pins(); len(set.Losses) > 1024 || set.UndoCut != 0 || f.logHas(names[3398]) {
			f.Errorf("%d losses, cut at %d; the log has an exclusive queue: %t", len(set.Losses), set.UndoCut, f.logHas(names[3398]))
		}
		coretest.Want(f, "restored messages", c.UndoLast("orders", past.Deletion).Count, 1)
	})
}

func TestAuditTrailKeepsNoPassword(t *testing.T) {
	withPins(t, oneFile, func(f *coldFixture, _ *coretest.Client) {
		const hash = "c2FsdGhhc2hoYXNoaGFzaGhhc2hoYXNoaGFzaGhhc2hoYXNo"
		by := access.Author{User: "guest"}
		f.Succeeds(f.Broker.ChangeAccessBy(by, access.PutUser{User: access.User{Name: "intruder", PasswordHash: hash, Hashing: access.SHA256}}, access.DeleteUser{Name: "intruder"}))
		f.Restart() // or the next topology snapshots would repeat both changes
		floodPast(f.Client())
		coretest.Want(f, "the user and the hash are kept", []bool{f.logHas("intruder"), f.logHas(hash)}, []bool{true, false})
	})
}

func TestAuditTrailLastsNinetyDays(t *testing.T) {
	withPins(t, oneFile, func(f *coldFixture, c *coretest.Client) {
		c.DiscardQueue("orders")
		for _, days := range []time.Duration{0, 89, 8} {
			f.Stop()
			coretest.Elapse(days * 24 * time.Hour)
			f.Start()
			floodPast(f.Client())
			coretest.Want(f, "the deletion is kept", f.logHas("orders"), days != 8)
		}
	})
}
