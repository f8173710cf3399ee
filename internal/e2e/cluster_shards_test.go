package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// The host events has its shards in the groups from 1 on, and its super stream orders has two partitions in each.
const (
	shardCount     = 3
	partitionCount = 2 * shardCount
)

// shardFlags keep a busy machine from moving the leaders.
var shardFlags = append([]string{"--cluster-election-timeout", "2s"}, withStreams...)

type shardedCluster struct{ *brokertest.Cluster }

func startShardedCluster(t *testing.T, flags ...string) shardedCluster {
	t.Parallel()
	c := shardedCluster{brokertest.StartGroups(t, 3, shardCount+1, slices.Concat(shardFlags, flags)...)}
	c.addHost(t)
	c.dial(t, 0).Must(wire.CreateSuperStream, ordersFields()...)
	return c
}

func (c shardedCluster) addHost(t *testing.T) {
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/vhosts/events", map[string]int{"shards": shardCount}, nil)
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/permissions/events/guest", fullAccess, nil)
}

func (c shardedCluster) dial(t *testing.T, node int) *streamtest.Client {
	return streamtest.Dial(t, c.Nodes[node%len(c.Nodes)].StreamAddress(t), "events")
}

func orders(partition int) string { return fmt.Sprint("orders-", partition) }

// ordersFields returns the fields of the request that creates orders.
func ordersFields() []any {
	var streams, keys []string
	for i := range partitionCount {
		streams, keys = append(streams, orders(i)), append(keys, fmt.Sprint(i))
	}
	return []any{"orders", streams, keys, 0}
}

// publishToAll sends the same ids to each partition, over one connection.
func publishToAll(c *streamtest.Client, first, end int) {
	for i := range partitionCount {
		c.Must(wire.DeclarePublisher, uint8(0), "meter", orders(i))
		c.Publish(streamtest.Numbered(first, end)...)
		c.Must(wire.DeletePublisher, uint8(0))
	}
}

func wantPartitionFrom(t *testing.T, c *streamtest.Client, partition int, from uint64, want []string) {
	t.Helper()
	if got, _ := c.Read(orders(partition), from, len(want), nil); !slices.Equal(got, want) {
		t.Errorf("partition %d has %q, want %q", partition, got, want)
	}
	c.Must(wire.Unsubscribe, uint8(0))
}

// leaderOf returns the node that Metadata names for a partition.
func (c shardedCluster) leaderOf(t *testing.T, partition int) *brokertest.Node {
	conn := c.dial(t, 0)
	address, err := streamtest.LeaderOf(conn.Conn, orders(partition))
	conn.Check(err)
	i := slices.IndexFunc(c.Nodes, func(n *brokertest.Node) bool { return n.StreamAddress(t) == address })
	if i < 0 {
		t.Fatalf("Metadata names %s, which is no node", address)
	}
	return c.Nodes[i]
}

func TestShardsServeAStreamClientAsOneHost(t *testing.T) {
	c := startShardedCluster(t)
	publishToAll(c.dial(t, 0), 0, 20)
	publishToAll(c.dial(t, 1), 10, 30)
	conn := c.dial(t, 2)
	for i := range partitionCount {
		wantPartitionFrom(t, conn, i, 0, streamtest.Bodies(0, 30))
		conn.Check(conn.Send(wire.StoreOffset, "billing", orders(i), uint64(i)))
		if offset, id := conn.Must(wire.QueryOffset, "billing", orders(i)).Uint64(), conn.Must(wire.QuerySequence, "meter", orders(i)).Uint64(); offset != uint64(i) || id != 29 {
			t.Errorf("partition %d has the offset %d and the last id %d", i, offset, id)
		}
	}
	t.Log("a frame that is larger than the switchboard's buffer passes in both directions")
	large := strings.Repeat("x", 900<<10)
	conn.Must(wire.DeclarePublisher, uint8(0), "", orders(1))
	conn.Publish(streamtest.Entry(0, streamtest.Data(large)))
	wantPartitionFrom(t, conn, 1, 30, []string{large})

	conn.WantCode(wire.PreconditionFailed, wire.DeclarePublisher, uint8(0), "", orders(2))
	conn.WantCode(wire.PreconditionFailed, wire.Delete, orders(2))
	conn.WantCode(wire.StreamExists, wire.CreateSuperStream, ordersFields()...)
	c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
	_, err := conn.Expect(wire.MetadataUpdate)
	conn.Check(err)
	conn.Must(wire.CreateSuperStream, ordersFields()...)
	publishToAll(conn, 3, 5)
	wantPartitionFrom(t, conn, 5, 0, streamtest.Bodies(3, 5))

	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/permissions/events/guest", map[string]string{"configure": "", "write": "", "read": ""}, nil)
	for i := range shardCount {
		conn.WantCode(wire.AccessRefused, wire.DeclarePublisher, uint8(0), "", orders(i))
	}
	conn.Must(wire.Close, wire.OK, "")
}

