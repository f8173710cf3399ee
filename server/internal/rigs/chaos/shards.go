//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	// shardedHost has a shard in each group but the first.
	shardedHost = "sharded"
	superStream = "events"
)

// addShardedHost creates shardedHost, and starts a load for each shard. Its clients open the whole host. A shard has one partition for each
// node, which stands for the messages of one key.
func (r *run) addShardedHost() {
	via, shards := r.runningNode(), r.groups-1
	r.note("create %s through node %s", shardedHost, via)
	r.await("the sharded host to be created", func(ctx context.Context) error { return createShardedHost(ctx, via, shards, len(r.all)) })
	for shard := range shards {
		l := &load{
			vhost: schema.ShardName(shardedHost, shard), canaryQueue: partition(canaryQueue, shard), tag: shardedHost,
			nodes: r.all, log: r.clientLog, fail: r.fail,
		}
		r.await("the group of "+l.vhost, func(ctx context.Context) error {
			body, err := via.Request(ctx, http.MethodGet, "/api/queues/"+shardedHost+"/"+l.canaryQueue, "")
			return errors.Join(err, json.Unmarshal(body, &struct{ Group *int }{&l.group}))
		})
		for i := range r.all {
			l.flows = append(l.flows, &flow{name: partition(superStream, shard+i*shards), host: l.tag, group: l.group})
		}
		l.startPartitions(r.ctx, r.ratePerHost()/float64(shards))
		r.loads = append(r.loads, l)
	}
}

func partition(of string, number int) string { return fmt.Sprint(of, "-", number) }

func createShardedHost(ctx context.Context, via *node, shards, partitionsPerShard int) error {
	if _, err := via.Request(ctx, http.MethodPut, "/api/vhosts/"+shardedHost, fmt.Sprintf(`{"shards": %d}`, shards)); err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", via.stream)
	if err != nil {
		return err
	}
	defer conn.Close()
	c := streamclient.New(conn, 4096, loginTimeout)
	if err := errors.Join(admitUser(ctx, via, shardedHost), c.LogIn("chaos", user, password, shardedHost)); err != nil {
		return err
	}
	for name, count := range map[string]int{superStream: partitionsPerShard * shards, canaryQueue: shards} {
		var streams, keys []string
		for i := range count {
			streams, keys = append(streams, partition(name, i)), append(keys, strconv.Itoa(i))
		}
		_, err := c.Call(wire.CreateSuperStream, name, streams, keys, map[string]string{"max-length-bytes": "1000000", "stream-max-segment-size-bytes": "131072"})
		if err != nil && !errors.Is(err, wire.StreamExists) { // an earlier attempt may have succeeded without an answer
			return err
		}
	}
	return nil
}

// startPartitions starts a publisher and a consumer for each flow, which has the name of its partition. The publishers stay with their nodes, so that
// a stopped node cannot hold all of them.
func (l *load) startPartitions(ctx context.Context, rate float64) {
	ctx, l.cancel = context.WithCancel(ctx)
	l.perTick = rate * tick.Seconds() / float64(len(l.flows))
	for i, f := range l.flows {
		l.clients.Go(func() {
			l.reconnect(ctx, f.name, streamAddress, l.nodes[i:i+1], l.namedPublisher(f, shardedHost, f.name))
		})
		l.clients.Go(func() { l.reconnect(ctx, "consumer of "+f.name, streamAddress, l.nodes, l.partitionReader(f.name)) })
	}
}

// partitionReader consumes a partition over the stream protocol.
func (l *load) partitionReader(name string) session {
	var ledger streamLedger
	return func(_ context.Context, conn net.Conn, _ *node, _ uint32) error {
		c, from := streamclient.New(conn, 4096, loginTimeout), uint64(ledger.resumeAt())
		if err := c.LogIn("chaos", user, password, shardedHost); err != nil {
			return err
		}
		_, err := c.Call(wire.Subscribe, uint8(0), name, wire.Start{Kind: wire.StartOffset, Value: from}, uint16(0), map[string]string{})
		for err == nil {
			err = streamtest.ReadChunk(c, from, func(offset uint64, body string) {
				m, err := parseMessage([]byte(body))
				l.check(err)
				isNew, err := ledger.deliver(int64(offset), m)
				l.check(err)
				if isNew {
					l.deliver(m, false)
				}
			})
		}
		return err
	}
}
