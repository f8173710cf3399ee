package shipper_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

const (
	day      = 25 * time.Hour // so that a base is due
	undoTime = 5 * day
	shop     = "shop" // the virtual host of the streams

	bodyBytes = 32 << 10
	batch     = 9 // this many messages are worth a fragment
	// secretText is in every body. It has no repeats, so that a compressed object has it too.
	secretText = "Zq7#kV9!wB2$hN5%"
)

// withColdStream runs a test with a started node. Its stream s has two fragments with the returned messages.
func withColdStream(t *testing.T, test func(t *testing.T, n *node, sent []int)) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.startShop()
		test(t, n, n.coldStream("s", nil))
	})
}

// startShop starts a new broker whose streams keep next to nothing on its disk.
func (n *node) startShop() {
	n.t.Helper()
	n.cfg = coretest.WithoutSyncs(n.cfg)
	n.cfg.SegmentSize, n.cfg.RetainBytes, n.cfg.UndoTime = 256<<10, 1, undoTime
	n.start()
	n.openShop()
}

func (n *node) openShop() {
	n.t.Helper()
	all := access.Permission{User: "guest", VHost: shop, Configure: ".*", Write: ".*", Read: ".*"}
	must(n.t, n.broker.ChangeAccess(coretest.PutHost(shop), access.SetPermission{Permission: all}))
	must(n.t, n.broker.VHost(shop).SetPolicy(policy.Policy{Name: "cold", Pattern: ".", Definition: amqp.Table{"local-bytes": int64(1)}}))
}

// connected calls use with a new connection.
func (n *node) connected(use func(*coretest.Client)) {
	n.t.Helper()
	f := &coretest.Fixture{TB: n.t, Broker: n.broker}
	c := f.ClientOf(f.User("guest", "guest"), shop)
	defer c.Disconnect()
	use(c)
}

func (n *node) coldStream(name string, arguments amqp.Table) (sent []int) {
	n.connected(func(c *coretest.Client) { c.Stream(name, arguments) })
	return append(n.publish(name, batch), n.publish(name, batch)...)
}

// lastMessage numbers the messages of all brokers.
var lastMessage atomic.Int64

// publish returns the numbers of new messages, once they have reached the target.
func (n *node) publish(stream string, count int) []int {
	n.t.Helper()
	defer pass(12 * time.Second)
	return n.send(stream, count)
}

// send returns the numbers of new messages, once they are confirmed.
func (n *node) send(stream string, count int) (sent []int) {
	n.t.Helper()
	n.connected(func(c *coretest.Client) {
		for range count {
			sent = append(sent, int(lastMessage.Add(1)))
			body := fmt.Sprint(sent[len(sent)-1], " ", secretText)
			m := coretest.Publication("", stream, coretest.Persistent, body+strings.Repeat("x", bodyBytes-len(body)))
			m.Time = n.broker.Now()
			must(n.t, coretest.ErrorOf(c.Ch.Publish(m)))
		}
		c.MustFlush()
	})
	return sent
}

// read returns the numbers of the messages that a consumer gets from the start of a stream, until it pauses.
func (n *node) read(stream string) []int {
	n.t.Helper()
	got, _ := n.readRecords(stream)
	return got
}

// ordersQueue names the only queue that is no stream.
const ordersQueue = "orders"

// readRecords is like read, and also returns the records by their numbers. It removes nothing.
func (n *node) readRecords(name string) (got []int, records map[int]segment.Record) {
	n.t.Helper()
	records = map[int]segment.Record{}
	n.connected(func(c *coretest.Client) {
		consumer := queue.Consumer{Tag: "reader", Limit: 10_000, Arguments: amqp.Table{"x-browse": true}}
		if name != ordersQueue {
			consumer.Arguments = amqp.Table{"x-stream-offset": "first"}
		}
		c.MustConsume(name, consumer)
		for before := -1; len(got) > before; {
			before = len(got)
			pass(10 * time.Millisecond)
			for _, d := range c.Sink.Take() {
				record := c.Record(d.LSN)
				p, err := record.Publish()
				text, _, _ := strings.Cut(string(p.Body), " ")
				c.Outlet.Sent(1, int64(d.Size))
				if errors.Is(err, segment.ErrErased) { // a front end leaves it out
					continue
				}
				number, err := strconv.Atoi(text)
				must(n.t, err)
				got, records[number] = append(got, number), slices.Clone(record)
			}
		}
	})
	return got, records
}