func TestSingleActiveConsumerFailsOverInEachShard(t *testing.T) {
	c := startShardedCluster(t)
	publishToAll(c.dial(t, 0), 0, 5)
	properties := map[string]string{"single-active-consumer": "true", "name": "billing"}
	for i := range shardCount {
		consumers := []*streamtest.Client{c.dial(t, 0), c.dial(t, 1)}
		for _, conn := range consumers {
			conn.Must(wire.Subscribe, uint8(0), orders(i), wire.Start{Kind: wire.StartNext}, uint16(0), properties)
		}
		for _, conn := range consumers {
			f, err := conn.Expect(wire.ConsumerUpdate)
			conn.Check(errors.Join(err, conn.Send(wire.ConsumerUpdate|wire.Response, f.Uint32(), wire.OK, wire.Start{Kind: wire.StartOffset, Value: 4})))
			var got string
			conn.Check(streamtest.ReadChunk(conn.Conn, 4, func(_ uint64, body string) { got = body }))
			if got != "m4" {
				t.Errorf("partition %d delivered %q, want m4", i, got)
			}
			conn.HangUp()
		}
	}
}

func TestAMQPClientIsToldWhichShardToOpen(t *testing.T) {
	c := startShardedCluster(t)
	publish := func(exchange, key string) func(*amqp.Channel) {
		return func(ch *amqp.Channel) {
			_ = ch.Publish(exchange, key, false, false, amqp.Publishing{Body: []byte("m0")})
		}
	}
	for _, one := range []struct {
		vhost, want string
		do          func(*amqp.Channel)
	}{
		{"events", "events.1", publish("orders", "1")},
		{"events", "events.2", publish("", orders(5))},
		{"events.2", "events.1", publish("orders", "4")},
		{"events.2", "events", publish("amq.topic", "a")},
		{"events", "events.1", func(ch *amqp.Channel) { _, _ = ch.Consume(orders(1), "", false, false, false, false, nil) }},
		{"events", "events.1", func(ch *amqp.Channel) { _, _ = ch.QueueDeclare(orders(1), true, false, false, false, nil) }},
		{"events.1", "events", func(ch *amqp.Channel) { _, _ = ch.QueueDeclare("plain", true, false, false, false, nil) }},
	} {
		ch := c.Nodes[0].As("guest", "guest", one.vhost).Connect(t).Channel
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		one.do(ch)
		if why := brokertest.Await(t, "a refusal", closed).Value; !strings.Contains(why.Reason, "open vhost '"+one.want+"'") {
			t.Errorf("in %s: got %v, want a pointer to %s", one.vhost, why, one.want)
		}
	}
	client := c.Nodes[1].As("guest", "guest", "events.1").Connect(t)
	publish("orders", "4")(client.Channel)
	wantStreamFrom(t, client, orders(4), 0, []string{"m0"})
}

