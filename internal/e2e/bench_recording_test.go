package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// shopRecording is the data folder of a running broker, with the awkward things that real traffic has.
type shopRecording struct {
	site                 *brokertest.Site
	folder, archive      string
	published, delivered uint64
}

func recordShop(t *testing.T) *shopRecording {
	t.Helper()
	site := brokertest.StartSite(t, nil)
	brokertest.UseHeader(t, site.Millrace.Dir, "x-sequence")
	brokertest.UseHeader(t, site.Millrace.Dir, "x-transaction-id")
	r := &shopRecording{site: site, folder: site.Millrace.Dir, archive: filepath.Join(t.TempDir(), "shop.archive")}
	c := site.Connect(t, "/")
	c.ConfirmMode()
	queue := func(name, exchange, key string, args amqp.Table) {
		_, err := c.QueueDeclare(name, true, false, false, false, args)
		c.Must(err)
		c.Bind(name, key, exchange, nil)
	}
	exchange := func(name, kind string, args amqp.Table) {
		c.Must(c.ExchangeDeclare(name, kind, true, false, false, false, args))
	}
	send := func(deliveries uint64, exchange, key string, m amqp.Publishing) {
		m.DeliveryMode = amqp.Persistent
		c.SendConfirmed(exchange, key, m)
		r.published, r.delivered = r.published+1, r.delivered+deliveries
	}
	exchange("shop", "topic", amqp.Table{"alternate-exchange": "amq.fanout"})
	exchange("hashed", "x-consistent-hash", nil)
	exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "direct"})
	c.Must(c.ExchangeBind("shop", "order.#", "amq.topic", false, nil))
	c.Must(c.ExchangeBind("amq.topic", "order.x", "amq.direct", false, nil))
	queue("orders", "shop", "order.*", amqp.Table{"x-queue-type": "quorum"})
	queue("journal", "shop", "order.*", amqp.Table{"x-queue-type": "stream"})
	queue("rest", "amq.fanout", "", amqp.Table{"x-max-priority": 5})
	queue("dead", "amq.direct", "brief", nil)
	queue("brief", "shop", "brief", amqp.Table{"x-message-ttl": 1, "x-max-length": 1, "x-dead-letter-exchange": "amq.direct"})
	queue("once", "shop", "once", amqp.Table{"x-message-deduplication": true})
	queue("left", "hashed", "1", nil)
	queue("right", "hashed", "1", nil)
	queue("due", "later", "k", nil)

	send(2, "amq.direct", "order.x", amqp.Publishing{Body: []byte("first order"), MessageId: "m1", Headers: amqp.Table{"tenant": "t1"}})
	for range 2 { // subscribers come and go
		q, err := c.QueueDeclare("", false, true, true, false, nil)
		c.Must(err)
		c.Bind(q.Name, "order.*", "shop", nil)
		send(3, "shop", "order.new", amqp.Publishing{Body: make([]byte, 200_000), UserId: "guest"})
		send(1, "", q.Name, amqp.Publishing{})
		_, err = c.QueueDelete(q.Name, false, false, false)
		c.Must(err)
	}
	for i := range 5 {
		send(1, "shop", "other", amqp.Publishing{Priority: uint8(i), Expiration: "60000"})
		send(1, "shop", "brief", amqp.Publishing{})
		send(1, "hashed", fmt.Sprint(i), amqp.Publishing{})
		send(1, "shop", "once", amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": fmt.Sprint(i)}})
		send(1, "", "orders", amqp.Publishing{Headers: amqp.Table{"x-producer": "p", "x-sequence": i + 1}})
	}
	send(3, "", "left", amqp.Publishing{Headers: amqp.Table{"CC": []any{"right"}, "BCC": []any{"rest"}}})
	send(1, "later", "k", amqp.Publishing{Headers: amqp.Table{"x-delay": 1}})
	send(1, "", "left", amqp.Publishing{Headers: amqp.Table{"x-opt-delivery-delay": 3_600_000}})
	transaction := amqp.Publishing{Headers: amqp.Table{"x-transaction-id": "t", "x-transaction-check": "right"}}
	send(1, "", "left", transaction)
	c.SendConfirmed("amq.transaction", "commit", transaction)
	send(0, "amq.topic", "unbound", amqp.Publishing{})
	c.Bind("rest", "unbound", "amq.topic", nil)
	_, err := c.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	c.Must(err)
	send(1, "", "left", amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"})
	brokertest.Eventually(t, "the broker's copies", func() bool { return c.Ready("dead") == 5 && c.Ready("due") == 1 })
	brokertest.LogCommand(t, r.folder, "export", "-o", r.archive)
	return r
}

// playRecording runs the benchmark, which must find no fault.
func playRecording(t *testing.T, path string, args ...string) load.Result {
	t.Helper()
	got := brokertest.Run(t, append([]string{"bench", "--json", "--recording", path}, args...)...)
	var run struct{ Results []load.Result }
	if err := json.Unmarshal([]byte(got.Stdout), &run); err != nil || got.Code != 0 {
		t.Fatalf("%v: code %d: %s%s", args, got.Code, got.Stderr, got.Stdout)
	}
	return run.Results[len(run.Results)-1]
}

func wantRecordingRefused(t *testing.T, text, path string, args ...string) {
	t.Helper()
	got := brokertest.Run(t, append([]string{"bench", "--recording", path}, args...)...)
	if got.Code == 0 || !strings.Contains(strings.Join(strings.Fields(got.Stderr), " "), text) {
		t.Errorf("%s %v: code %d, want a refusal with %q: %s", path, args, got.Code, text, got.Stderr)
	}
}

func flagsForSite(s *brokertest.Site, vhost string, more ...string) []string {
	return append([]string{"--url", s.URL(vhost), "--api-url", "http://" + s.HTTP}, more...)
}

// playOn plays the recording in several ways. Each run also shows that the one before has left the virtual host empty.
func (r *shopRecording) playOn(t *testing.T, target *brokertest.Site) {
	t.Helper()
	target.AddVHost(t, "trial")
	thrice := fmt.Sprint("--messages ", 3*r.published)
	for _, test := range []struct {
		path, args string
		times      uint64
	}{
		{r.folder, "--speed 10x", 1},
		{r.archive, "--flat-out", 1},
		{r.folder, "--flat-out --backlog " + thrice, 3},
		{r.folder, "--rate 2000 --producers 4 --consumers 30 --queue-arg x-queue-type=quorum " + thrice, 3},
	} {
		got := playRecording(t, test.path, flagsForSite(target, "trial", strings.Fields(test.args)...)...)
		if got.Delivered != test.times*r.delivered || got.Phase == "" && (got.Published != test.times*r.published || got.EndToEnd == nil) {
			t.Errorf("%s: want %d times %d messages and %d deliveries: %+v", test.args, test.times, r.published, r.delivered, got)
		}
		if notes := strings.Join(got.Unchecked, "\n"); !strings.Contains(notes, "6 messages left out") || !strings.Contains(notes, "user_id") {
			t.Errorf("%s: the notes are:\n%s", test.args, notes)
		}
	}
	c := target.Connect(t, "trial")
	c.Bind(c.Declare("foreign", brokertest.QueueSpec{Durable: true}), "#", "amq.topic", nil)
	wantRecordingRefused(t, `is not empty: it has the queue "foreign"`, r.folder, flagsForSite(target, "trial")...)
	r.site.AddVHost(t, "trial")
	wantRecordingRefused(t, "belongs to another broker", r.folder, "--url", target.URL("trial"), "--api-url", "http://"+r.site.HTTP)
	wantRecordingRefused(t, "--api-url", r.folder, "--url", target.URL("trial"))
	c.WantReady("foreign", 0)
}

func TestBenchRecordingOnMillrace(t *testing.T) {
	t.Parallel()
	r, target := recordShop(t), brokertest.StartSite(t, nil)
	r.playOn(t, target)
	first := strings.Join(brokertest.LogCommand(t, target.Millrace.Dir, "cat", "--kind", "publish", "-n", "1", "--json"), "")
	for _, want := range []string{`"exchange":"amq.direct"`, `"routing_key":"order.x"`, `"tenant":"t1"`, `"message_id":"m1"`, `"body":"first order"`} {
		if !strings.Contains(first, want) {
			t.Errorf("no %s in %s", want, first)
		}
	}
	target.Put(t, "/api/policies/%2F/short", map[string]any{"pattern": ".", "definition": map[string]int{"max-length": 1}})
	wantRecordingRefused(t, "sets max-length", r.folder, flagsForSite(target, "/")...)
}

func TestBenchRecordingOnRabbitMQ(t *testing.T) {
	home := brokertest.NeedsRabbitMQ(t)
	recordShop(t).playOn(t, brokertest.StartRabbitMQSite(t, home, brokertest.NewAuthority(t)))
}

func TestBenchRecordingIsRefusedBeforeAnyConnection(t *testing.T) {
	t.Parallel()
	url := "--url=amqp://" + brokertest.Serve(t, func(net.Conn) { t.Error("the benchmark has connected") })
	r, dir := recordShop(t), t.TempDir()
	r.site.AddVHost(t, "other")
	wantRecordingRefused(t, "is empty", r.folder, url, "--vhost", "other")
	c := r.site.Connect(t, "other")
	c.ConfirmMode()
	c.SendConfirmed("", c.Declare("q", brokertest.QueueSpec{Durable: true}), brokertest.Persistent("x"))
	wantRecordingRefused(t, "choose one with --vhost", r.folder, url)
	wantRecordingRefused(t, "is empty", r.archive, url, "--to", "2001-01-01")
	wantRecordingRefused(t, "not a data folder", dir, url)
	for _, flag := range []string{"--size=5", "--publish-only", "--protocol=stream", "--speed=0", "--queue-arg=x-max-length=1", "--auto-ack"} {
		name, _, _ := strings.Cut(flag, "=")
		wantRecordingRefused(t, name, r.folder, url, "--vhost", "/", flag)
	}

	whole, err := os.ReadFile(r.archive)
	check(t, err)
	flipped := slices.Clone(whole)
	flipped[len(whole)/2] ^= 1
	for name, data := range map[string][]byte{"void": nil, "cut": whole[:len(whole)-5], "flipped": flipped} {
		check(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		wantRecordingRefused(t, name+": ", filepath.Join(dir, name), url)
	}
	r.site.Millrace.Stop()
	check(t, os.CopyFS(filepath.Join(dir, "log"), os.DirFS(filepath.Join(r.folder, "log"))))
	brokertest.EditFile(t, brokertest.FirstSegment(t, dir), func(data []byte) { data[bytes.Index(data, []byte("first order"))] ^= 1 })
	wantRecordingRefused(t, "is damaged", dir, url, "--vhost", "/")
}

func TestBenchRecordingStartsNoBridge(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	remote := brokertest.Serve(t, func(net.Conn) { calls.Add(1) })
	r := recordShop(t)
	r.site.SetParameter(t, "shovel", "/", "out", map[string]any{
		"src-uri": "amqp://", "src-queue": "orders", "dest-uri": "amqp://" + remote, "dest-queue": "orders", "reconnect-delay": 3600,
	})
	brokertest.Eventually(t, "the shovel to connect", func() bool { return calls.Load() > 0 })
	r.site.Millrace.Stop()
	before, files := calls.Load(), brokertest.DescribeFiles(t, r.folder)
	playRecording(t, r.folder, "--rate", "200")
	if calls.Load() != before || brokertest.DescribeFiles(t, r.folder) != files {
		t.Errorf("the shovel has connected %d more times, or the recording has changed", calls.Load()-before)
	}
}

func TestBenchRecordingThroughInterruptions(t *testing.T) {
	t.Parallel()
	r, target := recordShop(t), brokertest.StartSite(t, nil)
	proxy := brokertest.StartProxy(t, target.AMQP)
	firsts := func() int {
		return len(brokertest.LogCommand(t, target.Millrace.Dir, "cat", "--body", "first order", "--json"))
	}
	for _, test := range []struct {
		args, says string
		disturb    func(*proc.Process)
		code       int
	}{
		{"--speed 0.000001x", "interrupted", func(p *proc.Process) { p.Signal(syscall.SIGINT) }, 130},
		{"--speed 0.000001x", "disconnected", func(*proc.Process) { proxy.Cut() }, 1},
		{"--rate 300 --duration 3s --reconnect", "outage", func(*proc.Process) { proxy.Cut() }, 0},
	} {
		before := firsts()
		args := []string{"bench", "--recording", r.folder, "--url", "amqp://" + proxy.Address, "--api-url", "http://" + target.HTTP}
		p := brokertest.StartProcess(t, exec.Command(brokertest.Binary(t), append(args, strings.Fields(test.args)...)...))
		brokertest.Eventually(t, "the first message", func() bool { return firsts() > before })
		test.disturb(p)
		if code := p.Wait(time.Minute); code != test.code || !strings.Contains(p.Output.String(), test.says) {
			t.Fatalf("%s: code %d", test.args, code)
		}
		var queues []any
		check(t, target.Request("GET", "/api/queues", nil, &queues))
		if len(queues) > 0 {
			t.Fatalf("%s has left %d queues", test.args, len(queues))
		}
	}
}

func TestBenchRecordingOfOtherProtocols(t *testing.T) {
	t.Parallel()
	mqtt := brokertest.FreeAddress(t, "127.0.0.1")
	b := brokertest.Start(t, t.TempDir(), "--stream", "127.0.0.1:0", "--mqtt", mqtt)
	benchJSON(t, "--messages", "50", "--protocol", "stream", "--url", b.URL, "--stream-address", b.StreamAddress(t), "--queue-name", "bundles")
	benchJSON(t, "--messages", "50", "--protocol", "amqp1", "--url", b.URL)
	benchJSON(t, "--messages", "50", "--protocol", "amqp010", "--url", b.URL)
	benchJSON(t, "--messages", "50", "--protocol", "mqtt", "--qos", "1", "--url", "mqtt://"+mqtt)
	if got := playRecording(t, b.Dir, "--flat-out"); got.Published != 200 || got.Delivered != 200 {
		t.Errorf("got %+v", got)
	}
}

func TestBenchRecordingOfAGroup(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartGroups(t, 3, 2)
	addGroupHosts(t, cluster.Nodes[0], 2)
	leader := cluster.Node(cluster.AwaitGroups(t, 2)[1].Leader)
	storeInHost(t, leader, hostOfGroup(1))
	for _, args := range [][]string{nil, {"--vhost", hostOfGroup(1)}} {
		if got := playRecording(t, leader.Dir, args...); got.Delivered == 0 {
			t.Errorf("got %+v", got)
		}
	}
}

// Mapped files do not count, as with a broker's limit: the kernel can evict them.
func TestBenchRecordingOfTenTimesTheMemoryLimit(t *testing.T) {
	t.Parallel()
	const limit, size = 32 << 20, 16 << 10
	b := brokertest.Start(t, t.TempDir(), "--sync", "os")
	benchJSON(t, "--url", b.URL, "--publish-only", "--persistent", "--queues", "4", "--size", fmt.Sprint(size), "--messages", fmt.Sprint(10*limit/size))
	flags := []string{"--sync", "os"}
	if !brokertest.RaceEnabled { // the race detector multiplies memory use
		flags = append(flags, "--memory-limit", fmt.Sprint(limit>>20, "MiB"))
	}
	target := brokertest.StartSite(t, nil, flags...)
	args := append([]string{"bench", "--recording", b.Dir, "--flat-out"}, flagsForSite(target, "/")...)
	cmd := exec.Command(brokertest.Binary(t), args...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2") // each CPU has a reader with its buffers
	p := brokertest.StartProcess(t, cmd)
	peak := 0
	brokertest.EventuallyWithin(t, 3*time.Minute, "the end of the run", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID())) // the process may have ended
		_, rest, _ := strings.Cut(string(status), "RssAnon:")
		var kib int
		_, _ = fmt.Sscan(rest, &kib)
		peak = max(peak, kib<<10)
		return !p.Running()
	})
	t.Logf("the generator took %d MiB", peak>>20)
	if code := p.Wait(time.Second); code != 0 || peak == 0 || peak > limit && !brokertest.RaceEnabled {
		t.Errorf("code %d, and a peak of %d bytes", code, peak)
	}
}
