package e2e_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	coldBatch = 50  // messages that are published at once
	coldLocal = 150 // messages in local-bytes; as many again may wait for a full fragment
)

// coldEvents has about 130 messages in each fragment.
var coldEvents = coldStream{"events", 2000}

// withoutHistory makes the log forget what the streams no longer keep on the disks.
var withoutHistory = []string{"--retain-bytes", "0", "--retain-time", "0", "--checkpoint-every", "200ms"}

// askLocally calls the management API through the control socket. Body and reply are JSON, and may be nil.
func askLocally(t *testing.T, b *brokertest.Broker, method, path string, body, reply any) {
	t.Helper()
	node := brokertest.Node{Node: &proc.Node{Name: "local", Dir: b.Dir}}
	check(t, node.Request(method, path, body, reply))
}

func setLocalBytes(t *testing.T, b *brokertest.Broker, vhost, pattern string, bytes int) {
	t.Helper()
	askLocally(t, b, http.MethodPut, "/api/policies/"+vhost+"/"+pattern, jsonObject{"pattern": pattern, "definition": jsonObject{"local-bytes": bytes}}, nil)
}

// awaitCold waits until the disks have at most some messages of a stream.
func awaitCold(t *testing.T, b *brokertest.Broker, vhost, stream string, mostLocal int) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the uploads of "+stream, func() bool {
		var q struct {
			Messages int
			Millrace struct {
				Parts struct {
					Cold int `json:"cold_messages"`
				}
			}
		}
		askLocally(t, b, http.MethodGet, "/api/queues/"+vhost+"/"+stream, nil, &q)
		return q.Messages-q.Millrace.Parts.Cold <= mostLocal
	})
}

// tieredBroker is a single node with the stream events, and a folder as its encrypted target.
type tieredBroker struct {
	*backedUp
	end int // the next offset
}