func TestNothingIsForwardedToAnotherShard(t *testing.T) {
	c := startShardedCluster(t)
	open := func() *amqp.Channel { return c.Nodes[0].As("guest", "guest", "events").Connect(t).Channel }
	declare := func(name string, arguments amqp.Table) error {
		_, err := open().QueueDeclare(name, true, false, false, false, arguments)
		return err
	}
	check(t, declare("early", amqp.Table{"x-dead-letter-exchange": "late"}))
	for what, err := range map[string]error{
		"dead letters":         declare("q", amqp.Table{"x-dead-letter-exchange": "orders"}),
		"dead letters by name": declare("q", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": orders(1)}),
		"alternate exchange":   open().ExchangeDeclare("x", "direct", true, false, false, false, amqp.Table{"alternate-exchange": "orders"}),
		"binding":              open().QueueBind("early", "2", "orders", false, nil),
	} {
		if err == nil || !strings.Contains(err.Error(), "shard") {
			t.Errorf("%s: got %v, want a refusal", what, err)
		}
	}
	for path, body := range map[string]string{
		"/api/policies/events/p":                `{"pattern": "", "definition": {"dead-letter-exchange": "orders"}}`,
		"/api/stream/super-streams/events/late": `{"partitions": 3}`,
	} {
		if err := c.Nodes[0].Request(http.MethodPut, path, json.RawMessage(body), nil); err == nil || !strings.Contains(err.Error(), "several shards") {
			t.Errorf("%s: got %v, want a refusal", path, err)
		}
	}
}

// wantOutput checks how often a command prints a text.
func wantOutput(t *testing.T, n *brokertest.Node, command, text string, times int) string {
	t.Helper()
	out := n.Operate(t, strings.Fields(command)...)
	if strings.Count(out, text) != times {
		t.Errorf("%s: want %q %d times in\n%.3000s", command, text, times, out)
	}
	return out
}

func TestOperatorsSeeOneShardedHost(t *testing.T) {
	c := startShardedCluster(t)
	n := c.Nodes[1]
	publishToAll(c.dial(t, 0), 0, 10)
	untilAnswered(t, n, http.MethodPut, "/api/policies/events/week", map[string]any{"pattern": "^orders", "definition": map[string]string{"max-age": "7D"}}, nil)
	wantOutput(t, n, "vhost ls", "events", 1)
	wantOutput(t, n, "policy ls --vhost events", "week", 1)
	wantOutput(t, n, "policy set week ^orders max-length-bytes=1 stream-max-segment-size-bytes=1 --vhost events --dry-run", "would be dropped from stream", partitionCount)
	stricter := writeTestFile(t, "stricter.json",
		`{"policies": [{"vhost": "events", "name": "week", "pattern": "^orders", "definition": {"max-length-bytes": 1, "stream-max-segment-size-bytes": 1}}]}`)
	wantOutput(t, n, "definitions import --dry-run "+stricter, "would be dropped from stream", partitionCount)
	wantOutput(t, n, "exchange ls --vhost events", "orders", 1)
	wantOutput(t, n, "queue ls --vhost events", " 2 on ", partitionCount/shardCount)
	wantOutput(t, n, "queue show orders-5 --vhost events", "in group 3", 1)
	wantOutput(t, n, "log search m7 --vhost events", "body: m7", partitionCount)
	wantOutput(t, n, "log stat --vhost events --by queue --json", `"messages":10,`, partitionCount)
	var hit struct{ LSN, Group int }
	check(t, json.NewDecoder(strings.NewReader(wantOutput(t, n, "log search m7 --vhost events --queue orders-5 --json", `"lsn"`, 1))).Decode(&hit))
	if out := n.Operate(t, "log", "explain", "--group", fmt.Sprint(hit.Group), "--offset", "7", fmt.Sprint(hit.LSN)); !strings.Contains(out, orders(5)) {
		t.Errorf("explain does not name the partition:\n%s", out)
	}
	var host struct{ Shards, Messages int }
	untilAnswered(t, n, http.MethodGet, "/api/vhosts/events", nil, &host)
	if host.Shards != shardCount || host.Messages != 10*partitionCount {
		t.Errorf("the host is %+v", host)
	}
	brokertest.Run(t, "vhost", "add", "events.2", "--data", n.Dir).WantRefusal(t, 1, "shard")
	n.Operate(t, "vhost", "add", "other.1")
	brokertest.Run(t, "vhost", "add", "other", "--shards", "2", "--data", n.Dir).WantRefusal(t, 1, "other.1")

	t.Log("definitions and an archive bring the deleted host back")
	definitions, archive := filepath.Join(t.TempDir(), "definitions.json"), filepath.Join(t.TempDir(), "events.mra")
	n.Operate(t, "definitions", "export", definitions)
	n.Operate(t, "log", "export", "--vhost", "events", "-o", archive)
	untilAnswered(t, n, http.MethodDelete, "/api/vhosts/events", nil, nil)
	n.Operate(t, "definitions", "import", definitions)
	n.Operate(t, "log", "import", archive)
	var queues []struct {
		Name, Policy    string
		Shard, Messages int
	}
	untilAnswered(t, n, http.MethodGet, "/api/queues/events", nil, &queues)
	if len(queues) != partitionCount {
		t.Fatalf("the queues are %+v", queues)
	}
	for i, q := range queues {
		if q.Name != orders(i) || q.Shard != i%shardCount || q.Policy != "week" || q.Messages != 10 {
			t.Errorf("partition %d is %+v", i, q)
		}
	}
}

func TestPublisherCarriesOnWhileAnotherShardsLeaderDies(t *testing.T) {
	c := startShardedCluster(t, "--cluster-rebalance-after", "1s")
	groups := awaitEvenSpread(t, c.Cluster, shardCount+1)
	victim := c.leaderOf(t, 0)
	partition := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.leaderOf(t, i) != victim })
	own := c.leaderOf(t, partition)
	if own.Name != groups[partition+1].Leader {
		t.Fatalf("Metadata names %s for partition %d: %+v", own.Name, partition, groups)
	}
	conn := streamtest.Dial(t, own.StreamAddress(t), "events")
	conn.Must(wire.QuerySequence, "meter", orders(0)) // leaves an idle link to the victim
	conn.Must(wire.DeclarePublisher, uint8(0), "meter", orders(partition))
	victim.Signal(syscall.SIGSTOP)
	conn.Publish(streamtest.Numbered(0, 1)...)
	if g := own.Status(t).Groups[1]; g.Term != groups[1].Term {
		t.Errorf("the confirm came only after the other shard's election: %+v", g)
	}
	victim.Kill()
	sent := 1
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a new leader", func() bool {
		conn.Publish(streamtest.Numbered(sent, sent+1)...)
		sent++
		g := own.Status(t).Groups[1]
		return g.Leader != "" && g.Leader != victim.Name
	})
	wantPartitionFrom(t, conn, partition, 0, streamtest.Bodies(0, sent))
}

