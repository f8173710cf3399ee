package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	amqp10 "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/logquery"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

var withStreams = []string{"--stream", "127.0.0.1:0"}

// useGoStreamClient publishes with each codec to a super stream's partition, and reads that as its single active consumer.
func useGoStreamClient(t *testing.T, address string, c *brokertest.Client) {
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + address + "/%2f"))
	c.Must(err)
	defer env.Close()
	c.Must(env.DeclareSuperStream("orders", stream.NewPartitionsOptions(2)))
	route, err := env.QueryRoute("orders", "1")
	c.Must(err)

	var with stream.Compression
	want := streamtest.Bodies(0, 100)
	for i, codec := range []stream.Compression{with.None(), with.Gzip(), with.Snappy(), with.Lz4(), with.Zstd()} {
		p, err := env.NewProducer(route[0], stream.NewProducerOptions().SetSubEntrySize(7).SetCompression(codec))
		c.Must(err)
		confirms := p.NotifyPublishConfirmation()
		var batch []message.StreamMessage
		for _, body := range want[20*i : 20*i+20] {
			batch = append(batch, amqp10.NewMessage([]byte(body)))
		}
		c.Must(p.BatchSend(batch))
		for n := 0; n < len(batch); {
			n += len(brokertest.Await(t, "confirms", confirms).Value)
		}
		c.Must(p.Close())
	}

	got := make(chan string, len(want))
	resume := stream.NewSingleActiveConsumer(func(string, bool) stream.OffsetSpecification { return stream.OffsetSpecification{}.Offset(23) })
	_, err = env.NewConsumer(route[0], func(_ stream.ConsumerContext, m *amqp10.Message) { got <- string(m.GetData()) },
		stream.NewConsumerOptions().SetCRCCheck(true).SetConsumerName("billing").SetSingleActiveConsumer(resume))
	c.Must(err)
	for _, body := range want[23:] {
		if next := brokertest.Await(t, body, got).Value; next != body {
			t.Fatalf("got %s, want %s", next, body)
		}
	}
	wantStreamFrom(t, c, route[0], 23, want[23:])
}

// wantStreamFrom checks a stream's bodies and offsets over AMQP, from an offset to its end.
func wantStreamFrom(t *testing.T, c *brokertest.Client, name string, from int, bodies []string) {
	t.Helper()
	c.Prefetch(len(bodies))
	for i, d := range c.NewConsumer(name, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": from}}).WantBodies(bodies...) {
		if d.Headers["x-stream-offset"] != int64(from+i) {
			t.Fatalf("%s has %v", d.Body, d.Headers)
		}
	}
	c.WantReady(name, from+len(bodies))
}

func TestSmokeStreamProtocol(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), withStreams...)
	useGoStreamClient(t, b.StreamAddress(t), b.Connect(t))
}

func TestStreamClientWorksThroughAFollower(t *testing.T) {
	for _, groups := range []int{1, 2} {
		t.Run(fmt.Sprint(groups, " groups"), func(t *testing.T) {
			brokertest.NeedsProcess(t)
			c := brokertest.StartCluster(t, append([]string{"--cluster-groups", fmt.Sprint(groups)}, withStreams...)...)
			if groups > 1 {
				c.AwaitGroups(t, groups)
			}
			follower := c.Follower(t)
			useGoStreamClient(t, follower.StreamAddress(t), follower.Connect(t))
		})
	}
}

// publishUntilKilled repeats some ids, adds a hundred, and leaves more unconfirmed. It reports false if the connection ends before that.
func publishUntilKilled(t *testing.T, address string, round int) bool {
	c := streamtest.Connect(t, address)
	err := c.LogIn("test", "guest", "guest", "/")
	if err == nil {
		_, _ = c.Call(wire.Create, "events", 0) // the next call fails without it
		_, err = c.Call(wire.DeclarePublisher, uint8(0), "meter", "events")
	}
	end := 100 * (round + 1)
	return err == nil && streamtest.Publish(c.Conn, streamtest.Numbered(max(end-130, 0), end)...) == nil &&
		(round == lastRound || c.Write(streamtest.PublishFrame(streamtest.Numbered(end, end+50)...)) == nil)
}

const lastRound = 3

func TestNamedPublisherStoresEachIDOnceThroughKills(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), withStreams...)
	for round := range lastRound + 1 {
		if !publishUntilKilled(t, b.StreamAddress(t), round) {
			t.Fatal("not confirmed")
		}
		b.Kill()
		if round == 1 {
			b.Operate(t, "log", "compact")
			check(t, os.RemoveAll(filepath.Join(b.Dir, "index")))
		}
		b = brokertest.Start(t, b.Dir, withStreams...)
	}
	wantStreamFrom(t, b.Connect(t), "events", 0, streamtest.Bodies(0, 400))
}

