package tools_test

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/wal"
)

// compactedLog is a data folder whose first file tells of messages only, as the queue "kept" still holds them. The queue
// "gone" was there at the time.
func compactedLog(t *testing.T) (data string, kept segment.LSN) {
	t.Helper()
	return compactedLogWith(t, nil)
}

// compactedLogWith is compactedLog whose later topology snapshots have these entries, unless they are nil.
func compactedLogWith(t *testing.T, later []amqp.Table) (data string, kept segment.LSN) {
	t.Helper()
	data = t.TempDir()
	queueOf := func(name string) amqp.Table {
		return amqp.Table{
			"op": "queue.declare", "vhost": uint32(1), "name": name, "durable": true, "exclusive": false, "auto_delete": false,
			"arguments": amqp.Table{},
		}
	}
	entries := []amqp.Table{{"op": "vhost.create", "vhost": uint32(1), "name": "/"}}
	var catalogue segment.Batch
	l, err := wal.Open(wal.Config{Dir: filepath.Join(data, "log"), SegmentSize: 64 << 10, Catalogue: func() []*segment.Batch {
		catalogue.Reset()
		var payload []byte
		for _, e := range entries {
			payload = append(binary.LittleEndian.AppendUint32(payload, uint32(len(e.Raw()))), e.Raw()...)
		}
		catalogue.Append(segment.KindTopologySnapshot, 0, 0, 0, payload)
		return []*segment.Batch{&catalogue}
	}})
	if err == nil {
		err = l.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	add := func(build func(*segment.Batch)) (first segment.LSN) {
		var b segment.Batch
		build(&b)
		if err := l.Append(&b, func(lsn segment.LSN) { first = lsn }); err != nil {
			t.Fatal(err)
		}
		return first
	}
	change := func(c amqp.Table) segment.LSN {
		return add(func(b *segment.Batch) { b.Append(segment.KindTopology, 0, 1, 0, c.Raw()) })
	}
	id, gone := change(queueOf("kept")), change(queueOf("gone"))
	for i := 0; len(l.Segments()) < 4; i++ {
		lsn := add(func(b *segment.Batch) {
			b.BeginPublish(segment.PublishHead{
				VHost: 1, Queues: []segment.QueueID{segment.QueueID(id)}, Keys: amqp.MakeKeys("", "kept"), BodySize: 1000,
				Header: amqp.AppendHeader(nil, 1000, &amqp.Properties{DeliveryMode: amqp.Persistent}),
			})
			b.AppendBody(make([]byte, 1000))
			b.EndPublish()
		})
		if i == 10 {
			kept = lsn
		}
		if i == 20 {
			change(amqp.Table{"op": "queue.delete", "vhost": uint32(1), "name": "gone", "id": int64(gone)})
			c := queueOf("kept")
			c["id"] = int64(id)
			if entries = append(entries, c); later != nil {
				entries = later
			}
		}
	}
	if err := l.SyncTo(t.Context(), l.Last()); err != nil {
		t.Fatal(err)
	}
	for !l.Segments()[1].Sealed {
		runtime.Gosched()
	}
	one := func(r segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
		return queues, r.LSN() == kept
	}
	if _, err := l.Compact(t.Context(), 1, l.Segments()[0].Last, one, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if !l.Segments()[0].MessagesOnly {
		t.Fatal("the file tells of the topology")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return data, kept
}

// Compaction keeps what queues hold, and nothing of the topology of the time. Queues that hold messages of it are known all the
// same, and what is not known any more is said.
func TestPastOfACompactedFileIsToldByTheNextCatalogue(t *testing.T) {
	data, kept := compactedLog(t)
	at := fmt.Sprint(kept)
	code, out, errOut := log(t, "queue", "kept", "--at", at, "--data", data)
	if code != 0 || !strings.Contains(out, "1 message") || !strings.Contains(out, "may be missing if they were published before") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
	code, _, errOut = log(t, "queue", "gone", "--at", at, "--data", data)
	if code == 0 || !strings.Contains(errOut, "only covers queues that still existed at record") {
		t.Errorf("exit code %d: %s", code, errOut)
	}
	code, out, errOut = log(t, "explain", at, "--data", data)
	if code != 0 || !strings.Contains(out, "kept") || !strings.Contains(out, "the original bindings are no longer in the log") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
	if code, out, errOut = log(t, "queue", "kept", "--data", data); code != 0 {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
}