// wantWholeOrAbsent checks that all shards agree on the host and on its super stream, and says which of them exist.
func (c shardedCluster) wantWholeOrAbsent(t *testing.T) (host, superStream bool) {
	t.Helper()
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/vhosts/other", map[string]string{"description": time.Now().String()}, nil) // all groups follow
	var all []struct{ Name string }
	untilAnswered(t, c.Nodes[0], http.MethodGet, "/api/vhosts", nil, &all)
	host = slices.Contains(all, struct{ Name string }{"events"})
	untilAnswered(t, c.Nodes[0], http.MethodGet, "/api/queues", nil, &all)
	if superStream = len(all) > 0; superStream && (!host || len(all) != partitionCount) {
		t.Fatalf("the queues are %v, and the host exists: %t", all, host)
	}
	if !host {
		return false, false
	}
	c.addHost(t)
	for shard := range shardCount {
		f, err := streamtest.Dial(t, c.Nodes[shard].StreamAddress(t), fmt.Sprint("events.", shard)).Call(wire.Partitions, "orders")
		if got := f.Texts(); len(got) != len(all) || (err == nil) != superStream {
			t.Fatalf("shard %d lists %q (%v), and the queues are %v", shard, got, err, all)
		}
	}
	if superStream {
		publishToAll(c.dial(t, 0), 0, 1)
	}
	return host, superStream
}

