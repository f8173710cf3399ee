package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// churns are things that come and go without a message being sent. Each is done many times beside one old message.
var churns = map[string]func(f *fixture, c *client, i int) error{
	"exclusive queues": func(f *fixture, _ *client, _ int) error {
		c := f.client()
		c.queue(topology.QueueDeclaration{Exclusive: true})
		c.close()
		return nil
	},
	"durable queues": func(_ *fixture, c *client, i int) error {
		_, err := c.DeleteQueue(c.durable(fmt.Sprint("passing-", i)), false, false)
		return err
	},
	"bindings": func(_ *fixture, c *client, i int) error {
		key := fmt.Sprint("key.", i)
		c.bind("amq.topic", "pin", key)
		return c.UnbindQueue("amq.topic", "pin", key, nil)
	},
	"exchanges that delete themselves": func(_ *fixture, c *client, i int) error {
		name := fmt.Sprint("passing-", i)
		c.exchange(topology.ExchangeDeclaration{Name: name, Type: "fanout", Durable: true, AutoDelete: true})
		c.bind(name, "pin", "")
		return c.UnbindQueue(name, "pin", "", nil)
	},
	"exchanges that hold messages": func(_ *fixture, c *client, i int) error {
		name := fmt.Sprint("passing-", i)
		c.exchange(topology.ExchangeDeclaration{
			Name: name, Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"},
		})
		return c.DeleteExchange(name, false)
	},
	"consumers": func(f *fixture, c *client, _ int) error {
		c.sendConfirmed("idle", "m") // so the horizon moves
		consumer := c.consume("idle", queue.Consumer{Tag: "c"})
		c.received(1)
		c.ack(0, true)
		c.CancelConsumer(consumer)
		f.broker.FlushJournal()
		return nil
	},
	"policies": func(f *fixture, _ *client, i int) error {
		return f.broker.VHost("/").SetPolicy(policy.Policy{
			Name: "p", Pattern: "^idle$", ApplyTo: policy.ApplyToQueues, Definition: amqp.Table{"max-length": int64(100 + i)},
		})
	},
	"users": func(f *fixture, _ *client, i int) error {
		user := access.User{Name: fmt.Sprint("passing-", i)}
		return f.broker.ChangeAccess(access.PutUser{User: user}, access.DeleteUser{Name: user.Name})
	},
	"virtual hosts": func(f *fixture, _ *client, i int) error {
		name := fmt.Sprint("passing-", i)
		return f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: name}}, access.DeleteVHost{Name: name})
	},
}

// A dead letter that nobody looks at keeps its file, and shall keep nothing else: what the log takes up follows what exists.
func TestLogDoesNotGrowByWhatCameAndWentBesideAnOldMessage(t *testing.T) {
	t.Parallel()
	for name, churn := range churns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := openWith(t, broker.Config{SegmentSize: 32 << 10, Sync: wal.SyncOS})
			c := f.client()
			c.durable("pin")
			c.durable("idle")
			c.sendConfirmed("pin", "stuck")
			i := 0
			segments := func(n int) {
				for end := f.broker.CompactionStats().Appended + int64(n)*32<<10; f.broker.CompactionStats().Appended < end; i++ {
					if err := churn(f, c, i); err != nil {
						t.Fatal(err)
					}
				}
			}
			segments(testsize.Pick(12, 30, 30))
			f.pass()
			// A topology snapshot comes when 32 times its size has been appended, and what is told since the last one stays.
			if records, bytes := f.kept(); bytes > 256<<10 {
				t.Errorf("after %d rounds files of the old generation hold %d records, %d bytes", i, records, bytes)
			}
			want := f.broker.Topology()
			f.crash(loseIndex)
			if got := f.broker.Topology(); !slices.Equal(got, want) {
				t.Errorf("made anew from the log:\n%q\nwant\n%q", got, want)
			}
			if got := f.client().drain("pin"); got != "stuck" {
				t.Errorf("the old message is %q", got)
			}
		})
	}
}

// kept counts what files of the old generation hold.
func (f *fixture) kept() (records int, bytes int64) {
	for _, s := range f.broker.LogFiles() {
		if s.Old {
			records += s.Records
			bytes += s.Bytes
		}
	}
	return records, bytes
}

// An index that was put back from an old copy cannot learn from the log any more what was compacted since.
func TestIndexOlderThanCompactedFilesIsMadeAnew(t *testing.T) {
	t.Parallel()
	f := openWith(t, smallFiles)
	c := f.client()
	c.durable("pin")
	c.durable("deleted")
	c.sendConfirmed("pin", "stuck")
	f.checkpoint()
	older := f.copyData()
	c.discardQueue("deleted")
	c.durable("later")
	c.sendConfirmed("later", "kept")
	f.traffic(300)
	f.pass()
	f.relocated()
	want := f.broker.Topology()
	f.crash(func(folder string) {
		loseIndex(folder)
		if err := os.CopyFS(filepath.Join(folder, "index"), os.DirFS(filepath.Join(older, "index"))); err != nil {
			t.Fatal(err)
		}
	})
	if got := f.broker.Topology(); !slices.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
	if !f.broker.Recovery().Rebuilt || f.client().drain("later") != "kept" {
		t.Error("the index was not made anew")
	}
}
