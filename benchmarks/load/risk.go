package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// QueueAtRisk is an existing queue whose messages a run would discard.
type QueueAtRisk struct {
	Name      string
	Ready     int
	Consumers int  // they may hold unacked messages, which AMQP does not count
	Drained   bool // the run consumes from the queue instead of deleting it
}

// QueuesAtRisk returns the queues with messages or consumers that the workloads would delete or drain. It changes nothing.
func QueuesAtRisk(ctx context.Context, a client.Address, workloads []Workload) (found []QueueAtRisk, err error) {
	drained := map[string]bool{}
	for _, w := range workloads {
		for i := range w.queuesAtRisk() {
			drained[w.nameOf(i)] = w.Mode == ModeConsume
		}
	}
	if len(drained) == 0 {
		return nil, nil
	}
	c, err := reach(ctx, a, 0)
	if err != nil {
		return nil, err
	}
	defer c.HangUp()
	for _, name := range slices.Sorted(maps.Keys(drained)) {
		q, err := lookUpQueue(c, name)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("check whether the queues are in use: %w", err), ctx.Err())
		}
		if q.MessageCount > 0 || q.ConsumerCount > 0 {
			found = append(found, QueueAtRisk{name, int(q.MessageCount), int(q.ConsumerCount), drained[name]})
		}
	}
	return found, c.Close()
}

// queuesAtRisk returns how many queues, as nameOf numbers them, lose their messages in a run.
func (w *Workload) queuesAtRisk() int {
	switch {
	case w.Recording != nil: // it is refused unless the virtual host is empty
		return 0
	case w.mqtt || w.superStream: // see PartitionsAtRisk
		return 0
	case w.Mode != ModeConsume:
		return w.Queues + w.IdleQueues
	case w.Stream || w.ConsumerArguments["x-browse"] == true:
		return 0
	}
	return w.Queues
}

// lookUpQueue returns zero counts for a missing queue, and then reopens the channel, which the broker has closed.
func lookUpQueue(c *client.Conn, name string) (*amqp.QueueDeclareOk, error) {
	q, err := queueState(c, name)
	if !queueIsGone(err) {
		return q, err
	}
	if err = c.Send(client.FirstChannel, &amqp.ChannelCloseOk{}); err == nil {
		_, err = call(c, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID)
	}
	return &amqp.QueueDeclareOk{}, err
}
