package node

import (
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

const argQueueType = "x-queue-type"

// findOrCreate returns the queue of an address, whatever its arguments. It declares a missing one if the address allows that (A1-V1-11).
func (c *Client) findOrCreate(a *address) (*queue.Queue, error) {
	if q := c.vhost.QueueNamed(a.queue); q != nil {
		return q, nil
	}
	if !a.creates || c.cfg.NoAutoCreate || state.IsReserved(a.queue) {
		return nil, c.vhost.NoQueue(a.queue)
	}
	q, _, err := c.conn.EnsureQueue(topology.QueueDeclaration{Name: a.queue, Durable: true, Arguments: topology.JMSQueueArguments()})
	if Condition(err) != nil {
		if q := c.vhost.QueueNamed(a.queue); q != nil { // another client has just declared it differently
			return q, nil
		}
	}
	return q, err
}
