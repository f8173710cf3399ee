package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func streamAddresses(t *testing.T, c *brokertest.Cluster) string {
	var all []string
	for _, n := range c.Active() {
		all = append(all, n.StreamAddress(t))
	}
	return strings.Join(all, ",")
}

// superStreamBench runs 'millrace bench' on the super stream orders.
type superStreamBench struct{ url, addresses string }

func (b superStreamBench) args(flags string) []string {
	return strings.Fields(fmt.Sprintf("--protocol stream --super-stream %d --queue-name orders --url %s --stream-address %s %s", partitionCount, b.url, b.addresses, flags))
}

// fill leaves 100 messages in each partition.
func (b superStreamBench) fill(t *testing.T) {
	benchJSON(t, b.args(fmt.Sprint("--publish-only --messages ", 100*partitionCount))...)
}

func (b superStreamBench) wantFilled(t *testing.T) {
	got := brokertest.Run(t, append([]string{"bench"}, b.args("--dry-run")...)...)
	if strings.Count(got.Stdout, "which has 100 messages") != partitionCount {
		t.Errorf("want a warning for each partition, got %+v", got)
	}
	if r := benchJSON(t, b.args("--consume-only --consumers 2")...).Results[0]; r.Delivered != 2*100*partitionCount {
		t.Errorf("two consumers got %d messages", r.Delivered)
	}
}

// rideThrough replaces the super stream, and wants no loss through a failure.
func (b superStreamBench) rideThrough(t *testing.T, failure func()) {
	var stdout, stderr brokertest.LockedBuffer
	seconds := filepath.Join(t.TempDir(), "seconds.csv")
	cmd := exec.Command(brokertest.Binary(t), append([]string{"bench", "--csv", seconds}, b.args("--yes --json --reconnect --patience 2m --rate 600 --duration 3s")...)...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	bench := brokertest.StartProcess(t, cmd)
	brokertest.Eventually(t, "a second of load", func() bool { return benchLines(seconds) > 1 || !bench.Running() })
	failure()
	if code := bench.Wait(2 * brokertest.Timeout); code != 0 {
		t.Fatalf("exit code %d: %s%s", code, stderr.String(), stdout.String())
	}
	wantCleanRide(t, "super stream", stdout.String())
}

func wantNoOrders(t *testing.T, conn *streamtest.Client) {
	conn.WantCode(wire.NoStream, wire.Partitions, "orders")
	for i := range partitionCount {
		if _, err := conn.NodesOf(orders(i)); !errors.Is(err, wire.NoStream) {
			t.Errorf("%s outlasts the run: %v", orders(i), err)
		}
	}
}

func TestBenchLoadsEachShardOnItsLeader(t *testing.T) {
	t.Parallel()
	c := shardedCluster{brokertest.NewCluster(t, "--cluster-groups", fmt.Sprint(shardCount+1), "--cluster-election-timeout", "2s")}
	advertised := map[string]*brokertest.Proxy{} // they count the connections that follow Metadata
	for _, n := range c.Nodes {
		address := brokertest.FreeAddress(t, "127.0.0.1")
		advertised[n.Name] = brokertest.StartProxy(t, address)
		n.Flags = append(slices.Clone(n.Flags), "--stream", address, "--stream-advertise", advertised[n.Name].Address)
		n.Launch(t)
	}
	groups := awaitEvenSpread(t, c.Cluster, shardCount+1)
	c.addHost(t)
	b := superStreamBench{"amqp://" + c.Nodes[0].AMQP + "/events", c.Nodes[0].StreamAddress(t)}
	b.fill(t)
	led := map[string]int{}
	for _, g := range groups[1:] {
		led[g.Leader] += partitionCount / shardCount
	}
	for name, proxy := range advertised {
		if proxy.Accepted() != led[name] {
			t.Errorf("node %s leads %d partitions, and had %d publishers", name, led[name], proxy.Accepted())
		}
	}
	for i, shard := range []string{"events", "events.1", "events.2"} { // AMQP reads a partition only in its shard
		ch := c.Nodes[0].As("guest", "guest", shard).Connect(t)
		check(t, ch.Qos(1, 0, false))
		deliveries, err := ch.Channel.Consume(orders(i), "", false, false, false, false, amqp.Table{"x-stream-offset": 99})
		check(t, err)
		brokertest.Eventually(t, "the last message in "+shard, func() bool {
			select {
			case d := <-deliveries:
				return len(d.Body) > 0
			default:
				return false
			}
		})
	}
	b.wantFilled(t)
	b.addresses = streamAddresses(t, c.Cluster)
	b.rideThrough(t, c.Node(groups[1].Leader).Kill)
	wantNoOrders(t, streamtest.Dial(t, c.Active()[0].StreamAddress(t), "events"))
}

func TestBenchSuperStreamOnRabbitMQ(t *testing.T) {
	home := brokertest.NeedsRabbitMQ(t)
	site := brokertest.StartRabbitMQSite(t, home, brokertest.NewAuthority(t))
	b := superStreamBench{site.URL("/"), site.StreamAddress(t)}
	b.fill(t)
	b.wantFilled(t)
	b.rideThrough(t, func() {
		site.Kill()
		site.Start(t)
	})
	wantNoOrders(t, streamtest.Dial(t, b.addresses, "/"))
}
