package millracetest_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/millracetest"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect leaves its connection open, as a careless test would.
func connect(t testing.TB, b *millracetest.Broker) *amqp.Channel {
	t.Helper()
	conn, err := amqp.Dial(b.URL)
	check(t, err)
	ch, err := conn.Channel()
	check(t, err)
	return ch
}

// carry sends messages that cannot be compressed through a queue, one at a time.
func carry(t testing.TB, ch *amqp.Channel, queue string, count, size int) {
	t.Helper()
	_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
	check(t, err)
	deliveries, err := ch.Consume(queue, "", false, true, false, false, nil)
	check(t, err)
	body := make([]byte, size)
	for range count {
		rand.Read(body)
		check(t, ch.Publish("", queue, false, false, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}))
		got := brokertest.Await(t, "a delivery", deliveries).Value
		if !bytes.Equal(got.Body, body) {
			t.Fatalf("a message of %d bytes did not come back", size)
		}
		check(t, got.Ack(false))
	}
}

func wantOverview(t *testing.T, b *millracetest.Broker) {
	t.Helper()
	if response := apitest.Do(t, "GET", b.HTTPURL+"/api/overview", nil); response.StatusCode != http.StatusOK {
		t.Errorf("the API answers %s", response.Status)
	}
}

// diskUse counts each file's length or its blocks, whichever is more.
func diskUse(folder string) (bytes int64) {
	_ = filepath.Walk(folder, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // the broker removes files meanwhile
			bytes += max(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
		}
		return nil
	})
	return bytes
}

func TestParallelBrokersShareNothing(t *testing.T) {
	for i := range 8 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			b := millracetest.Start(t)
			t.Parallel()
			carry(t, connect(t, b), "orders", 10, 100)
		})
	}
}

func TestBrokerTakesUnder10MB(t *testing.T) {
	b := millracetest.Start(t)
	ch := connect(t, b)
	small := func() bool { return diskUse(b.Data) < 10e6 }
	for i := range 100 {
		carry(t, ch, fmt.Sprint("orders-", i), 40, 1000)
		if !small() {
			t.Fatalf("%d bytes after %d queues", diskUse(b.Data), i+1)
		}
	}
	carry(t, ch, "largest", 2, 16<<20)
	for _, size := range []int{10 << 10, 130 << 10, 1 << 20} {
		carry(t, ch, fmt.Sprint("burst-", size), 16<<20/size, size)
		brokertest.Eventually(t, "consumed messages to leave the disk", small)
	}
}

func TestNearlyFullDiskBlocksNoPublisher(t *testing.T) {
	brokertest.SkipIfShort(t)
	disk := smalldisk.New(t, smalldisk.Ext4)
	disk.Fill(10e6)
	t.Setenv("TMPDIR", disk.Folder)
	conn, err := amqp.Dial(millracetest.Start(t).URL)
	check(t, err)
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 1000))
	ch, err := conn.Channel()
	check(t, err)
	carry(t, ch, "orders", 400, 10_000)
	if len(blocked) > 0 {
		t.Error("the publisher was blocked")
	}
	carry(t, ch, "more than the disk holds", 1500, 10_000)
}

func TestCloseLeavesNothingBehind(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	process := func() string { return fmt.Sprint(debug.SetMemoryLimit(-1), runtime.GOMAXPROCS(0), os.Environ()) }
	before, outer := process(), t
	t.Run("with open connections", func(t *testing.T) {
		b := millracetest.Start(t)
		carry(t, connect(t, b), "orders", 100, 10_000)
		wantOverview(t, b)
		address, err := url.Parse(b.MQTTURL)
		check(t, err)
		mqtttest.DialClient(outer, address.Host, mqtt.V5, brokertest.Timeout).Connect("meter")
	})
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("left on disk: %v", left)
	}
	if process() != before {
		t.Error("a setting of the process has changed")
	}
	var stacks strings.Builder
	defer func() {
		if t.Failed() {
			t.Log(&stacks)
		}
	}()
	brokertest.Eventually(t, "the goroutines to end", func() bool {
		stacks.Reset()
		check(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		return runtime.NumGoroutine() == 2 // the main one and this test
	})
}

func TestOptionsSetTheLoginAndKeepAFolder(t *testing.T) {
	data := t.TempDir()
	own := func(cfg *server.Config) {
		cfg.Data, cfg.HTTPPathPrefix, cfg.First = data, "mq", server.FirstStart{User: "ann", Password: "p@ss/word", VHost: "/shop"}
	}
	b := millracetest.Start(t, own)
	carry(t, connect(t, b), "orders", 1, 1)
	wantOverview(t, b)
	check(t, b.Close())
	_, err := connect(t, millracetest.Start(t, own)).QueueDeclarePassive("orders", true, false, false, false, nil)
	check(t, err)
}

func TestFailedOpenLeavesNoFolder(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	_, err := millracetest.Open(func(cfg *server.Config) { cfg.Definitions = "missing.json" })
	if left, _ := os.ReadDir(os.TempDir()); err == nil || len(left) > 0 {
		t.Errorf("error %v, left on disk: %v", err, left)
	}
}

// BenchmarkStart measures the time until a new broker has delivered its first message.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		broker := millracetest.Start(b)
		carry(b, connect(b, broker), "orders", 1, 100)
		b.StopTimer()
		b.ReportMetric(float64(diskUse(broker.Data))/1e6, "disk-MB")
		check(b, broker.Close())
		b.StartTimer()
	}
}
