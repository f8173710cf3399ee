package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	// shardCount divides evenly among 3, 6 and 9 nodes. Each shard has one partition.
	shardCount  = 18
	shardedHost = "events"
)

// measureShards measures each node's work for one super stream on 3, 6 and 9 nodes.
func (b *spreadBench) measureShards(ctx context.Context, t *trial) error {
	sizes, samples := []int{3, 6, 9}, map[int][]work{}
	for round := range b.rounds {
		for _, size := range sizes {
			err := t.brokers.withNodes(size, append(groupsFlags(shardCount), "--stream", "127.0.0.1:0"), func(c *cluster) error {
				if err := c.addShardedHost(ctx); err != nil {
					return err
				}
				w, err := b.measureWork(ctx, c, shardCount, &burstLoad{rate: b.shardsRate, connect: connectPartitions})
				fmt.Fprintf(t.progress, "round %d: %d nodes: %v\n", round+1, size, w)
				samples[size] = append(samples[size], w)
				return err
			})
			if err != nil {
				return fmt.Errorf("%d nodes: %w", size, err)
			}
		}
	}
	b.reportWork(t, "at their shards' leaders", samples, map[int]float64{6: 0.6, 9: 0.45})
	return nil
}

func (c *cluster) addShardedHost(ctx context.Context) error {
	_, err := c.awaitSettled(ctx, shardCount+1)
	if err == nil {
		err = c.addHost(ctx, shardedHost, fmt.Sprintf(`{"shards": %d}`, shardCount))
	}
	if err == nil {
		_, err = c.nodes[0].Request(ctx, http.MethodPut, "/api/stream/super-streams/"+shardedHost+"/orders",
			fmt.Sprintf(`{"partitions": %d, "arguments": {"x-max-length-bytes": 4000000, "x-stream-max-segment-size-bytes": 1000000}}`, shardCount))
	}
	return err
}

// partition is a stream with its publisher and its consumer.
type partition struct {
	publisher, consumer *streamclient.Conn
	entries             []bundle.Entry // of one burst
	received            uint64
}

func dialShardedHost(ctx context.Context, address string) (*streamclient.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := streamclient.New(socket, 256<<10, proc.ClusterTimeout)
	context.AfterFunc(ctx, c.HangUp)
	return c, c.LogIn("millrace-bench", "guest", "guest", shardedHost)
}

var streamPort = regexp.MustCompile(`for streams on (127\.0\.0\.1:\d+)|$`)

func streamAddress(n *proc.Node) string {
	return streamPort.FindStringSubmatch(n.Process.Output.String())[1]
}

// connectPartitions asks one node where the partitions are, and connects there. It fails if that would need a relay.
func connectPartitions(ctx context.Context, c *cluster, leaders []leadership) (groups [][]burstPath, err error) {
	entries := slices.Repeat([]bundle.Entry{streamtest.Entry(0, streamtest.Data(strings.Repeat("x", bodySize)))}, burstSize)
	locator, err := dialShardedHost(ctx, streamAddress(c.nodes[0]))
	for i := 0; i < shardCount && err == nil; i++ {
		p := &partition{entries: entries}
		groups, err = append(groups, []burstPath{p}), p.connect(ctx, locator, fmt.Sprint("orders-", i), leaders[i+1].leader)
	}
	return groups, err
}

func (p *partition) connect(ctx context.Context, locator *streamclient.Conn, stream string, leader *proc.Node) error {
	address, err := streamtest.LeaderOf(locator, stream)
	if err != nil || address != streamAddress(leader) {
		return cmp.Or(err, fmt.Errorf("%s is said to be at %s, but %s leads", stream, address, leader))
	}
	if p.publisher, err = dialShardedHost(ctx, address); err != nil {
		return err
	}
	if p.consumer, err = dialShardedHost(ctx, address); err != nil {
		return err
	}
	_, declared := p.publisher.Call(wire.DeclarePublisher, uint8(0), "", stream)
	_, subscribed := p.consumer.Call(wire.Subscribe, uint8(0), stream, wire.Start{Kind: wire.StartNext}, uint16(0), 0)
	return errors.Join(declared, subscribed)
}

func (p *partition) burst(context.Context) error {
	err := streamtest.Publish(p.publisher, p.entries...)
	for end := p.received + burstSize; p.received < end && err == nil; {
		var gap error
		err = streamtest.ReadChunk(p.consumer, 0, func(offset uint64, _ string) {
			if p.received++; offset+1 != p.received {
				gap = fmt.Errorf("%w: got offset %d, want %d", lab.ErrMessages, offset, p.received-1)
			}
		})
		err = cmp.Or(err, gap)
	}
	return err
}

func (p *partition) close() error { return nil } // nothing is in flight
