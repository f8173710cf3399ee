package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/internal/recording"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// maxPlayers limits the producers of a recording, since each has a thread and buffers.
const maxPlayers = 256

// Play makes a recording the workload's topology and messages. The producers take the messages in turn. Without Messages or a Duration, it
// is played once. The caller must make sure that the virtual host is empty: the run deletes the queues and exchanges of the recording.
func (w *Workload) Play(r *recording.Recording) {
	w.Recording, w.Queues, w.IdleQueues = r, r.Active, len(r.Queues)-r.Active
	w.Size, w.Persistent, w.Unordered = Bytes(r.MeanSize), r.Persistent, r.Prioritized
	if w.Messages == 0 && w.Duration == 0 {
		w.Messages = int(r.Len())
	}
}

func (w *Workload) validateRecording() error {
	switch {
	case w.Recording == nil:
	case w.Producers > maxPlayers:
		return fmt.Errorf("a recording has at most %d producers", maxPlayers)
	case w.AutoAck || w.Prefetch == 0:
		for queue := range w.Queues {
			if w.playsStream(queue) {
				return errors.New("the recording has streams, whose consumers cannot use --auto-ack or --prefetch 0")
			}
		}
	}
	return nil
}

// playsStream reports whether a queue is a stream of the recording.
func (w *Workload) playsStream(queue int) bool {
	return w.Recording != nil && w.Recording.Queues[queue].IsStream()
}

// recordedNumber returns the place of a producer's message in the recording.
func (w *Workload) recordedNumber(producer int, sequence uint64) uint64 {
	return sequence*uint64(w.Producers) + uint64(producer)
}

// routeIndex returns which of a producer's routes one of its messages takes.
func (w *Workload) routeIndex(producer int, sequence uint64, routes int) int {
	if w.Recording != nil {
		return w.Recording.RouteOf(w.recordedNumber(producer, sequence))
	}
	return int(sequence % uint64(routes))
}

func (w *Workload) recordedRoutes() (routes []route) {
	for _, r := range w.Recording.Routes {
		routes = append(routes, route{queues: r.Queues})
	}
	return routes
}

// routeCounts remembers how many of a producer's first messages take each route of a recording.
type routeCounts struct {
	messages uint64
	byRoute  []uint64
}

// countRoutes returns how many of a producer's n messages take each route. The goroutine that watches the run calls it.
func (r routing) countRoutes(producer int, n uint64) []uint64 {
	c := &r.counts[producer]
	if c.byRoute == nil || n < c.messages {
		*c = routeCounts{byRoute: make([]uint64, len(r.shared))}
	}
	for ; c.messages < n; c.messages++ {
		c.byRoute[r.workload.routeIndex(producer, c.messages, len(r.shared))]++
	}
	return c.byRoute
}

// addRecordedShares is addShares for a recording.
func (r routing) addRecordedShares(counts []uint64, producer int, n uint64) {
	for i, share := range r.countRoutes(producer, n) {
		for _, queue := range r.shared[i].queues {
			counts[queue] += share
		}
	}
}

// arrivedExactly reports whether a queue's consumers got just the messages of a recording that a producer routed there. It visits only the
// deliveries. Visiting every message for each of a thousand queues would take longer than the run.
func (a *account) arrivedExactly(producer int, routed []bool, tracks []*track) bool {
	sent, missing := a.sent[producer], uint64(0)
	for i, n := range a.routing.countRoutes(producer, sent) {
		if routed[i] {
			missing += n
		}
	}
	for i, t := range tracks {
		for n := range t.all() {
			repeated := slices.ContainsFunc(tracks[:i], func(other *track) bool { return other.has(n) })
			if repeated || n >= sent || !routed[a.routing.workload.routeIndex(producer, n, len(routed))] {
				return false
			}
			missing--
		}
	}
	return missing == 0
}

// declareRecording declares a recording's topology. An interrupt waits for the answers that are due, or a declaration could overtake the
// deletions that follow.
func declareRecording(ctx context.Context, a client.Address, w *Workload) error {
	c, err := dial(context.WithoutCancel(ctx), a, 1)
	if err != nil {
		return err
	}
	defer c.HangUp()
	methods := w.recordedDeclarations()
	for _, answer := range []amqp.MethodID{amqp.ExchangeDeclareOkID, amqp.QueueDeclareOkID, amqp.QueueBindOkID, amqp.ExchangeBindOkID} {
		for some := range slices.Chunk(methods[answer], pipelined) {
			err := callEach(c, len(some), answer, func(i int) amqp.Method { return some[i] })
			if err = errors.Join(err, context.Cause(ctx)); err != nil {
				return err
			}
		}
	}
	return c.Close()
}

// recordedDeclarations returns the methods that declare a recording's topology, by their answers.
func (w *Workload) recordedDeclarations() map[amqp.MethodID][]amqp.Method {
	methods := map[amqp.MethodID][]amqp.Method{}
	add := func(answer amqp.MethodID, m amqp.Method) { methods[answer] = append(methods[answer], m) }
	for _, x := range w.Recording.Exchanges {
		add(amqp.ExchangeDeclareOkID, &amqp.ExchangeDeclare{Exchange: x.Name, Type: x.Type, Durable: true, Arguments: x.Arguments})
	}
	for _, q := range w.Recording.Queues {
		arguments := maps.Clone(q.Arguments)
		if !q.IsStream() {
			maps.Copy(arguments, w.Arguments)
		}
		if arguments["x-queue-type"] != "classic" {
			delete(arguments, "x-max-priority")
		}
		add(amqp.QueueDeclareOkID, &amqp.QueueDeclare{Queue: q.Name, Durable: true, Arguments: arguments})
	}
	for _, b := range w.Recording.Bindings {
		if b.DestinationKind == router.ToQueue {
			add(amqp.QueueBindOkID, &amqp.QueueBind{Queue: b.Destination, Exchange: b.Source, RoutingKey: b.Key, Arguments: b.Arguments})
		} else {
			add(amqp.ExchangeBindOkID, &amqp.ExchangeBind{Destination: b.Destination, Source: b.Source, RoutingKey: b.Key, Arguments: b.Arguments})
		}
	}
	return methods
}

// removeRecordedExchanges deletes a recording's exchanges, and its bindings between the broker's own.
func removeRecordedExchanges(c *client.Conn, r *recording.Recording) error {
	for _, b := range r.Bindings {
		if strings.HasPrefix(b.Source, "amq.") && strings.HasPrefix(b.Destination, "amq.") {
			unbind := &amqp.ExchangeUnbind{Destination: b.Destination, Source: b.Source, RoutingKey: b.Key, Arguments: b.Arguments}
			if _, err := call(c, unbind, amqp.ExchangeUnbindOkID); err != nil {
				return err
			}
		}
	}
	return callEach(c, len(r.Exchanges), amqp.ExchangeDeleteOkID, func(i int) amqp.Method {
		return &amqp.ExchangeDelete{Exchange: r.Exchanges[i].Name}
	})
}
