package measure

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// The behaviours of a fleet's clients. Those of AMQP use the stock client.

const (
	topicExchange = "amq.topic" // MQTT uses it too
	heartbeat     = time.Minute // both brokers propose it
)

// withChannel calls use on a new connection, which ends with ctx.
func withChannel(ctx context.Context, node member, use func(*amqp091.Channel) error) error {
	socket, err := (&net.Dialer{}).DialContext(ctx, "tcp", node.amqp)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	conn, err := amqp091.Open(socket, amqp091.Config{
		SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/", Heartbeat: heartbeat, Locale: "en_US",
	})
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return use(ch)
}

func persistentMessage(body string) amqp091.Publishing {
	return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)}
}

// publishConfirmed waits for the broker's answer, and reports whether it is an ack.
func publishConfirmed(ch *amqp091.Channel, exchange, key string, m amqp091.Publishing) (bool, error) {
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	switch {
	case err != nil:
		return false, err
	case confirm.Wait():
		return true, nil
	case ch.IsClosed():
		return false, amqp091.ErrClosed
	}
	return false, nil
}

// next returns a body that no other message has.
func (c *fleetClient) next() string {
	c.sent++
	return fmt.Sprint(c.name, "-", c.sent)
}

// keepPublishing calls publish ten times a second, on a channel with confirms, until the fleet finishes.
func (c *fleetClient) keepPublishing(ctx context.Context, node member, publish func(*amqp091.Channel) error) error {
	return withChannel(ctx, node, func(ch *amqp091.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		c.noteConnected()
		for lab.Sleep(ctx, publishPause) == nil {
			finishing := false
			c.locked(func() { finishing = c.mu.finishing })
			if finishing {
				continue
			}
			if err := publish(ch); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

// order publishes persistent messages. The wait for a confirm includes all failed attempts and reconnections.
func (c *fleetClient) order(ctx context.Context, node member) error {
	return c.keepPublishing(ctx, node, func(ch *amqp091.Channel) error {
		if c.since.IsZero() {
			c.since = time.Now()
		}
		body := c.next()
		ok, err := publishConfirmed(ch, "", c.orders, persistentMessage(body))
		if ok {
			c.noteWork(func() { c.mu.ordered[body], c.mu.longestWait = true, max(c.mu.longestWait, time.Since(c.since)) })
			c.since = time.Time{}
		}
		return err
	})
}

// broadcast publishes transient messages to all subscribers and devices. A nack counts too: RabbitMQ sends one while an exclusive queue
// of a dead node is still bound, although the other queues get the message.
func (c *fleetClient) broadcast(ctx context.Context, node member) error {
	return c.keepPublishing(ctx, node, func(ch *amqp091.Channel) error {
		body := c.next()
		_, err := publishConfirmed(ch, topicExchange, c.news, amqp091.Publishing{Body: []byte(body)})
		if err == nil {
			c.noteWork(func() { c.mu.announced = append(c.mu.announced, body) })
		}
		return err
	})
}

// takeInTurn handles the messages of a queue one at a time, and acks each afterwards.
func (c *fleetClient) takeInTurn(ctx context.Context, node member, queue string, handle func(*amqp091.Channel, *amqp091.Delivery) error) error {
	return withChannel(ctx, node, func(ch *amqp091.Channel) error {
		if err := ch.Qos(1, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		c.noteConnected()
		for d := range deliveries {
			if err := errors.Join(handle(ch, &d), d.Ack(false)); err != nil {
				return err
			}
		}
		return amqp091.ErrClosed
	})
}

// work finishes each job that it begins, even if its connection closes meanwhile.
func (c *fleetClient) work(ctx context.Context, node member) error {
	return c.takeInTurn(ctx, node, c.jobs, func(_ *amqp091.Channel, job *amqp091.Delivery) error {
		c.noteWork(func() {
			if c.mu.started[string(job.Body)] {
				c.mu.repeatedJobs++
			}
			c.mu.started[string(job.Body)] = true
		})
		return lab.Sleep(ctx, jobTime)
	})
}

func (c *fleetClient) serve(ctx context.Context, node member) error {
	return c.takeInTurn(ctx, node, c.calls, func(ch *amqp091.Channel, request *amqp091.Delivery) error {
		c.noteWork(func() {})
		return errors.Join(lab.Sleep(ctx, callTime), ch.Publish("", request.ReplyTo, false, false, amqp091.Publishing{CorrelationId: request.CorrelationId}))
	})
}

// ackInBatches publishes events, and consumes them with one ack for each batch. A silence lasts until the next delivery, or the connection's end.
func (c *fleetClient) ackInBatches(ctx context.Context, node member) error {
	return withChannel(ctx, node, func(ch *amqp091.Channel) error {
		if err := ch.Qos(10*ackBatch, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(c.events, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		c.noteConnected()
		tick := time.NewTicker(eventPause)
		defer tick.Stop()
		for last := time.Now(); err == nil; {
			select {
			case <-tick.C:
				err = ch.Publish("", c.events, false, false, persistentMessage(c.next()))
			case d, open := <-deliveries:
				if !open {
					return amqp091.ErrClosed
				}
				c.noteWork(func() {})
				if last = time.Now(); d.DeliveryTag%ackBatch == 0 {
					err = d.Ack(true)
				}
			}
			c.locked(func() { c.mu.longestSilence = max(c.mu.longestSilence, time.Since(last)) })
		}
		return err
	})
}

// consumeOwn declares an exclusive queue, and consumes it without acks.
func consumeOwn(ch *amqp091.Channel) (name string, deliveries <-chan amqp091.Delivery, err error) {
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err == nil {
		deliveries, err = ch.Consume(q.Name, "", true, false, false, false, nil)
	}
	return q.Name, deliveries, err
}

// call makes one call after another. A call fails if it times out, or if the connection closes before the reply.
func (c *fleetClient) call(ctx context.Context, node member) error {
	return withChannel(ctx, node, func(ch *amqp091.Channel) error {
		replyTo, replies, err := consumeOwn(ch)
		if err != nil {
			return err
		}
		c.noteConnected()
		for err == nil {
			id, answered := c.next(), false
			if err = ch.Publish("", c.calls, false, false, amqp091.Publishing{ReplyTo: replyTo, CorrelationId: id}); err == nil {
				answered, err = awaitReply(replies, id)
			}
			if answered {
				c.noteWork(func() {})
			} else {
				c.locked(func() { c.mu.failedCalls++ })
			}
		}
		return err
	})
}

func awaitReply(replies <-chan amqp091.Delivery, id string) (answered bool, err error) {
	for timeout := time.After(callTimeout); ; {
		select {
		case reply, open := <-replies:
			if !open {
				return false, amqp091.ErrClosed
			} else if reply.CorrelationId == id {
				return true, nil
			}
		case <-timeout:
			return false, nil
		}
	}
}

func (c *fleetClient) hear(body []byte) {
	c.noteWork(func() {
		if c.heard == nil {
			c.heard = map[string]bool{}
		}
		c.heard[string(body)] = true
	})
}

func (c *fleetClient) subscribe(ctx context.Context, node member) error {
	return withChannel(ctx, node, func(ch *amqp091.Channel) error {
		queue, deliveries, err := consumeOwn(ch)
		if err == nil {
			err = ch.QueueBind(queue, c.news, topicExchange, false, nil)
		}
		if err != nil {
			return err
		}
		c.noteConnected()
		for d := range deliveries {
			c.hear(d.Body)
		}
		return amqp091.ErrClosed
	})
}

// beDevice is an MQTT client with a clean session and a will. It subscribes to the broadcasts.
func (c *fleetClient) beDevice(ctx context.Context, node member) error {
	conn, _, err := dialDevice(node.mqtt, c.news+"-"+c.name, heartbeat/4, func(p *mqtt.Connect) {
		p.Will = &mqtt.Will{Topic: []byte(c.wills), Payload: []byte(c.name), QoS: 1}
	})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.Timeout = heartbeat
	err = conn.Write(conn.SubscribePacket(mqtttest.Filter(c.news, 1)))
	for err == nil {
		err = c.readPacket(conn)
	}
	return err
}

// readPacket handles a device's next packet. A message may precede the SUBACK.
func (c *fleetClient) readPacket(conn *mqtttest.Conn) error {
	p, err := conn.Read()
	if err != nil {
		return err
	}
	if p.Type == mqtt.SUBACK {
		c.noteConnected()
		return nil
	}
	m, err := mqtt.ParsePublish(p, conn.Version)
	if err != nil {
		return err
	}
	c.hear(m.Payload)
	if m.QoS == 0 {
		return nil
	}
	return conn.Write(mqtt.AppendAck(nil, conn.Version, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID}))
}
