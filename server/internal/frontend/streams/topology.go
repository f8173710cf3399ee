package streams

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// argumentsOf converts the arguments of a new stream to those of a queue. Like RabbitMQ, it ignores unknown ones.
func argumentsOf(r *request) (amqp.Table, error) {
	all := amqp.Table{}
	for key, value := range r.Properties() {
		switch key {
		case "max-age", "queue-leader-locator":
			all["x-"+key] = value
		case "max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "initial-cluster-size":
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return nil, refusal.Errorf(refusal.Precondition, "%s must be an integer, not %.40q", key, value)
			}
			all["x-"+key] = n
		}
	}
	return all, r.Err()
}

func (c *conn) create(r *request) error {
	name := r.Text()
	arguments, err := argumentsOf(r)
	if err != nil {
		return err
	}
	return c.Client.CreateStream(name, arguments)
}

func (c *conn) delete(r *request) error {
	s, err := c.find(&r.Frame, r.Text(), access.Configure)
	if err == nil {
		_, err = c.Client.DeleteQueue(s.Queue.Name, false, false)
	}
	return err
}

func (c *conn) createSuperStream(r *request) error {
	name, streams, keys := r.Text(), r.Texts(), r.Texts()
	arguments, err := argumentsOf(r)
	if err != nil {
		return err
	}
	if len(streams) != len(keys) {
		return refusal.Errorf(refusal.Precondition, "%d partitions have %d binding keys", len(streams), len(keys))
	}
	partitions := make([]topology.Partition, len(streams))
	for i := range streams {
		partitions[i] = topology.Partition{Stream: streams[i], Key: keys[i]}
	}
	return c.Client.CreateSuperStream(name, partitions, arguments)
}

// partitions answers Partitions, and Route, which asks only for those with one key.
func (c *conn) partitions(r *request) error {
	var key string
	if r.Key == wire.Route {
		key = r.Text()
	}
	all, err := c.Client.Host.Partitions(r.Text())
	if c.Client.Rights.MayStay() != nil { // any user of the virtual host may ask, but the connection outlasts that permission
		all, err = nil, wire.AccessRefused
	}
	var names []string
	for _, p := range all {
		if r.Key == wire.Partitions || p.Key == key {
			names = append(names, p.Stream)
		}
	}
	r.result = []any{names}
	return err
}
