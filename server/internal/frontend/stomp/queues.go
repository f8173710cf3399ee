package stomp

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"strconv"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// The headers that become arguments of a queue.
var (
	numberArguments = []string{
		"x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority", "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes",
	}
	textArguments = []string{"x-queue-type", "x-max-age", "x-dead-letter-exchange", "x-dead-letter-routing-key"}
)

// arguments returns some of the frame's headers. An invalid number stays text, which the broker refuses by name.
func (c *conn) arguments(numbers, texts []string) amqp.Table {
	all := amqp.Table{}
	for _, name := range numbers {
		if n, err := strconv.ParseInt(c.frame.Text(name), 10, 64); err == nil {
			all[name] = n
		} else if value := c.frame.Get(name); value != nil {
			all[name] = string(value)
		}
	}
	for _, name := range texts {
		if value := c.frame.Get(name); value != nil {
			all[name] = string(value)
		}
	}
	return all
}

// namedQueue returns the declaration of a /queue.
func (c *conn) namedQueue(name string) topology.QueueDeclaration {
	return topology.QueueDeclaration{
		Name: name, Durable: c.flag("durable", true), AutoDelete: c.flag("auto-delete", false), Exclusive: c.flag("exclusive", false),
		Arguments: c.arguments(numberArguments, textArguments),
	}
}

func (c *conn) isDurable() bool { return c.flag("durable", false) || c.flag("persistent", false) }

// subscriptionQueue returns the declaration of the queue through which a subscription reads a topic or an exchange.
func (c *conn) subscriptionQueue(from destination) (topology.QueueDeclaration, error) {
	const prefix = "stomp-subscription-"
	d := c.namedQueue(c.frame.Text("x-queue-name"))
	d.Durable, d.AutoDelete = c.isDurable(), c.flag("auto-delete", true)
	d.Exclusive = c.flag("exclusive", !d.Durable && (from.kind == toExchange || d.Name == "")) // no client could find a random name again
	switch {
	case !isName(d.Name):
		return d, mistake("Invalid header", "'x-queue-name' has up to 255 bytes of UTF-8\n")
	case d.Durable && c.frame.Get("id") == nil:
		return d, mistake("Missing Header", "Header 'id' is required for durable subscriptions")
	case d.Durable:
		d.Name = cmp.Or(d.Name, prefix+subscriptionHash(from.key, c.frame.Text("id")))
	default:
		d.Name = cmp.Or(d.Name, prefix+topology.RandomName())
	}
	return d, nil
}

// subscriptionHash is RabbitMQ's, so a durable subscription finds its queue among imported definitions. It is the MD5 of a pair of
// strings in Erlang's external term format.
func subscriptionHash(key, id string) string {
	const version, smallTuple, emptyList, text = 131, 104, 106, 107
	term := []byte{version, smallTuple, 2}
	for _, s := range []string{key, id} {
		if s == "" {
			term = append(term, emptyList)
		} else {
			term = append(binary.BigEndian.AppendUint16(append(term, text), uint16(len(s))), s...)
		}
	}
	sum := md5.Sum(term)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// mayReadFrom checks the permissions of a subscription before it declares or binds anything.
func (c *conn) mayReadFrom(from destination, queue string) error {
	err := c.Client.MayUse(access.Read, access.Queue(queue))
	if err != nil || from.exchange == "" {
		return err
	}
	return cmp.Or(c.Client.MayUse(access.Write, access.Queue(queue)), c.Client.MayUse(access.Read, access.Exchange(from.exchange)))
}

// declare declares a queue, after the frames before it have taken effect.
func (c *conn) declare(d topology.QueueDeclaration) (name string, created bool, err error) {
	if err := c.flush(); err != nil {
		return "", false, err
	}
	q, created, err := c.Client.EnsureQueue(d)
	if err != nil {
		return "", false, err
	}
	return q.Name, created, nil
}