// A change takes a step in the directory, and then one in each shard. Pausing a node holds back the steps of the groups that it leads.
func TestKillLeavesAShardedHostOrSuperStreamWholeOrAbsent(t *testing.T) {
	c := startShardedCluster(t, "--cluster-election-timeout", "1s")
	for round := range testsize.Pick(1, 1, 3*(shardCount+1)) {
		for step, change := range []struct {
			method, path      string
			body              map[string]int
			host, superStream bool // what exists afterwards
		}{
			{http.MethodDelete, "/api/stream/super-streams/events/orders", nil, true, false},
			{http.MethodPut, "/api/stream/super-streams/events/orders", map[string]int{"partitions": partitionCount}, true, true},
			{http.MethodDelete, "/api/vhosts/events", nil, false, false},
			{http.MethodPut, "/api/vhosts/events", map[string]int{"shards": shardCount}, true, false},
		} {
			paused := c.Node(c.AwaitGroups(t, shardCount+1)[(round+step+1)%(shardCount+1)].Leader)
			via, answer := c.Others(paused)[0], make(chan error, 1)
			paused.Signal(syscall.SIGSTOP)
			go func() { answer <- via.Request(change.method, change.path, change.body, nil) }()
			time.Sleep([]time.Duration{300, 3, 10}[round/(shardCount+1)] * time.Millisecond) // pause: the kill must come at different steps
			c.Kill()
			err := <-answer
			for _, n := range c.Nodes {
				n.Launch(t)
			}
			c.AwaitGroups(t, shardCount+1)
			if host, superStream := c.wantWholeOrAbsent(t); host != change.host || superStream != change.superStream {
				if err == nil {
					t.Fatalf("%s %s was confirmed, and is lost", change.method, change.path)
				}
				untilAnswered(t, via, change.method, change.path, change.body, nil)
			}
		}
		c.addHost(t)
		c.dial(t, 0).Must(wire.CreateSuperStream, ordersFields()...)
	}
}

func TestConsumersSkipNothingAfterAllShardsAreRestoredToATime(t *testing.T) {
	bucket := filepath.Join(t.TempDir(), "bucket")
	check(t, os.Mkdir(bucket, 0o750))
	c := startShardedCluster(t, "--backup-to", bucket)
	publishToAll(c.dial(t, 0), 0, 10)
	brokertest.LetRealTimePass(time.Second) // each group has its own clock
	until := time.Now().Format(time.RFC3339Nano)
	brokertest.LetRealTimePass(time.Second)
	publishToAll(c.dial(t, 0), 10, 20)
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the backup", func() bool {
		return strings.Contains(brokertest.Run(t, "status", "--data", c.Nodes[0].Dir).Stdout, "up to date")
	})
	c.Stop(t)

	c = shardedCluster{brokertest.NewCluster(t, shardFlags...)}
	if got := brokertest.Run(t, "restore", bucket, "--until", until, "--data", c.Nodes[0].Dir); got.Code != 0 {
		t.Fatalf("restore: %+v", got)
	}
	for _, n := range c.Nodes {
		n.Launch(t)
	}
	c.AwaitGroups(t, shardCount+1)
	conn := c.dial(t, 1)
	publishToAll(conn, 20, 25)
	for i := range partitionCount {
		wantPartitionFrom(t, conn, i, 20, streamtest.Bodies(20, 25)) // a consumer that had read the lost messages
		wantPartitionFrom(t, conn, i, 0, append(streamtest.Bodies(0, 10), streamtest.Bodies(20, 25)...))
	}
}