func TestNamedPublisherStoresEachIDOnceThroughLeaderChanges(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	c := brokertest.StartCluster(t, withStreams...)
	for round := range lastRound + 1 {
		leader := c.AwaitReady(t)
		brokertest.Eventually(t, "confirms", func() bool { return publishUntilKilled(t, c.Follower(t).StreamAddress(t), round) })
		leader.Kill()
		leader.Start(t)
	}
	wantStreamFrom(t, c.AwaitReady(t).Connect(t), "events", 0, streamtest.Bodies(0, 400))
}

// startWithBundles starts a broker whose stream events has m0 to m99 in two records.
func startWithBundles(t *testing.T, flags ...string) (*brokertest.Broker, *streamtest.Client) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), append(flags, withStreams...)...)
	c := streamtest.Dial(t, b.StreamAddress(t), "/")
	c.Must(wire.Create, "events", 0)
	c.Must(wire.DeclarePublisher, uint8(0), "", "events")
	c.Publish(streamtest.Numbered(0, 50)...)
	c.Publish(streamtest.Numbered(50, 100)...)
	return b, c
}

func TestToolsShowMessagesAndNotBundles(t *testing.T) {
	b, c := startWithBundles(t)
	c.Check(c.Send(wire.StoreOffset, "billing", "events", uint64(59)))
	c.Must(wire.QueryOffset, "billing", "events")
	var hit logquery.Hit
	c.Check(json.NewDecoder(strings.NewReader(b.Operate(t, "log", "search", "m73", "--json"))).Decode(&hit))
	for _, one := range []struct {
		command, text string
		times         int
	}{
		{"log cat --queue events --json", `"offset":`, 100},
		{"log tail --kind publish --lines 3 --json", `"body":"m9`, 3},
		{"log search m73", "offset 73", 2}, // in the result, and in the suggested command
		{"log search m --queue events --limit 7 --json", `"offset":9`, 7},
		{"log search m --queue events --limit 7 --json --progress", `"offset":`, 50},
		{"log queue events --limit 2", "98 messages more", 1},
		{fmt.Sprint("log explain --offset 73 ", hit.LSN), ", 3 bytes", 1},
		{"queue show events", "billing: next 60, lag 40 messages", 1},
	} {
		if out := b.Operate(t, strings.Fields(one.command)...); strings.Count(out, one.text) != one.times {
			t.Errorf("%s: want %q %d times in\n%.2000s", one.command, one.text, one.times, out)
		}
	}
}

func TestReplaysCarrySingleMessagesOfABundle(t *testing.T) {
	address := brokertest.FreeAddress(t, "127.0.0.1")
	b, _ := startWithBundles(t, "--http", address)
	c := b.Connect(t)
	q := c.Queue("copies", brokertest.QueueSpec{})
	archive, progress := filepath.Join(t.TempDir(), "events.mra"), filepath.Join(t.TempDir(), "progress")
	b.Operate(t, "log", "export", "--queue", "events", "-o", archive)
	b.Operate(t, "log", "import", archive, "--to-queue", q)
	c.WantBodies(q, streamtest.Bodies(0, 100)...)

	replay := []string{"replay", "--queue", "events", "--to-queue", q, "--to-url", b.URL, "--progress-file", progress}
	b.Operate(t, replay...)
	c.WantBodies(q, streamtest.Bodies(0, 100)...)
	saved, err := os.ReadFile(progress)
	c.Must(errors.Join(err, os.WriteFile(progress, bytes.Replace(saved, []byte("{"), []byte(`{"following": 3,`), 1), 0o600)))
	b.Operate(t, replay...) // as if the first run had ended inside the last bundle
	c.WantBodies(q, "m97", "m98", "m99")

	request := fmt.Sprintf(`{"select": {"queue": "events", "body": "m7"}, "to_queue": %q}`, q)
	apitest.Guest.Do(t, "POST", "http://"+address+"/api/replay/%2F", request)
	c.WantBodies(q, append([]string{"m7"}, streamtest.Bodies(70, 80)...)...)
}

func TestMoveSkipsNothingOfAStreamThatWasCreatedAgain(t *testing.T) {
	from, c := startWithBundles(t)
	to := brokertest.Start(t, t.TempDir(), withStreams...)
	move := []string{
		"move", "events", "--streams", "--declare", "--from-url", from.URL, "--to-url", to.URL,
		"--from-stream", from.StreamAddress(t), "--to-stream", to.StreamAddress(t),
	}
	brokertest.Run(t, move...)
	c.Must(wire.DeletePublisher, uint8(0))
	c.Must(wire.Delete, "events")
	c.Must(wire.Create, "events", 0)
	c.Must(wire.DeclarePublisher, uint8(0), "", "events")
	c.Publish(streamtest.Numbered(1000, 1200)...)
	if out := brokertest.Run(t, move...); out.Code != 1 || !strings.Contains(out.Stderr, "created again") {
		t.Fatalf("want a refusal: %+v", out)
	}
	to.Connect(t).WantReady("events", 100)
}
