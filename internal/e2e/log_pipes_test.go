package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// savedLines saves a queue's messages with each command whose output can be imported, and returns the files. edits are pairs of old and new text.
func savedLines(t *testing.T, b *brokertest.Broker, queue string, edits ...string) (files []string) {
	for _, command := range []string{"log cat --json --queue", "log tail --json --queue", "log queue --json", "queue download"} {
		out := run(t, append(strings.Fields(command), queue, "--data", b.Dir)...)
		files = append(files, writeTestFile(t, command, strings.NewReplacer(edits...).Replace(out)))
	}
	return files
}

func TestImportedLinesGiveTheSameDeadLetter(t *testing.T) {
	t.Parallel()
	to := brokertest.Shared(t)
	from, err := brokertest.Launch(brokertest.Binary(t), t.TempDir()) // unlike Start, it also works if the shared broker is RabbitMQ
	check(t, err)
	t.Cleanup(func() { from.Finish(t) })
	old, now := from.Connect(t), to.Connect(t)
	old.Declare("dead", brokertest.QueueSpec{Durable: true})
	old.Declare("work", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	old.ConfirmMode()
	old.SendConfirmed("", "work", amqp.Publishing{
		DeliveryMode: 2, Priority: 3, CorrelationId: "\xff\x00", Timestamp: time.Unix(1e9, 0), ContentEncoding: "gzip", Body: []byte("\x1f\x8b"),
		Headers: amqp.Table{
			"short": int16(1), "long": int64(1767366245123456789), "float": float32(0.1), "double": 1.0, "price": amqp.Decimal{Scale: 2, Value: 1950},
			"at": time.Unix(1e9, 0), "bytes": []byte("abc"), "M\xfcller": "M\xfcller", "nested": []any{amqp.Table{"raw": []byte{0xff}}, nil},
		},
	})
	old.Must(old.Fetch("work").Reject(false))
	old.WantReady("dead", 1)
	old.Declare("barrier", brokertest.QueueSpec{Durable: true})
	files := savedLines(t, from, "dead", "1767366245123456789", "1767366245123456800", `"double":1.0`, `"double":1`) // as jq does
	want, queue := old.Fetch("dead"), now.Queue("again", brokertest.QueueSpec{Durable: true})
	for _, file := range files {
		run(t, "log", "import", file, "--url", to.URL, "--to-queue", queue)
		got := now.Fetch(queue)
		got.Acknowledger, got.DeliveryTag, got.Exchange = want.Acknowledger, want.DeliveryTag, want.Exchange
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %#v\nwant %#v", filepath.Base(file), got, want)
		}
	}
}

func TestImportNamesAWrongLineAndSendsNothing(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--max-message-size", "4KiB")
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	for want, line := range map[string]string{
		"malformed JSON":        `{"queue":"q",body:"x"}`,
		"--to-queue":            `{"body":"x"}`,
		"no queue":              `{"queue":"missing","body":"x"}`,
		"no exchange":           `{"exchange":"missing","body":"x"}`,
		"several virtual hosts": `{"vhost":"other","queue":"q","body":"x"}`,
		"was deleted":           `{"vhost":"/","vhost_deleted":true,"queue":"q","body":"x"}`,
		"message size":          `{"queue":"q","body":"` + strings.Repeat("x", 5000) + `"}`,
		"user_id":               `{"queue":"q","body":"x","properties":{"user_id":"ann"}}`,
	} {
		good := strings.Repeat(`{"queue":"q","body":"good"}`+"\n", 2000)
		brokertest.Run(t, "log", "import", writeTestFile(t, "in", good+line+"\n"+good), "--url", b.URL).WantRefusal(t, 1, "line 2001: ", want)
	}
	brokertest.Run(t, "log", "import", "-", "--url", b.URL).WantRefusal(t, 1, "empty")
	brokertest.Run(t, "log", "import", "-", "--lines", "--url", b.URL).WantRefusal(t, 2, "--to-queue")
	c.WantReady("q", 0)
}

func TestImportPublishesPlainLinesFromAPipe(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	queue := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Bind(queue, queue, "amq.direct", nil)
	for _, route := range [][]string{{"--to-queue", queue}, {"--to-exchange", "amq.direct", "--to-key", queue}} {
		cmd := exec.Command(brokertest.Binary(t), append([]string{"log", "import", "-", "--lines", "--url", b.URL}, route...)...)
		cmd.Stdin = strings.NewReader("{\"body\":1}\r\n\n two ")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if d := c.WantBodies(queue, `{"body":1}`, " two ")[0]; d.DeliveryMode != amqp.Persistent || d.RoutingKey != queue {
			t.Errorf("%q: %+v", route, d)
		}
	}
}