func startTieredBroker(t *testing.T) *tieredBroker {
	t.Parallel()
	b := &tieredBroker{backedUp: newBackedUp(t)}
	b.startOn(t.TempDir(), "--backup-to")
	b.Connect(t).Declare(coldEvents.name, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	return b
}

func (b *tieredBroker) startOn(dir, targetFlag string) {
	flags := []string{targetFlag, b.bucket, "--backup-key-file", b.keys, "--stomp", "127.0.0.1:0"}
	b.Broker = brokertest.Start(b.t, dir, slices.Concat(flags, withStreams, withoutHistory)...)
}

func (b *tieredBroker) setKey() {
	setLocalBytes(b.t, b.Broker, "%2f", coldEvents.name, coldLocal*coldEvents.size)
}

func (b *tieredBroker) awaitCold() {
	awaitCold(b.t, b.Broker, "%2f", coldEvents.name, 2*coldLocal)
}

// publishTo adds batches in turn as a bundle, as compressed sub-entries, and over AMQP 0-9-1.
func (b *tieredBroker) publishTo(end int) {
	c, overAMQP := streamtest.Dial(b.t, b.StreamAddress(b.t), "/"), b.Connect(b.t)
	c.Must(wire.DeclarePublisher, uint8(0), "", coldEvents.name)
	overAMQP.ConfirmMode()
	for ; b.end < end; b.end += coldBatch {
		switch entries := coldEvents.entries(b.end, b.end+coldBatch); b.end / coldBatch % 3 {
		case 0:
			c.Publish(entries...)
		case 1:
			c.Publish(inSubEntries(b.t, entries)...)
		default:
			for n := b.end; n < b.end+coldBatch-1; n++ {
				overAMQP.SendMessage("", coldEvents.name, coldEvents.publishing(n))
			}
			overAMQP.SendConfirmed("", coldEvents.name, coldEvents.publishing(b.end+coldBatch-1))
		}
	}
}

func (s coldStream) publishing(offset int) amqp.Publishing {
	m := brokertest.Persistent(s.body(offset))
	m.Headers = amqp.Table{"x-stream-filter-value": colorAt(offset), "kind": kindAt(offset)}
	return m
}

func (s coldStream) entries(first, end int) (all []bundle.Entry) {
	for n := first; n < end; n++ {
		e := streamtest.Entry(uint64(n), amqp1test.Message{Application: amqp1test.Strings("kind", kindAt(n)), Data: s.body(n)}.Encode())
		e.Filter = []byte(colorAt(n))
		all = append(all, e)
	}
	return all
}

// inSubEntries packs every ten entries with gzip.
func inSubEntries(t *testing.T, entries []bundle.Entry) (packed []bundle.Entry) {
	const gzipSubEntry = 0x90
	for ten := range slices.Chunk(entries, 10) {
		var zipped bytes.Buffer
		w, size := gzip.NewWriter(&zipped), 0
		for _, e := range ten {
			n, err := w.Write(e.Data)
			check(t, err)
			size += n
		}
		check(t, w.Close())
		head := binary.BigEndian.AppendUint32([]byte{gzipSubEntry, 0, byte(len(ten))}, uint32(size))
		data := append(binary.BigEndian.AppendUint32(head, uint32(zipped.Len())), zipped.Bytes()...)
		packed = append(packed, bundle.Entry{ID: ten[0].ID, Data: data, Filter: ten[0].Filter})
	}
	return packed
}

// awaitNext returns the next multiple of a unit, once it has passed.
func awaitNext(unit time.Duration) time.Time {
	next := time.Now().Truncate(unit).Add(unit)
	brokertest.LetRealTimePass(time.Until(next) + time.Millisecond)
	return next
}

func TestEveryProtocolReadsFromTheColdPartIntoTheLocalOne(t *testing.T) {
	b := startTieredBroker(t)
	b.setKey()
	b.publishTo(300)
	second := awaitNext(time.Second)
	b.publishTo(450)
	millisecond := awaitNext(time.Millisecond)
	b.publishTo(1200)
	b.awaitCold()

	for _, p := range coldProtocols {
		read := func(name string, can bool, q coldQuery) {
			if can {
				t.Run(p.name+"/"+name, func(t *testing.T) { p.open(t, b.Broker, coldEvents, q).readTo(b.end) })
			}
		}
		read("first", true, coldQuery{window: 200})
		read("inside a bundle", true, coldQuery{offset: 617, window: 50})
		read("inside a sub-entry, one at a time", true, coldQuery{offset: 823, window: 1})
		read("second", p.name != "shovel", coldQuery{offset: 300, since: second, window: 50})
		read("millisecond", p.hasMs, coldQuery{offset: 450, since: millisecond, window: 50})
		read("filter", p.filters, coldQuery{color: "green"})
		read("filter and time", p.filters && p.hasMs, coldQuery{offset: 450, since: millisecond, color: "blue"})
		read("selector", p.selects, coldQuery{rare: true, window: 1})
		read("selector, filter and offset", p.selects, coldQuery{offset: 111, color: "red", rare: true})
	}

	t.Run("ResolveOffset and StreamStats", func(t *testing.T) {
		c := streamtest.Dial(t, b.StreamAddress(t), "/")
		at := func(since time.Time) wire.Start {
			return wire.Start{Kind: wire.StartTime, Value: uint64(since.UnixMilli())}
		}
		for start, want := range map[wire.Start]uint64{
			{Kind: wire.StartFirst}: 0, {Kind: wire.StartOffset, Value: 600}: 600, {Kind: wire.StartNext}: 1200,
			at(second.Add(-time.Hour)): 0, at(second): 300, at(millisecond): 450, at(second.Add(time.Hour)): 1200,
		} {
			if got := c.Must(wire.ResolveOffset, coldEvents.name, start, 0).Start().Value; got != want {
				t.Errorf("%+v resolves to %d, want %d", start, got, want)
			}
		}
		f, stats := c.Must(wire.StreamStats, coldEvents.name), map[string]uint64{}
		for range f.Uint32() {
			name := f.Text()
			stats[name] = f.Uint64()
		}
		if stats["first_chunk_id"] != 0 || stats["committed_offset"] != 1199 {
			t.Errorf("statistics: %v", stats)
		}
		b.Connect(t).WantReady(coldEvents.name, b.end)
	})
}

func TestStoredOffsetsResumeInTheColdPartAfterAKill(t *testing.T) {
	b := startTieredBroker(t)
	b.setKey()
	resume := func(c *brokertest.Client, at int) *coldReader {
		c.Prefetch(2)
		return &coldReader{t: t, stream: coldEvents, at: at, next: deliveriesOf(c.NewConsumer(coldEvents.name, brokertest.ConsumerSpec{Tag: "audit"}), 2)}
	}
	overAMQP, c := b.Connect(t), streamtest.Dial(t, b.StreamAddress(t), "/")
	audit := resume(overAMQP, 0)
	b.publishTo(100)
	audit.readTo(17)
	overAMQP.WantReady(coldEvents.name, 100) // follows the acks
	overAMQP.Disconnect()
	c.Check(c.Send(wire.StoreOffset, "billing", coldEvents.name, uint64(72)))
	c.Must(wire.QueryOffset, "billing", coldEvents.name)
	b.publishTo(900)
	b.awaitCold()
	b.Kill()
	b.startOn(b.Dir, "--backup-to")

	stored := streamtest.Dial(t, b.StreamAddress(t), "/").Must(wire.QueryOffset, "billing", coldEvents.name).Uint64()
	if stored != 72 {
		t.Fatalf("the stored offset is %d, want 72", stored)
	}
	coldProtocols[0].open(t, b.Broker, coldEvents, coldQuery{offset: 73}).readTo(b.end)
	overAMQP = b.Connect(t)
	resume(overAMQP, 17).readTo(333)
	overAMQP.WantReady(coldEvents.name, b.end)
	overAMQP.Disconnect()
	resume(b.Connect(t), 333).readTo(b.end)
}

func TestSlowConsumersMissNothingWhenTheirStreamGetsLocalBytes(t *testing.T) {
	b := startTieredBroker(t)
	b.publishTo(600)
	var readers []*coldReader
	for _, p := range coldProtocols {
		readers = append(readers, p.open(t, b.Broker, coldEvents, coldQuery{window: 8}))
		if p.filters {
			readers = append(readers, p.open(t, b.Broker, coldEvents, coldQuery{window: 8, color: "green"}))
		}
	}
	readAllTo := func(end int) {
		for _, r := range readers {
			r.readTo(end)
		}
	}
	readAllTo(77)
	b.setKey()
	b.awaitCold()
	readAllTo(577)
	b.publishTo(1200) // overtakes them again
	b.awaitCold()
	readAllTo(b.end)
	if out := brokertest.Run(t, "attention", "--data", b.Dir); strings.Contains(out.Stdout, "overtaken") {
		t.Errorf("no message was lost, but attention says:\n%s", out.Stdout)
	}
}

// filesBelow returns the size and time of each file.
func filesBelow(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			files[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return files
}

func TestABadObjectPausesOnlyItsReader(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(t *testing.T, path string){
		"removed": func(t *testing.T, path string) { check(t, os.Remove(path)) },
		"damaged": func(t *testing.T, path string) {
			brokertest.EditFile(t, path, func(data []byte) { data[len(data)/2] ^= 1 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := startTieredBroker(t)
			b.setKey()
			for end := 300; end <= 1200; end += 300 {
				b.publishTo(end)
				b.awaitCold()
			}
			fragments, err := filepath.Glob(filepath.Join(b.bucket, "cold", "*", "*", "*", "0*"))
			check(t, err)
			sound, err := os.ReadFile(fragments[1])
			check(t, err)
			spoil(t, fragments[1])

			c := b.Connect(t)
			c.Prefetch(2 * b.end) // so no consumer needs to ack
			c.ConfirmMode()
			consume := func(from int) *coldReader {
				spec := brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": from}}
				return &coldReader{t: t, stream: coldEvents, at: from, next: deliveriesOf(c.NewConsumer(coldEvents.name, spec), 1<<20)}
			}
			paused, live := consume(0), consume(b.end)
			overStreams := streamtest.Dial(t, b.StreamAddress(t), "/")
			overStreams.Must(wire.Subscribe, uint8(1), coldEvents.name, wire.Start{Kind: wire.StartOffset, Value: endOfFragment(t, fragments[0])}, uint16(10), 0)
			brokertest.Eventually(t, "a warning", func() bool { return strings.Contains(b.Stderr.String(), "a consumer waits") })
			awaitPaused := func(overAMQP, overStreams int) {
				brokertest.Eventually(t, "the status of the consumers", func() bool {
					var subscriptions []jsonObject
					askLocally(t, b.Broker, http.MethodGet, "/api/stream/consumers", nil, &subscriptions)
					return strings.Count(fmt.Sprint(subscriptions), "paused") == overStreams &&
						strings.Count(b.Operate(t, "consumer", "ls"), "paused") == overAMQP+overStreams
				})
			}
			awaitPaused(1, 1)

			c.SendConfirmed("", coldEvents.name, coldEvents.publishing(b.end))
			overStreams.Must(wire.DeclarePublisher, uint8(0), "", coldEvents.name)
			overStreams.Publish(coldEvents.entries(b.end+1, b.end+2)...)
			b.end += 2
			live.readTo(b.end)
			if bodies, _ := overStreams.Read(coldEvents.name, uint64(b.end-1), 1, nil); bodies[0] != coldEvents.body(b.end-1) {
				t.Errorf("the live subscription got %.24q", bodies[0])
			}
			overStreams.Must(wire.Unsubscribe, uint8(0))
			consume(int(endOfFragment(t, fragments[1]))).readTo(b.end)

			check(t, os.WriteFile(fragments[1], sound, 0o600))
			paused.readTo(b.end)
			f, err := overStreams.Expect(wire.Deliver)
			check(t, err)
			f.Uint8()
			if chunk, _ := f.Chunk(); chunk.First != endOfFragment(t, fragments[0]) {
				t.Errorf("the paused subscription goes on at %d", chunk.First)
			}
			awaitPaused(0, 0)
		})
	}
}

func TestAStreamCopyNamesTheColdOffsetThatItCannotGet(t *testing.T) {
	b, to := startTieredBroker(t), brokertest.Start(t, t.TempDir(), withStreams...)
	b.setKey()
	b.publishTo(600)
	b.awaitCold()
	runs := filepath.Join(b.bucket, "cold")
	check(t, os.Rename(runs, runs+"-away"))
	args := []string{
		"move", coldEvents.name, "--streams", "--declare", "--from-url", b.URL, "--to-url", to.URL,
		"--from-stream", b.StreamAddress(t), "--to-stream", to.StreamAddress(t),
	}
	move := exec.CommandContext(t.Context(), brokertest.Binary(t), args...)
	out, _ := move.CombinedOutput()
	if said := string(out); move.ProcessState.ExitCode() != 1 || !strings.Contains(said, "offset 0") || !strings.Contains(said, "millrace attention") {
		t.Errorf("the command says %q", said)
	}
}

func endOfFragment(t *testing.T, path string) (offset uint64) {
	_, err := fmt.Sscanf(filepath.Base(path), "%d-", &offset)
	check(t, err)
	return offset
}

func TestARehearsalReadsTheColdPartAndWritesNothing(t *testing.T) {
	b := startTieredBroker(t)
	b.setKey()
	b.publishTo(900)
	b.awaitCold()
	b.awaitUploads()
	b.Finish(t)
	before, dir := filesBelow(t, b.bucket), filepath.Join(t.TempDir(), "data")
	if got := brokertest.Run(t, "restore", b.bucket, "--key-file", b.keys, "--data", dir); got.Code != 0 {
		t.Fatalf("restore: %+v", got)
	}
	b.startOn(dir, "--cold-from")
	coldProtocols[1].open(t, b.Broker, coldEvents, coldQuery{}).readTo(b.end)
	b.publishTo(1500)
	c := b.Connect(t)
	c.WantReady(coldEvents.name, b.end)
	_, err := c.QueueDelete(coldEvents.name, false, false, false)
	check(t, err)
	b.Finish(t)
	if after := filesBelow(t, b.bucket); !maps.Equal(before, after) {
		t.Errorf("the target has changed from\n%v\nto\n%v", before, after)
	}
}

func TestAOneOffBackupOfAColdStreamIsPartial(t *testing.T) {
	b := startTieredBroker(t)
	b.setKey()
	b.publishTo(900)
	b.awaitCold()
	backup, dir := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	wantRefusal := func(args ...string) {
		t.Helper()
		brokertest.Run(t, args...).WantRefusal(t, 1, "older stream messages", "continuous backup", "--partial")
	}
	wantRefusal("backup", backup, "--data", b.Dir)
	b.Finish(t)
	wantRefusal("backup", backup, "--data", b.Dir)
	check(t, os.RemoveAll(filepath.Join(b.Dir, "index")))
	wantRefusal("backup", backup, "--data", b.Dir)
	run(t, "backup", backup, "--data", b.Dir, "--partial")
	wantRefusal("restore", backup, "--data", dir)
	run(t, "restore", backup, "--data", dir, "--partial")
	b.startOn(dir, "--cold-from")
	coldProtocols[1].open(t, b.Broker, coldEvents, coldQuery{}).readTo(b.end)
}

// startColdShards starts a cluster whose sharded super stream has a cold part and some messages in each partition.
func startColdShards(t *testing.T, end int, flags ...string) shardedCluster {
	t.Helper()
	c := startShardedCluster(t, append([]string{"--backup-to", t.TempDir()}, flags...)...)
	setLocalBytes(t, c.Nodes[0].Broker, "events", "orders", coldLocal*coldEvents.size)
	conn := c.dial(t, 0)
	for i := range partitionCount {
		conn.Must(wire.DeclarePublisher, uint8(0), "", orders(i))
		for first := 0; first < end; first += 200 {
			conn.Publish(coldStream{orders(i), coldEvents.size}.entries(first, first+200)...)
		}
		conn.Must(wire.DeletePublisher, uint8(0))
	}
	for i := range partitionCount {
		awaitCold(t, c.Nodes[0].Broker, "events", orders(i), 2*coldLocal)
	}
	return c
}

func TestEachShardOfASuperStreamKeepsItsColdPartThroughAKill(t *testing.T) {
	const end = 600
	c := startColdShards(t, end, withoutHistory...)
	c.leaderOf(t, 0).Kill()
	c.AwaitGroups(t, shardCount+1)
	readColdShards(t, c, end)
}

func TestAShardedSuperStreamComesBackWithItsColdPartitions(t *testing.T) {
	const end = 600
	c := startColdShards(t, end)
	c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
	var done api.Undo
	untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/undo/events", map[string]any{"queue": "orders"}, &done)
	if done.Messages != end*partitionCount || !done.IsWhole() {
		t.Fatalf("the undo did %+v", done)
	}
	readColdShards(t, c, end)
}

func readColdShards(t *testing.T, c shardedCluster, end int) {
	t.Helper()
	for i := range partitionCount {
		conn := streamtest.Dial(t, c.Active()[0].StreamAddress(t), "events")
		conn.Must(wire.Subscribe, uint8(0), orders(i), wire.Start{Kind: wire.StartFirst}, uint16(0), 0)
		conn.Check(conn.Send(wire.Credit, uint8(0), uint16(1)))
		(&coldReader{t: t, stream: coldStream{orders(i), coldEvents.size}, next: chunksOf(conn, coldQuery{})}).readTo(end)
	}
}
