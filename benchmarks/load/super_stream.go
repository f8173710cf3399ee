package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// OverSuperStream makes the workload use one super stream, whose partitions take the place of its queues. As in the official
// clients, each producer becomes a publisher for every partition, and each consumer a subscription to every partition.
func (w *Workload) OverSuperStream(partitions int) {
	w.Window = cmp.Or(w.Window, max(streamWindow/partitions, 1))
	w.OverStreams()
	w.superStream, w.Queues = true, partitions
	w.Producers *= partitions
	w.Consumers *= partitions
}

// superStream is the [manager] of a super stream. It uses the stream protocol, because AMQP reaches only one shard.
type superStream struct{ w *Workload }

func (s superStream) partitions() (streams, keys []string) {
	for i := range s.w.Queues {
		streams, keys = append(streams, s.w.queueName(i)), append(keys, strconv.Itoa(i))
	}
	return streams, keys
}

// visit calls do with a new connection.
func (s superStream) visit(ctx context.Context, a client.Address, do func(*streamclient.Conn) error) error {
	conn, err := streamDialer{}.dial(ctx, a)
	if err != nil {
		return err
	}
	defer closeStream(conn)
	if err := do(conn); err != nil {
		return fmt.Errorf("super stream %s: %w", s.w.superStreamName(), err)
	}
	return nil
}

func (s superStream) reach(ctx context.Context, a client.Address, patience time.Duration) error {
	return reachBy(ctx, a, patience, "stream protocol", func(ctx context.Context) error {
		return s.visit(ctx, a, func(*streamclient.Conn) error { return nil })
	})
}

func (s superStream) declare(ctx context.Context, a client.Address) error {
	if err := s.remove(ctx, a); err != nil {
		return err
	}
	arguments := map[string]string{}
	for name, value := range s.w.Arguments {
		arguments[strings.TrimPrefix(name, "x-")] = fmt.Sprint(value)
	}
	delete(arguments, "queue-type")
	streams, keys := s.partitions()
	// After Ctrl-C, the deletion must not overtake the creation.
	return s.visit(context.WithoutCancel(ctx), a, func(conn *streamclient.Conn) error {
		for _, stream := range streams { // a plain stream of that name would bring its messages along
			if _, err := conn.Call(wire.Delete, stream); unlessMissing(err) != nil {
				return fmt.Errorf("delete stream %s: %w", stream, err)
			}
		}
		_, err := conn.Call(wire.CreateSuperStream, s.w.superStreamName(), streams, keys, arguments)
		if errors.Is(err, wire.PreconditionFailed) {
			return fmt.Errorf("%w: an argument is invalid, or a queue has the name of a partition, such as %s", err, streams[0])
		}
		for i := 0; i < len(streams) && err == nil; i++ {
			err = retry(ctx, reachTimeout, func(int) error { // its leader may still have to be elected
				_, err := conn.NodesOf(streams[i])
				return err
			})
		}
		return err
	})
}

func (s superStream) remove(ctx context.Context, a client.Address) error {
	if _, err := s.existing(ctx, a); err != nil {
		return unlessMissing(err)
	}
	return s.visit(ctx, a, func(conn *streamclient.Conn) error {
		_, err := conn.Call(wire.DeleteSuperStream, s.w.superStreamName())
		return unlessMissing(err)
	})
}

func unlessMissing(err error) error {
	if errors.Is(err, wire.NoStream) {
		return nil
	}
	return err
}

var errNameInUse = errors.New("an ordinary exchange has this name; choose another --queue-name")

// existing returns the partitions that the super stream has at the broker. Brokers take any exchange for a super stream, and would delete it
// with all its streams. So the partitions must have the usual names.
func (s superStream) existing(ctx context.Context, a client.Address) (streams []string, err error) {
	err = s.visit(ctx, a, func(conn *streamclient.Conn) error {
		f, err := conn.Call(wire.Partitions, s.w.superStreamName())
		streams = f.Texts()
		if err := cmp.Or(err, f.Err()); err != nil {
			return err
		}
		foreign := func(stream string) bool { return !strings.HasPrefix(stream, s.w.QueueName+"-") }
		if s.w.QueueName != "" && (len(streams) == 0 || slices.ContainsFunc(streams, foreign)) {
			return errNameInUse
		}
		return nil
	})
	return streams, err
}

func (s superStream) count(ctx context.Context, a client.Address) ([]uint64, error) {
	streams, err := s.existing(ctx, a)
	if err != nil {
		return nil, err
	}
	if want, _ := s.partitions(); !slices.Equal(streams, want) {
		return nil, fmt.Errorf("super stream %s has the partitions %q, not %q", s.w.superStreamName(), streams, want)
	}
	return countStreams(ctx, a, streams)
}

// countStreams counts the messages of each stream. A missing one has none.
func countStreams(ctx context.Context, a client.Address, streams []string) (counts []uint64, err error) {
	for _, stream := range streams {
		n, err := countStream(ctx, a, stream)
		if unlessMissing(err) != nil {
			return nil, err
		}
		counts = append(counts, n)
	}
	return counts, nil
}

// countStream asks a stream's leader for the number of its messages.
func countStream(ctx context.Context, a client.Address, stream string) (uint64, error) {
	var first, end uint64
	conn, err := streamDialer{follow: true}.dialFor(ctx, a, stream)
	if err == nil {
		first, end, err = streamBounds(conn, stream)
		closeStream(conn)
	}
	if err != nil {
		return 0, fmt.Errorf("count the messages of %s: %w", stream, err)
	}
	return excess(end, first), nil
}

// PartitionsAtRisk returns the streams that the run would delete to make its super stream. It changes nothing.
func (m *Measurement) PartitionsAtRisk(ctx context.Context) (found []QueueAtRisk, err error) {
	if !m.Workload.superStream || m.Workload.Mode == ModeConsume || m.Workload.isUnique(m.Workload.superStreamName()) {
		return nil, nil
	}
	m.locate()
	if err := m.findNode(ctx, m.Patience); err != nil {
		return nil, err
	}
	s, a := superStream{&m.Workload}, m.nodes[m.node]
	existing, err := s.existing(ctx, a)
	if unlessMissing(err) != nil {
		return nil, err
	}
	streams, _ := s.partitions()
	streams = slices.Compact(slices.Sorted(slices.Values(append(streams, existing...))))
	for _, stream := range streams {
		n, err := countStream(ctx, a, stream)
		if unlessMissing(err) != nil {
			return nil, err
		}
		if q := (QueueAtRisk{Name: stream, Ready: int(n)}); err == nil && q.needsConsent() {
			found = append(found, q)
		}
	}
	return found, nil
}