func TestImportedLinesFollowCopiesAndDeduplicationOnlyAsPublished(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	brokertest.UseHeader(t, b.Dir, "x-sequence")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", "q", amqp.Publishing{DeliveryMode: 2, Headers: amqp.Table{"BCC": []any{"audit"}, "x-producer": "shop", "x-sequence": 1}})
	c.Declare("audit", brokertest.QueueSpec{Durable: true})
	files := savedLines(t, b, "q")
	for _, contents := range files[2:] {
		b.Operate(t, "log", "import", contents)
	}
	c.WantReady("audit", 0)
	if got := brokertest.Run(t, "log", "import", files[0], "--url", b.URL); got.Code != 0 || !strings.Contains(got.Stderr, "may drop 1 message") {
		t.Errorf("%+v", got)
	}
	c.WantReady("q", 3)
	c.WantReady("audit", 1)
}

func TestImportedLinesWaitUntilTheyAreDue(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	b.Operate(t, "log", "import", "--declare", writeTestFile(t, "new",
		`{"queue":"q","body":"later","properties":{"delivery_mode":2,"headers":{"x-opt-delivery-delay":3600000}}} {"queue":"q","body":"now"}`))
	for _, file := range savedLines(t, b, "q") {
		b.Operate(t, "log", "import", file)
	}
	all := b.Operate(t, "queue", "download", "q")
	if ready := b.Connect(t).Ready("q"); ready != 5 || strings.Count(all, "later") != 5 {
		t.Errorf("%d messages are ready:\n%s", ready, all)
	}
}

func TestRemoteStatCountsWhatTheUserMayRead(t *testing.T) {
	t.Parallel()
	b, _, address := startWithPayroll(t)
	stat := func(source string) string {
		return run(t, "log", "stat", "--kind", "publish", "--by", "queue,key,time", "--bucket", "1h", "-n", "5", source)
	}
	if local, remote := stat("--data="+b.Dir), stat("--url=http://guest:guest@"+address); local != remote || !strings.Contains(local, "payroll") {
		t.Errorf("local:\n%s\nremote:\n%s", local, remote)
	}
	if got := run(t, "log", "stat", "--url", "http://clerk:secret@"+address); !strings.Contains(got, "; 1 message, 16 bytes") ||
		strings.Contains(got, "payroll") || strings.Contains(got, "topology") {
		t.Errorf("the clerk sees:\n%s", got)
	}
}

func TestPipesOfTheManual(t *testing.T) {
	lane.Nightly(t, "needs DuckDB")
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	for _, queue := range []string{"orders", "billing", "shipping", "dead"} {
		c.Declare(queue, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	}
	const large = int64(1767366245123456789)
	for body, tenant := range map[string]string{`{"total":10.5}`: "north", `{"total":20,"currency":"USD"}`: "north", `{"total":5,"currency":"USD"}`: "south"} {
		c.SendConfirmed("", "orders", amqp.Publishing{DeliveryMode: 2, Body: []byte(body), Headers: amqp.Table{"tenant": tenant, "id": large}})
	}
	c.SendConfirmed("", "shipping", brokertest.Persistent("parcel"))
	c.Must(c.Fetch("shipping").Reject(false))
	c.WantReady("dead", 1)

	page, err := os.ReadFile("../../docs/reference/pipes.md")
	check(t, err)
	queried := false
	for _, example := range regexp.MustCompile("```sh\n([^`]+)```\n\n((?:    .+\n)*)").FindAllStringSubmatch(string(page), -1) {
		script := fmt.Sprintf("millrace() { MILLRACE_DATA=%q %q \"$@\"; }\n%s", b.Dir, brokertest.Binary(t), example[1])
		out, err := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", script).CombinedOutput()
		want := strings.ReplaceAll(example[2], "    ", "")
		if err != nil || want != "" && strings.ReplaceAll(string(out), "\r", "") != want {
			t.Fatalf("%s%v: %s", example[1], err, out)
		}
		queried = queried || want != "" && strings.Contains(example[1], "duckdb")
	}
	repaired, retried := c.WantBodies("billing", `{"total":10.5,"currency":"EUR"}`)[0], c.WantBodies("shipping", "parcel")[0]
	if !queried || repaired.Headers["id"] != large || retried.Headers["tenant"] != "north" {
		t.Errorf("DuckDB ran: %t; headers %v and %v", queried, repaired.Headers, retried.Headers)
	}
	c.WantBodies("numbers", "1", "2", "3")
}
