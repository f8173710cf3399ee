package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// pairStreamHosts returns the nodes' addresses for AMQP and for the stream protocol. The shorter list repeats to match the longer.
func pairStreamHosts(nodes []client.Address, list string) (amqpNodes, streamNodes []client.Address) {
	hosts := strings.Split(list, ",")
	for i := range max(len(nodes), len(hosts)) {
		a := nodes[i%len(nodes)]
		amqpNodes = append(amqpNodes, a)
		a.Host = strings.TrimSpace(hosts[i%len(hosts)])
		streamNodes = append(streamNodes, a)
	}
	return amqpNodes, streamNodes
}

// streamDialer opens connections of the stream protocol. They end with their context.
type streamDialer struct {
	readSize   int // 0 is the least
	heartbeats bool
	follow     bool // go to the leader that Metadata names
}

// streamDialer follows Metadata only if the run knows of a cluster. A single address may be a proxy or a mapped port.
func (m *Measurement) streamDialer(count int) streamDialer {
	several := strings.Contains(m.StreamHost, ",")
	return streamDialer{readSize: readSizeOf(count), heartbeats: m.Workload.Reconnect, follow: m.Workload.superStream || several}
}

func (d streamDialer) dial(ctx context.Context, a client.Address) (*streamclient.Conn, error) {
	socket, err := dialSocket(ctx, a)
	if err != nil {
		return nil, &Unreachable{err}
	}
	conn := streamclient.New(socket, max(d.readSize, leastReadSize), client.CallTimeout)
	if d.heartbeats {
		conn.Heartbeat = heartbeat
	}
	if err := conn.LogIn(Product, a.User, a.Password, a.VHost); err != nil {
		conn.HangUp()
		return nil, &Unreachable{fmt.Errorf("log in at %s with the stream protocol: %w", a.Host, err)}
	}
	if d.heartbeats {
		keepAlive(func() error { return conn.Send(wire.Heartbeat) })
	}
	return conn, nil
}

// dialFor opens a connection on which to use a stream.
func (d streamDialer) dialFor(ctx context.Context, a client.Address, stream string) (*streamclient.Conn, error) {
	conn, err := d.dial(ctx, a)
	if err != nil || !d.follow {
		return conn, err
	}
	nodes, err := conn.NodesOf(stream)
	if err == nil && nodes[0] == a.Host {
		return conn, nil
	}
	closeStream(conn)
	if err != nil {
		return nil, err
	}
	if conn, err = d.dial(ctx, redirect(a, nodes[0])); err != nil {
		return nil, fmt.Errorf("the broker advertises %s as the leader of %s: %w", nodes[0], stream, err)
	}
	return conn, nil
}

// redirect returns the address of another node, whose certificate must name that node.
func redirect(a client.Address, to string) client.Address {
	before, _, _ := net.SplitHostPort(a.Host)
	if host, _, _ := net.SplitHostPort(to); a.TLS != nil && host != before {
		a.TLS = a.TLS.Clone()
		a.TLS.ServerName = host
	}
	a.Host = to
	return a
}

// closeStream closes a connection whose work is done. The handshake only keeps a warning out of the broker's log.
func closeStream(conn *streamclient.Conn) {
	defer time.AfterFunc(leaveTime, conn.HangUp).Stop()
	_, _ = conn.Call(wire.Close, wire.OK, "")
	conn.HangUp()
}

// refusedForGood reports whether the stream protocol answered with a code that a new connection would get too.
func refusedForGood(err error) bool {
	code, _ := errors.AsType[wire.Code](err)
	return code == wire.AuthenticationFailed || code == wire.AccessRefused || code == wire.PreconditionFailed ||
		code == wire.FrameTooLarge || code == wire.UnknownFrame || code == wire.StreamExists
}

// streamBounds returns the offset of a stream's first message, and the offset after its last.
func streamBounds(conn *streamclient.Conn, stream string) (first, end uint64, err error) {
	f, err := conn.Call(wire.StreamStats, stream)
	stats := map[string]int64{}
	for range f.Count(10, wire.MaxItems) {
		name := f.Text()
		stats[name] = int64(f.Uint64())
	}
	if err = cmp.Or(err, f.Err()); err != nil || stats["committed_chunk_id"] < 0 {
		return 0, 0, err
	}
	first = uint64(max(stats["first_chunk_id"], 0))
	if last, ok := stats["committed_offset"]; ok {
		return first, uint64(last + 1), nil
	}
	// RabbitMQ 4.2 only says where the last chunk begins.
	if _, err = conn.Call(wire.Subscribe, uint8(0), stream, wire.Start{Kind: wire.StartLast}, uint16(1), 0); err != nil {
		return 0, 0, err
	}
	f, err = conn.Expect(wire.Deliver)
	f.Uint8()
	chunk, _ := f.Chunk()
	if err = cmp.Or(err, f.Err()); err == nil {
		_, err = conn.Call(wire.Unsubscribe, uint8(0))
	}
	return first, chunk.First + uint64(chunk.Messages), err
}

// readStream reads a stream again, from its first message to its last.
func (in *inspection) readStream(ctx context.Context, queue int) (found remains, err error) {
	d := in.streamDialer(1)
	d.heartbeats = false // they would hide that deliveries have stopped
	for try := range in.streamNodes {
		c := in.newReader(queue)
		err = d.readAll(ctx, in.streamNodes[(in.node+try)%len(in.streamNodes)], c)
		if err == nil || errors.Is(err, wire.NoStream) {
			return remains{queued: c.ledger, complete: true}, nil
		}
	}
	return found, err
}

func (d streamDialer) readAll(ctx context.Context, a client.Address, c *consumer) error {
	conn, err := d.dialFor(ctx, a, c.queue)
	if err != nil {
		return err
	}
	defer closeStream(conn)
	l := newLinkStream(conn)
	_, last, err := streamBounds(conn, c.queue)
	if err == nil {
		err = l.adopt([]end{c}, nil)
	}
	for err == nil && c.offset < last {
		if err = conn.FillSoon(); err == nil {
			_, err = l.handleInput()
		}
	}
	return err
}
