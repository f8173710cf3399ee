package contract

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// BenchmarkEraseByID erases one message from the middle of a log of 20 GB, while a client waits for one confirm after another. It first
// waits for the look-up filters, which files get when they are a few minutes old. It needs 25 GB of disk space:
//
//	make bench PKG=./internal/e2e/contract BENCH=EraseByID ARGS="-benchtime 1x -timeout 30m"
func BenchmarkEraseByID(b *testing.B) {
	broker := brokertest.Start(b, b.TempDir(), "--retain-bytes=22GiB")
	run := func(args ...string) string {
		out, err := exec.CommandContext(b.Context(), brokertest.Binary(b), args...).CombinedOutput()
		if err != nil {
			b.Fatalf("%q: %v: %s", args, err, out)
		}
		return string(out)
	}
	writeHalf := func() {
		run("bench", "--url", broker.URL, "--persistent", "--window", "1000", "--size", "4096", "--messages", "2450000")
	}
	rewritten := func() []string {
		files, _ := filepath.Glob(filepath.Join(broker.Dir, "log", "*.old")) // the pattern is valid
		return files
	}
	c := broker.Connect(b)
	c.ConfirmMode()
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	writeHalf()
	c.SendConfirmed("", "orders", amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: "order-4711", Body: []byte("secret")})
	writeHalf()
	brokertest.EventuallyWithin(b, 15*time.Minute, "the look-up filters", func() bool {
		brokertest.LetRealTimePass(time.Second)
		filters, _ := filepath.Glob(filepath.Join(broker.Dir, "filters", "*")) // the pattern is valid
		return len(filters) >= len(brokertest.SegmentFiles(b, broker.Dir))-2
	})

	before, size, done := rewritten(), brokertest.LogBytes(b, broker.Dir), make(chan string, 1)
	var confirms []time.Duration
	b.ResetTimer()
	go func() {
		defer close(done)
		done <- run("erase", "--message-id", "order-4711", "--yes", "--data", broker.Dir)
	}()
	for len(done) == 0 && !b.Failed() {
		began := time.Now()
		c.SendConfirmed("", "orders", brokertest.Persistent("other"))
		confirms = append(confirms, time.Since(began))
	}
	b.StopTimer()
	if out := <-done; !strings.Contains(out, "Erased 1 message") {
		b.Fatal(out)
	}
	b.ReportMetric(float64(size)/1e9, "log-GB")
	b.ReportMetric(float64(len(rewritten())-len(before)), "files-rewritten")
	b.ReportMetric(float64(len(confirms)), "confirms")
	b.ReportMetric(float64(slices.Max(confirms).Milliseconds()), "longest-confirm-ms")
}
