package logtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/wal"
)

// Run runs 'millrace log' in the test's process.
func Run(t *testing.T, args ...string) (code int, out, errOut string) { return run(t.Context(), args) }

// RunPlain is like [Run], but the command reads record by record, and makes no filters. That is the reference for the faster ways.
func RunPlain(t *testing.T, args ...string) (code int, out, errOut string) {
	return run(logscan.WithWorkers(t.Context(), 0), args)
}

func run(ctx context.Context, args []string) (code int, out, errOut string) {
	var o, e strings.Builder
	root := command.Root("test", tools.LogCommand(tools.Offline{}))
	code = command.Run(ctx, root, command.Streams{Out: &o, Err: &e}, append([]string{"log"}, args...))
	return code, o.String(), e.String()
}

// Ask answers a query as a broker's reader does. It returns the frames, with their bytes copied.
func Ask(ctx context.Context, data string, q *logquery.Query) (frames []logquery.Frame, err error) {
	err = tools.Reader(data, "test", tools.Offline{})(ctx, q, func(f logquery.Frame) error {
		f.Out = slices.Clone(f.Out)
		frames = append(frames, f)
		return nil
	})
	return frames, err
}

// Writer appends records to a log. Its virtual host has the id 1.
type Writer struct {
	t   testing.TB
	log *wal.Log
}

const segmentSize = 64 << 10

// Write returns a data folder whose log has small files, and begins by creating the virtual host "/".
func Write(t testing.TB, fill func(*Writer)) (data string) {
	return WriteWith(t, wal.Config{SegmentSize: segmentSize}, func(w *Writer) {
		w.Change(amqp.Table{"op": "vhost.create", "name": "/"})
		fill(w)
	})
}

// WriteWith returns a data folder whose log has only the records that fill appends.
func WriteWith(t testing.TB, config wal.Config, fill func(*Writer)) (data string) {
	data = t.TempDir()
	config.Dir = filepath.Join(data, "log")
	l, err := wal.Open(config)
	w := &Writer{t, l}
	w.must(err)
	w.must(l.Start())
	fill(w)
	w.must(l.SyncTo(t.Context(), l.Last()))
	w.must(l.Close())
	return data
}

func (w *Writer) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// Add appends a batch and returns its first LSN.
func (w *Writer) Add(build func(*segment.Batch)) (first segment.LSN) {
	w.t.Helper()
	var b segment.Batch
	build(&b)
	w.must(w.log.Append(&b, func(lsn segment.LSN) { first = lsn }))
	return first
}

// Change appends a topology record.
func (w *Writer) Change(c amqp.Table) segment.LSN {
	c["vhost"] = uint32(1)
	return w.Add(func(b *segment.Batch) { b.Append(segment.KindTopology, 0, 1, 0, c.Raw()) })
}

// Queue declares a durable queue.
func (w *Writer) Queue(name string) segment.QueueID {
	return segment.QueueID(w.Change(declaration(name)))
}

func declaration(queue string) amqp.Table {
	return amqp.Table{"op": "queue.declare", "name": queue, "durable": true, "exclusive": false, "auto_delete": false, "arguments": amqp.Table{}}
}

// DeleteQueue deletes a queue.
func (w *Writer) DeleteQueue(name string, id segment.QueueID) {
	w.Change(amqp.Table{"op": "queue.delete", "name": name, "id": int64(id)})
}

// Exchange declares a durable topic exchange.
func (w *Writer) Exchange(name string) {
	w.Change(amqp.Table{
		"op": "exchange.declare", "name": name, "type": "topic", "durable": true, "auto_delete": false, "internal": false, "arguments": amqp.Table{},
	})
}

// Publish appends a persistent message.
func (w *Writer) Publish(exchange, key, body string, to ...segment.QueueID) segment.LSN {
	return w.Add(func(b *segment.Batch) {
		b.BeginPublish(&segment.PublishHead{
			VHost: 1, Queues: to, Keys: amqp.MakeKeys(exchange, key), BodySize: len(body),
			Header: amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{DeliveryMode: amqp.Persistent}),
		})
		b.AppendBody([]byte(body))
		b.EndPublish()
	})
}

// Settle appends a settle record for one message.
func (w *Writer) Settle(queue segment.QueueID, reason segment.SettleReason, message segment.LSN) {
	w.Add(func(b *segment.Batch) {
		b.AppendSettle(0, 1, queue, reason, []segment.Range{{From: message, To: message}})
	})
}

// Compact compacts the first one or two files, and keeps the records that keep accepts.
func (w *Writer) Compact(files int, keep func(segment.LSN) bool) {
	w.must(w.log.SyncTo(w.t.Context(), w.log.Last()))
	for !w.log.Segments()[1].Sealed {
		runtime.Gosched()
	}
	live := func(r segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
		return queues, keep(r.LSN())
	}
	_, err := w.log.Compact(w.t.Context(), 1, w.log.Segments()[files-1].Last, live, func() error { return nil })
	w.must(err)
}

// Compressed returns a data folder whose first two files have been compacted into one that keeps all their messages, for queue 7.
func Compressed(t testing.TB) string {
	return WriteWith(t, wal.Config{SegmentSize: segmentSize}, func(w *Writer) {
		for i := 0; len(w.log.Segments()) < 3; i++ {
			w.Publish("", "q", fmt.Sprintf(`{"order": %d, "what": %q}`, i, strings.Repeat("the same ", 50)), 7)
		}
		w.Compact(2, func(segment.LSN) bool { return true })
	})
}

// Compacted returns a data folder whose first file has only one message of the queue "kept", and no topology. The queue "gone" existed
// at that time. If later is given, it replaces the entries of the later topology snapshots.
func Compacted(t testing.TB, later ...amqp.Table) (data string, kept segment.LSN) {
	entries := []amqp.Table{{"op": "vhost.create", "vhost": uint32(1), "name": "/"}}
	snapshot := func() []*segment.Batch {
		var payload []byte
		for _, e := range entries {
			payload = append(binary.LittleEndian.AppendUint32(payload, uint32(len(e.Raw()))), e.Raw()...)
		}
		var b segment.Batch
		b.Append(segment.KindTopologySnapshot, 0, 0, 0, payload)
		return []*segment.Batch{&b}
	}
	data = WriteWith(t, wal.Config{SegmentSize: segmentSize, Catalogue: snapshot}, func(w *Writer) {
		id, gone := w.Queue("kept"), w.Queue("gone")
		for i := 0; len(w.log.Segments()) < 4; i++ {
			if lsn := w.Publish("", "kept", strings.Repeat("\x00", 1000), id); i == 10 {
				kept = lsn
			}
			if i == 20 {
				w.DeleteQueue("gone", gone)
				c := declaration("kept")
				c["vhost"], c["id"] = uint32(1), int64(id)
				if entries = append(entries, c); later != nil {
					entries = later
				}
			}
		}
		w.Compact(1, func(lsn segment.LSN) bool { return lsn == kept })
		if !w.log.Segments()[0].MessagesOnly {
			t.Fatal("the compacted file has topology records")
		}
	})
	return data, kept
}
