package inspect_test

import (
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/logtest"
	"github.com/millrace-mq/millrace/wal"
)

// benchMessages times 1 KiB is what the benchmarks read; it fits into the memory of small machines. With -short, which only
// shows that they still run, it is less.
func benchMessages() int {
	if testing.Short() {
		return 1000
	}
	return 200_000
}

// writeBenchLog appends messages of 1 KiB that have a content type and eight headers.
func writeBenchLog(w *logtest.Writer) {
	const perBatch = 50
	for first := 0; first < benchMessages(); first += perBatch {
		w.Add(func(batch *segment.Batch) {
			for i := first; i < first+perBatch; i++ {
				headers := amqp.Table{"tenant": fmt.Sprintf("tenant-%d", i%100), "attempt": int32(i % 7)}
				for n := range 6 {
					headers[fmt.Sprintf("x-header-%d", n)] = fmt.Sprintf("value %d of %d", n, i)
				}
				properties := amqp.Properties{ContentType: "application/json", DeliveryMode: amqp.Persistent, Headers: headers, MessageID: fmt.Sprint("m", i)}
				body := fmt.Appendf(nil, `{"tenant":"tenant-%02d","note":"%978s","total":%d}`, i%100, "", 1000+i%1000)
				header := amqp.AppendHeader(nil, uint64(len(body)), &properties)
				batch.BeginPublish(&segment.PublishHead{
					VHost: 1, Queues: []segment.QueueID{segment.QueueID(1 + i%3)}, Header: header, BodySize: len(body),
					Keys: amqp.MakeKeys("orders", fmt.Sprintf("order.created.%d", i%50)),
				})
				batch.AppendBody(body)
				batch.EndPublish()
			}
		})
	}
}

// benchCommand runs a command repeatedly on one core, and reports the message bytes read per second.
func benchCommand(b *testing.B, args ...string) {
	b.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	data := logtest.WriteWith(b, wal.Config{}, writeBenchLog)
	b.SetBytes(int64(benchMessages()) * 1024)
	for b.Loop() {
		root := command.Root("test", tools.LogCommand(tools.Offline{}))
		streams := command.Streams{Out: io.Discard, Err: io.Discard}
		if code := command.Run(b.Context(), root, streams, append(append([]string{"log"}, args...), "--data", data)); code != 0 {
			b.Fatalf("exit code %d", code)
		}
	}
}

func BenchmarkLogStat(b *testing.B) { benchCommand(b, "stat") }

func BenchmarkLogCatHeader(b *testing.B) { benchCommand(b, "cat", "--header", "tenant=tenant-1000") }

func BenchmarkLogCatSelector(b *testing.B) {
	benchCommand(b, "cat", "--selector", "body.tenant = 'tenant-17' AND body.total > 1900")
}

func BenchmarkLogExplainWithoutFilters(b *testing.B) {
	benchCommand(b, "explain", "--message-id", "m500")
}

func BenchmarkLogCatWhere(b *testing.B) {
	benchCommand(b, "cat", "--where", `headers["tenant"] == "tenant-1000"`)
}

func BenchmarkLogSearch(b *testing.B) {
	for _, text := range []string{"3f2a19c4-95d5-65ef-66e7-dff9f98764da", "47114711", "value declined", "müller"} {
		b.Run(text, func(b *testing.B) { benchCommand(b, "search", text) })
	}
}

func BenchmarkLogCatJSON(b *testing.B) { benchCommand(b, "cat", "--json") }