func (n *node) wantStream(stream string, want []int) {
	n.t.Helper()
	if got := n.read(stream); !slices.Equal(got, want) {
		n.t.Fatalf("stream %s has %v, want %v", stream, got, want)
	}
}

func (n *node) deleteStream(name string) {
	n.connected(func(c *coretest.Client) { c.DiscardQueue(name) })
}

func (n *node) undoDeletion(name string) {
	n.connected(func(c *coretest.Client) { c.UndoLast(name, past.Deletion) })
}

// leaveHistory writes until the complete history has passed all earlier records.
func (n *node) leaveHistory() {
	n.t.Helper()
	for range 3 {
		for range 6 {
			must(n.t, n.write(50<<10))
		}
		pass(12 * time.Second)
	}
}

// passDays restarts the broker after each day, which then uploads a base and cleans. A running broker's checks would take long.
func (n *node) passDays(days int) {
	n.t.Helper()
	for range days {
		n.stop()
		pass(day)
		n.start()
		pass(10 * time.Second)
	}
}

// giveUp deletes a stream, and waits until neither an undo nor a base of this line needs it.
func (n *node) giveUp(stream string) {
	n.t.Helper()
	n.deleteStream(stream)
	n.outlastUndo()
}

func (n *node) outlastUndo() {
	n.t.Helper()
	n.stop()
	pass(undoTime)
	n.passDays(1)
	n.leaveHistory()
	n.passDays(3)
}

// sibling returns a node with the same settings and an empty folder.
func (n *node) sibling() *node {
	other := newNode(n.t, n.bucket)
	data := other.cfg.Data
	other.cfg, other.keys, other.keyFile, other.former = n.cfg, n.keys, n.keyFile, n.former
	other.cfg.Data = data
	return other
}

// copied stops the broker, and copies its folder file by file.
func (n *node) copied() *node {
	n.stop()
	other := n.sibling()
	must(n.t, os.CopyFS(other.cfg.Data, os.DirFS(n.cfg.Data)))
	return other
}

// cloned is like copied for a snapshot of the whole disk, which cannot be told from the original.
func (n *node) cloned() *node {
	other := n.copied()
	must(n.t, os.Remove(filepath.Join(other.cfg.Data, "backup-origin")))
	return other
}

func (n *node) repair() {
	n.stop()
	must(n.t, groupdir.EndLine(n.cfg.Data))
	n.start()
}

// restored returns a node that is not started, with the data of a line at a time.
func (n *node) restored(line string, until time.Time) *node {
	n.t.Helper()
	other := n.sibling()
	must(n.t, coretest.ErrorOf(n.source(line).Restore(n.t.Context(), other.cfg.Data, time.Time{}, until)))
	must(n.t, broker.Amend(other.cfg, (*broker.Broker).SkipOffsets))
	return other
}

// rehearse starts a broker that only reads the target.
func (n *node) rehearse() {
	n.t.Helper()
	n.cfg.Uploader, n.cfg.Cold = nil, tiering.Target{Pool: n.pool(), ReadsElsewhere: true}
	var err error
	n.broker, err = broker.Open(n.cfg)
	must(n.t, err)
}

func (n *node) catalog() *offsite.Catalog { return offsite.New(n.bucket, n.keys) }

// paths returns the paths of the target's objects whose names have a prefix.
func (n *node) paths(prefix string) (paths []string) {
	n.t.Helper()
	for object, err := range n.bucket.Bucket.List(n.t.Context(), prefix, "") {
		must(n.t, err)
		paths = append(paths, n.inTarget(object.Name))
	}
	return paths
}

func (n *node) inTarget(name string) string { return filepath.Join(n.bucket.String(), name) }

func (n *node) wantFragments(count int) {
	n.t.Helper()
	if got := n.paths(cold.Root); len(got) != count {
		n.t.Fatalf("the target has %d fragments, want %d: %q", len(got), count, got)
	}
}

// faults returns what 'restore --verify' reports.
func (n *node) faults(line string) (all []string) {
	n.t.Helper()
	lines, err := n.source(line).Verify(n.t.Context())
	must(n.t, err)
	for _, l := range lines {
		all = append(all, l.Faults...)
	}
	return all
}
