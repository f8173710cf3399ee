package node

import (
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// getQueue describes a queue, even another connection's exclusive one (A1-MGMT-10).
func (c *Client) getQueue(r *request) (int, any, error) {
	name, err := r.pathName()
	if err != nil {
		return 0, nil, err
	}
	if isReplyAddress(name) { // knowing the name is the permission, as in a passive declaration
		if !c.vhost.AwaitsReplies(name) {
			return 0, nil, c.vhost.NoQueue(name)
		}
		return 200, c.describe(&queue.Declaration{Name: name, AutoDelete: true}, topology.QueueInfo{Consumers: 1}), nil
	}
	if err := c.conn.Permits.CheckAny(access.Queue(name)); err != nil {
		return 0, nil, err
	}
	q := c.vhost.QueueNamed(name)
	if q == nil {
		return c.describeRemote(topology.QueueDeclaration{Name: name, Passive: true}, c.vhost.NoQueue(name))
	}
	return 200, c.describe(&q.Declaration, c.vhost.InfoOf(q)), nil
}

// putQueue declares a queue (A1-MGMT-11).
func (c *Client) putQueue(r *request) (status int, body any, err error) {
	d := topology.QueueDeclaration{Durable: true}
	if d.Name, err = r.pathName(); err == nil {
		err = r.read(fields{"durable": &d.Durable, "exclusive": &d.Exclusive, "auto_delete": &d.AutoDelete, "arguments": &d.Arguments})
	}
	if err != nil {
		return 0, nil, err
	}
	if state.IsReserved(d.Name) { // even if it exists
		return 0, nil, topology.ReservedQueue(d.Name)
	}
	q, created, err := c.conn.EnsureQueue(d)
	if err != nil {
		return c.describeRemote(d, err)
	}
	if status = 200; created {
		status = 201
	}
	if key := (name{c.vhost, q.Name}); created && d.Exclusive && d.Durable {
		c.registry.withQueue(key, func() { c.registry.mu.declaredDurable[key] = true })
	}
	return status, c.describe(&q.Declaration, c.vhost.InfoOf(q)), nil
}

// describeRemote answers a refused declaration if it is that of a partition in another shard.
func (c *Client) describeRemote(d topology.QueueDeclaration, refused error) (int, any, error) {
	p, info, err := c.conn.Caller.RedeclareRemote(d, refused)
	if err != nil {
		return 0, nil, err
	}
	return 200, c.describe(&p.Queue, info), nil
}

// describe returns a queue's map. Clients assert the type of each value (A1-MGMT-30), and RabbitMQ's JavaScript client recognises
// only the wide encoding of its flags.
func (c *Client) describe(q *queue.Declaration, info topology.QueueInfo) wire.Map {
	r := c.registry
	r.mu.Lock()
	durable := q.Durable || r.mu.declaredDurable[name{c.vhost, q.Name}]
	r.mu.Unlock()
	leader := r.broker.NodeName()
	var replicas wire.Array
	if c.cfg.Members != nil && q.Durable {
		for _, member := range c.cfg.Members() {
			replicas = append(replicas, member)
		}
	}
	if len(replicas) == 0 {
		replicas = wire.Array{leader}
	}
	return wire.Map{
		{Key: "name", Value: q.Name},
		{Key: "vhost", Value: c.vhost.Name},
		{Key: "durable", Value: wire.WideBool(durable)},
		{Key: "auto_delete", Value: wire.WideBool(q.AutoDelete)},
		{Key: "exclusive", Value: wire.WideBool(q.Exclusive)},
		{Key: "type", Value: q.Type()},
		{Key: "arguments", Value: message.MapOf(queue.TypedArguments(q))}, // A1-MGMT-32
		{Key: "leader", Value: leader},
		{Key: "replicas", Value: replicas},
		{Key: "message_count", Value: uint64(info.Ready)},
		{Key: "consumer_count", Value: uint32(info.Consumers)},
	}
}

// deleteQueue deletes a queue, which may be missing (A1-MGMT-12).
func (c *Client) deleteQueue(r *request) (int, any, error) {
	name, err := r.pathName()
	if err != nil {
		return 0, nil, err
	}
	n, err := c.conn.DeleteQueue(name, false, false)
	return 200, messageCount(n), err
}

// purgeQueue removes a queue's ready messages (A1-MGMT-13).
func (c *Client) purgeQueue(r *request) (int, any, error) {
	name, err := r.pathName()
	if err != nil {
		return 0, nil, err
	}
	n, err := c.conn.Purge(name)
	return 200, messageCount(n), err
}

func messageCount(n int) wire.Map { return wire.Map{{Key: "message_count", Value: uint64(n)}} }
