package coretest

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
)

// Table is the payload of a record of the broker's.
func (f *Fixture) Table(r segment.Record) amqp.Table {
	f.Helper()
	t, err := amqp.RawTable(r.Payload()).Decode()
	if err != nil {
		f.Fatalf("record %d: %v", r.LSN(), err)
	}
	return t
}

// OpenKeeping is open with a log that is kept whole.
func OpenKeeping(t testing.TB) *Fixture {
	return OpenWith(t, broker.Config{RetainBytes: 1 << 30, Version: "1.2.3"})
}

// ShortHistory keeps six files. A start begins a new one, so that allows for a few restarts.
var ShortHistory = broker.Config{SegmentSize: 64 << 10, RetainBytes: 384 << 10}

// Backlog is the number of messages that OldBacklog sends: four files of them.
const Backlog = 24

// OldBacklog fills the queue q, and lets all its messages become older than the history.
func (f *Fixture) OldBacklog(arguments amqp.Table) *Client {
	f.Helper()
	c := f.Client()
	c.DurableBound("amq.fanout", "dead", "")
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
	for range Backlog {
		c.Send("q", strings.Repeat("x", 10_000))
	}
	f.OutliveHistory()
	return c
}

// OutliveHistory moves the floor past all that has been logged.
func (f *Fixture) OutliveHistory() {
	f.Helper()
	f.FlushJournal()
	for last := f.Broker.Log().Last(); f.Broker.Internals().Store.History().Floor <= last; f.Pass() {
		f.Traffic(200)
	}
}

// DeadLetters has the arguments of a queue that dead-letters to amq.fanout.
var DeadLetters = amqp.Table{"x-dead-letter-exchange": "amq.fanout"}

// WithFreeSpace returns a configuration whose disk has the free space that the test sets.
func WithFreeSpace(cfg broker.Config) (broker.Config, *atomic.Uint64) {
	free := new(atomic.Uint64)
	free.Store(1 << 40)
	cfg.Alarms.DiskFree = 1
	cfg.Alarms.Sources.Free = func(string) (uint64, error) { return free.Load(), nil }
	return cfg, free
}

// Disk is a disk whose free space follows the size of a broker's log, without its spares. The zero value is huge.
type Disk struct{ size atomic.Int64 }

// WithDisk returns a configuration with such a disk.
func WithDisk(cfg broker.Config) (broker.Config, *Disk) {
	d := new(Disk)
	cfg.Alarms.DiskFree, cfg.Alarms.Sources.Free = 1, d.Free
	return cfg, d
}

// Resize sets the disk's size in bytes.
func (d *Disk) Resize(bytes int64) { d.size.Store(bytes) }

// Free returns the free bytes, given the log's folder.
func (d *Disk) Free(folder string) (uint64, error) {
	free := cmp.Or(d.size.Load(), 1<<40)
	entries, _ := os.ReadDir(folder) // the broker may not have made it yet
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && strings.HasPrefix(entry.Name(), "0") {
			free -= info.Size()
		}
	}
	return uint64(max(free, 0)), nil
}

// Verifies returns a function for crash that runs 'millrace log verify' on the folder.
func (f *Fixture) Verifies() func(folder string) {
	return func(folder string) { f.Tool("log", "verify", "--data", folder) }
}

// Tool runs 'millrace log' or 'millrace audit', which must succeed, and returns all of its output.
func (f *Fixture) Tool(args ...string) string {
	var out strings.Builder
	root := command.Root("test", tools.LogCommand(tools.Offline{}), tools.AuditCommand())
	if code := command.Run(f.Context(), root, command.Streams{Out: &out, Err: &out}, args); code != 0 {
		f.Errorf("%s: exit code %d\n%s", args, code, &out)
	}
	return out.String()
}

// WithHistory connects to a broker that keeps all history, unroutable messages included.
func WithHistory(t *testing.T) *Client {
	t.Helper()
	t.Parallel()
	return OpenWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true}).Client()
}

// SettleNext waits for a message of a queue, settles it and returns its body.
func (c *Client) SettleNext(name string, o queue.Outcome) string {
	c.F.Helper()
	other := c.F.ClientOf(c.F.User("guest", "guest"), c.VHost().Name)
	defer other.Disconnect()
	other.MustConsume(name, queue.Consumer{})
	other.Sink.Await(c.F, "a message of "+name, func() bool { return len(other.Sink.Mu.Deliveries) > 0 })
	first := other.Sink.Take()[0]
	other.Ch.Settle(0, first.Tag, false, o)
	other.MustFlush()
	return other.Body(first.LSN)
}

// UndoLast undoes the queue's last loss of that kind.
func (c *Client) UndoLast(name string, kind past.Kind) topology.Undone {
	c.F.Helper()
	u, err := c.Undo(past.Query{Queue: name, Kind: kind}, false)
	if err != nil {
		c.F.Fatalf("undo in %s: %v", name, err)
	}
	return u
}

// RescueAll routes all unroutable messages again.
func (c *Client) RescueAll() *past.Unroutable {
	c.F.Helper()
	found, err := c.Rescue(topology.RescueRequest{Wanted: EveryMessage})
	if err != nil {
		c.F.Fatal(err)
	}
	return found
}

// DeadLettering declares a queue that sends its dead messages to an exchange.
func (c *Client) DeadLettering(name, exchange string, more amqp.Table) {
	c.F.Helper()
	arguments := amqp.Table{"x-dead-letter-exchange": exchange}
	for key, value := range more {
		arguments[key] = value
	}
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: arguments})
}

// EveryMessage is a filter that accepts everything.
func EveryMessage(_, _ []byte) bool { return true }

// LongAgo and FarAhead are before and after all messages.
var LongAgo, FarAhead = time.UnixMilli(0), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// MustSeek seeks in a queue, and checks that a dry run predicts the result.
func (c *Client) MustSeek(name string, to time.Time) topology.Sought {
	c.F.Helper()
	planned, err := c.Seek(name, to, true)
	Want(c.F, "dry run", err, nil)
	s, err := c.Seek(name, to, false)
	if err != nil {
		c.F.Fatalf("seek in %s: %v", name, err)
	}
	Want(c.F, "dry run", EffectsOf(planned), EffectsOf(s))
	return s
}

// EffectsOf describes the result of a seek.
func EffectsOf(s topology.Sought) string {
	return fmt.Sprintf("+%d -%d, %d unacked, %d repeats, %d expired", s.Count, s.Removed.Count, s.Removed.Unacked, s.Repeats, s.Expired)
}

// InOrder drains a queue, and ignores the redelivered flags.
func (c *Client) InOrder(name string) string { return strings.ReplaceAll(c.Drain(name), "+", "") }
