package stomp

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// subscription is a consumer. The writer reads head and mark, which are immutable.
type subscription struct {
	head []byte // begins each MESSAGE
	mark string // in the ids of its messages

	consumer  *queue.Consumer
	queue     string
	ownsQueue bool      // the queue exists for this subscription
	givenName string    // of that queue. As in RabbitMQ, only an UNSUBSCRIBE that repeats it deletes the queue.
	settledTo queue.Tag // the last that a cumulative ack has named
}

func (u *subscription) memory() int {
	arguments := u.consumer.Arguments
	return 1<<10 + 2*len(u.head) + frontend.TableMemory(arguments) + frontend.SearchMemory(false, arguments["x-stream-filter"] != nil)
}

// consumerTag returns the tag for the subscription that the frame names. Version 1.0 may name it by its destination.
func (c *conn) consumerTag() (string, error) {
	tag := "Q_" + c.frame.Text("destination")
	if id := c.frame.Get("id"); id != nil {
		tag = "T_" + string(id)
	}
	if !isName(tag) || strings.HasPrefix(tag, "T_"+toTempQueue+"/") {
		return "", mistake("Invalid id", "An id has up to 253 bytes of UTF-8, and does not begin with %s/\n", toTempQueue)
	}
	return tag, nil
}

func (c *conn) newSubscription(tag string, id []byte) *subscription {
	u := &subscription{head: []byte("MESSAGE\n"), mark: individualMark}
	if u.consumer = (&queue.Consumer{Tag: tag, Session: c.session.Session, NoAck: true, Link: u}); id != nil {
		u.head = wire.AppendHeader(u.head, "subscription", id, c.escaped)
	}
	return u
}

func (c *conn) subscribe() error {
	from, err := c.destination()
	if err != nil {
		return err
	}
	tag, err := c.consumerTag()
	if err != nil {
		return err
	}
	if c.subscriptions[tag] != nil {
		return fatal("Duplicated subscription identifier", "A subscription identified by '%s' already exists.", tag)
	}
	u := c.newSubscription(tag, c.frame.Get("id"))
	if err := cmp.Or(c.readOptions(u), c.flush()); err != nil {
		return err
	}
	d := c.namedQueue(from.key)
	if u.ownsQueue = from.exchange != ""; u.ownsQueue {
		u.givenName = c.frame.Text("x-queue-name")
		u.consumer.Arguments[broker.SubscribedExchange], u.consumer.Arguments[broker.SubscribedKey] = from.exchange, from.key
		if d, err = c.subscriptionQueue(from); err != nil {
			return err
		}
	} else if from.kind != toQueue || len(d.Arguments) == 0 && c.Client.Host.QueueNamed(d.Name) != nil {
		return c.consume(u, d.Name)
	}
	if err := c.mayReadFrom(from, d.Name); err != nil {
		return err
	}
	return c.declareAndConsume(u, d, from)
}

// readOptions reads the headers that configure a consumer.
func (c *conn) readOptions(u *subscription) error {
	switch mode := strings.TrimSpace(c.frame.Text("ack")); mode {
	case "", "auto":
	case "client":
		u.consumer.NoAck, u.mark = false, cumulativeMark
	case "client-individual":
		u.consumer.NoAck = false
	default:
		return mistake("Invalid header", "'ack' is %.40q, not auto, client or client-individual\n", mode)
	}
	limit, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(c.frame.Text("prefetch-count")), "0"), 10, 64)
	if err != nil {
		return mistake("Invalid header", "'prefetch-count' is not a number\n")
	}
	arguments := c.arguments([]string{"x-priority"}, nil)
	if start := c.frame.Text("x-stream-offset"); start != "" {
		arguments["x-stream-offset"] = streamOffset(start)
	}
	if list := c.frame.Text("x-stream-filter"); list != "" {
		var values []any
		for value := range strings.SplitSeq(list, ",") {
			values = append(values, value)
		}
		arguments["x-stream-filter"], arguments["x-stream-match-unfiltered"] = values, c.flag("x-stream-match-unfiltered", false)
	}
	u.consumer.Limit, u.consumer.Arguments = int(min(limit, math.MaxUint16)), arguments
	return nil
}

// streamOffset converts offset=N and timestamp=SECONDS. The broker reads the other forms.
func streamOffset(text string) any {
	kind, number, _ := strings.Cut(text, "=")
	switch n, err := strconv.ParseInt(number, 10, 64); {
	case err == nil && kind == "offset":
		return n
	case err == nil && kind == "timestamp":
		return amqp.Timestamp(n)
	}
	return text
}

// declareAndConsume leaves no new queue behind if it fails. An auto-delete queue that has never had a consumer would stay.
func (c *conn) declareAndConsume(u *subscription, d topology.QueueDeclaration, from destination) error {
	name, created, err := c.declare(d)
	if err == nil && from.exchange != "" {
		err = c.Client.BindQueue(from.exchange, name, from.key, nil)
	}
	if err == nil {
		err = c.consume(u, name)
	}
	if err != nil && created {
		_, _ = c.Client.DeleteQueue(name, true, !u.ownsQueue) // it stays if another client has begun to use it
	}
	return err
}

// consume starts a subscription. After an error the connection closes, which releases the memory.
func (c *conn) consume(u *subscription, name string) error {
	err := cmp.Or(c.Client.Rights.MayConsume(name, func() int { return len(c.subscriptions) }), c.Client.Memory.Reserve(u.memory()))
	if err == nil {
		err = c.Client.Consume(name, u.consumer, func() {})
	}
	u.queue, c.subscriptions[u.consumer.Tag] = name, u
	return err
}

// replyQueue returns the name of the private queue behind a /temp-queue, and subscribes to it when it is first used.
func (c *conn) replyQueue(replyTo string) (string, error) {
	if u := c.subscriptions[replyTo]; u != nil {
		return u.queue, nil
	}
	u := c.newSubscription(replyTo, []byte(replyTo))
	err := c.declareAndConsume(u, topology.QueueDeclaration{Exclusive: true, AutoDelete: true}, destination{})
	return u.queue, err
}

// unsubscribe ends a subscription. Its unacked messages can still be acked, and return to their queue when the connection ends.
func (c *conn) unsubscribe() error {
	tag, err := c.consumerTag()
	if err = cmp.Or(err, c.flush()); err != nil {
		return err
	}
	u := c.subscriptions[tag]
	if u == nil {
		return mistake("No subscription found", "UNSUBSCRIBE must refer to an existing subscription.\nSubscription to %q not found.\n", tag)
	}
	delete(c.subscriptions, tag)
	c.Client.Memory.Release(u.memory())
	c.Client.CancelConsumer(u.consumer)
	if u.ownsQueue && c.isDurable() && u.givenName == c.frame.Text("x-queue-name") {
		_, err = c.Client.DeleteQueue(u.queue, false, false)
	}
	return err
}
