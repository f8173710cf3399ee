package load

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// QueueAtRisk is an existing queue that a run would delete or drain.
type QueueAtRisk struct {
	Name      string
	Ready     int
	Consumers int  // they may hold unacked messages, which AMQP does not count
	Drained   bool // the run consumes from the queue instead of deleting it
}

// needsConsent is false only for a queue with a made-up name that no run uses: it may be drained, or deleted if it is empty.
func (q QueueAtRisk) needsConsent() bool {
	return !strings.HasPrefix(q.Name, ownPrefix) || q.Consumers > 0 || q.Ready > 0 && !q.Drained
}

// QueuesAtRisk returns the existing queues that the workloads would delete or drain. It changes nothing.
func QueuesAtRisk(ctx context.Context, a client.Address, workloads []Workload) (found []QueueAtRisk, err error) {
	drained := map[string]bool{}
	for _, w := range workloads {
		for i := range w.queuesAtRisk() {
			if name := w.nameOf(i); !w.isUnique(name) {
				drained[name] = w.Mode == ModeConsume || w.Existing != nil
			}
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
		if q == nil {
			continue
		}
		if at := (QueueAtRisk{name, int(q.MessageCount), int(q.ConsumerCount), drained[name]}); at.needsConsent() {
			found = append(found, at)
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
	case w.Existing != nil && !w.consumes():
		return 0
	case w.Mode != ModeConsume && w.Existing == nil:
		return w.Queues + w.IdleQueues
	case w.onlyReads():
		return 0
	}
	return w.Queues
}

// lookUpQueue returns nil for a missing queue, and then reopens the channel, which the broker has closed.
func lookUpQueue(c *client.Conn, name string) (*amqp.QueueDeclareOk, error) {
	q, err := queueState(c, name)
	if !queueIsGone(err) {
		return q, err
	}
	if err = c.Send(client.FirstChannel, &amqp.ChannelCloseOk{}); err == nil {
		_, err = call(c, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID)
	}
	return nil, err
}
