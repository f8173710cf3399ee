package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// churns are things that come and go without a message being sent. Each is done many times beside one old message.
var churns = map[string]func(f *coretest.Fixture, c *coretest.Client, i int) error{
	"exclusive queues": func(f *coretest.Fixture, _ *coretest.Client, _ int) error {
		c := f.Client()
		c.Queue(topology.QueueDeclaration{Exclusive: true})
		c.Disconnect()
		return nil
	},
	"durable queues": func(_ *coretest.Fixture, c *coretest.Client, i int) error {
		_, err := c.DeleteQueue(c.Durable(fmt.Sprint("passing-", i)), false, false)
		return err
	},
	"bindings": func(_ *coretest.Fixture, c *coretest.Client, i int) error {
		key := fmt.Sprint("key.", i)
		c.Bind("amq.topic", "pin", key)
		return c.UnbindQueue("amq.topic", "pin", key, nil)
	},
	"exchanges that delete themselves": func(_ *coretest.Fixture, c *coretest.Client, i int) error {
		name := fmt.Sprint("passing-", i)
		c.Exchange(topology.ExchangeDeclaration{Name: name, Type: "fanout", Durable: true, AutoDelete: true})
		c.Bind(name, "pin", "")
		return c.UnbindQueue(name, "pin", "", nil)
	},
	"exchanges that hold messages": func(_ *coretest.Fixture, c *coretest.Client, i int) error {
		name := fmt.Sprint("passing-", i)
		c.Exchange(topology.ExchangeDeclaration{
			Name: name, Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"},
		})
		return c.DeleteExchange(name, false)
	},
	"consumers": func(f *coretest.Fixture, c *coretest.Client, _ int) error {
		c.SendConfirmed("idle", "m") // so the horizon moves
		consumer := c.MustConsume("idle", queue.Consumer{Tag: "c"})
		c.Received(1)
		c.Ack(0, true)
		c.CancelConsumer(consumer)
		f.FlushJournal()
		return nil
	},
	"policies": func(f *coretest.Fixture, _ *coretest.Client, i int) error {
		return f.Broker.VHost("/").SetPolicy(policy.Policy{
			Name: "p", Pattern: "^idle$", ApplyTo: policy.ApplyToQueues, Definition: amqp.Table{"max-length": int64(100 + i)},
		})
	},
	"users": func(f *coretest.Fixture, _ *coretest.Client, i int) error {
		user := access.User{Name: fmt.Sprint("passing-", i)}
		return f.Broker.ChangeAccess(access.PutUser{User: user}, access.DeleteUser{Name: user.Name})
	},
	"virtual hosts": func(f *coretest.Fixture, _ *coretest.Client, i int) error {
		name := fmt.Sprint("passing-", i)
		return f.Broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: name}}, access.DeleteVHost{Name: name})
	},
}

// A dead letter that nobody looks at keeps its file, and shall keep nothing else: what the log takes up follows what exists.
func TestLogDoesNotGrowByWhatCameAndWentBesideAnOldMessage(t *testing.T) {
	t.Parallel()
	for name, churn := range churns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, broker.Config{SegmentSize: 32 << 10, Sync: wal.SyncOS})
			c := f.Client()
			c.Durable("pin")
			c.Durable("idle")
			c.SendConfirmed("pin", "stuck")
			i := 0
			segments := func(n int) {
				for end := f.Broker.CompactionStats().Appended + int64(n)*32<<10; f.Broker.CompactionStats().Appended < end; i++ {
					if err := churn(f, c, i); err != nil {
						t.Fatal(err)
					}
				}
			}
			segments(testsize.Pick(12, 30, 30))
			f.Pass()
			// A topology snapshot comes when 32 times its size has been appended, and what is told since the last one stays.
			if records, bytes := kept(f); bytes > 256<<10 {
				t.Errorf("after %d rounds files of the old generation hold %d records, %d bytes", i, records, bytes)
			}
			want := f.TopologyEntries()
			f.Crash(coretest.LoseIndex)
			if got := f.TopologyEntries(); !slices.Equal(got, want) {
				t.Errorf("rebuilt from the log:\n%q\nwant\n%q", got, want)
			}
			if got := f.Client().Drain("pin"); got != "stuck" {
				t.Errorf("the old message is %q", got)
			}
		})
	}
}

// kept counts what files of the old generation hold.
func kept(f *coretest.Fixture) (records int, bytes int64) {
	for _, s := range f.Broker.Log().Segments() {
		if s.Old {
			records += s.Records
			bytes += s.Bytes
		}
	}
	return records, bytes
}

// An index that was put back from an old copy cannot learn from the log any more what was compacted since.
func TestIndexOlderThanCompactedFilesIsRebuilt(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	c.Durable("pin")
	c.Durable("deleted")
	c.SendConfirmed("pin", "stuck")
	f.Checkpoint()
	older := f.CopyData()
	c.DiscardQueue("deleted")
	c.Durable("later")
	c.SendConfirmed("later", "kept")
	f.Traffic(300)
	f.Pass()
	f.Compacted()
	want := f.TopologyEntries()
	f.Crash(func(folder string) {
		coretest.LoseIndex(folder)
		if err := os.CopyFS(filepath.Join(folder, "index"), os.DirFS(filepath.Join(older, "index"))); err != nil {
			t.Fatal(err)
		}
	})
	if got := f.TopologyEntries(); !slices.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
	if !f.Broker.Recovery().Rebuilt || f.Client().Drain("later") != "kept" {
		t.Error("the index was not rebuilt")
	}
}
