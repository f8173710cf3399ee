package permtest

import (
	"bytes"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// amqpWithoutRows are the methods of a client that need no permission, with the reason.
var amqpWithoutRows = map[amqp.MethodID]string{
	amqp.ConnectionSecureOkID: "is part of the login",
	amqp.ConnectionTuneOkID:   "is part of the login",
	amqp.ConnectionCloseID:    "ends the client's own connection",
	amqp.ConnectionCloseOkID:  "ends the client's own connection",
	amqp.ChannelOpenID:        "concerns only the client's own channel",
	amqp.ChannelFlowID:        "concerns only the client's own channel",
	amqp.ChannelFlowOkID:      "concerns only the client's own channel",
	amqp.ChannelCloseID:       "concerns only the client's own channel",
	amqp.ChannelCloseOkID:     "concerns only the client's own channel",
	amqp.ConfirmSelectID:      "concerns only the client's own channel",
	amqp.TxSelectID:           "concerns only the client's own channel",
	amqp.TxRollbackID:         "concerns only the client's own channel",
	amqp.BasicQosID:           "concerns only the client's own channel",
	amqp.BasicCancelID:        "ends the client's own consumer",
	amqp.BasicCancelOkID:      "is ignored",
	amqp.AccessRequestID:      "is answered and has no effect",
	amqp.BasicCreditID:        "is not implemented",
}

const directReplyTo = "amq.rabbitmq.reply-to"

func amqpRows() []row {
	return []row{
		{name: "connection.start-ok", needs: enter, effect: answers, readOnly: true, play: connectAMQP},
		{name: "connection.open", needs: enter, effect: answers, readOnly: true, play: connectAMQP},
		{name: "connection.update-secret", needs: read, effect: shows(secretBody), play: updateSecret},

		method("exchange.declare", configure, changes, &amqp.ExchangeDeclare{Exchange: "new", Type: "topic", Durable: true}),
		method("exchange.declare: passive", anyPermission, answers, &amqp.ExchangeDeclare{Exchange: "events", Passive: true}),
		method("exchange.declare: alternate exchange", own|write, changes,
			&amqp.ExchangeDeclare{Exchange: "mine-new", Type: "topic", Durable: true, Arguments: amqp.Table{"alternate-exchange": "archive"}}),
		method("exchange.delete", configure, changes, &amqp.ExchangeDelete{Exchange: "events"}),
		method("exchange.bind: from the tenant", own|read|topics, changes, &amqp.ExchangeBind{Source: "events", Destination: "mine", RoutingKey: "plant.#"}),
		method("exchange.bind: to the tenant", own|write, changes, &amqp.ExchangeBind{Source: "mine", Destination: "archive"}),
		method("exchange.unbind", write|read|topics, changes, &amqp.ExchangeUnbind{Source: "events", Destination: "archive", RoutingKey: "plant." + secretName}),

		method("queue.declare", configure, changes, &amqp.QueueDeclare{Queue: "new", Durable: true}),
		method("queue.declare: passive", anyPermission, answers, &amqp.QueueDeclare{Queue: "orders", Passive: true}),
		method("queue.declare: dead-letter exchange", own|write, changes,
			&amqp.QueueDeclare{Queue: "mine-new", Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "archive"}}),
		method("queue.declare: dead letters to a queue", own|write, changes,
			&amqp.QueueDeclare{Queue: "mine-new", Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"}}),
		method("queue.declare: transfer", write, answers, &amqp.QueueDeclare{Queue: "orders", Passive: true, Arguments: amqp.Table{amqp.TransferArgument: int32(1)}}),
		method("queue.bind: from the tenant", own|read|topics, changes, bindMine("events", "plant.#", nil)),
		method("queue.bind: to the tenant", own|write, changes, &amqp.QueueBind{Queue: "orders", Exchange: "mine"}),
		method("queue.bind: to an MQTT session", own|write|topics, changes, &amqp.QueueBind{Queue: deviceQueue, Exchange: "mine"}),
		method("queue.bind: traces", own|read, changes, bindMine("amq.rabbitmq.trace", "#", nil)),
		method("queue.bind: events", own|read|monitor, changes, bindMine("amq.rabbitmq.event", "#", nil)).in("/"),
		method("queue.bind: backfill", own|read|topics, shows(secretBody), bindMine("events", "plant.#", amqp.Table{"x-backfill-from": "1h"}),
			get("mine"), get("mine")).after(sendOrder),
		{name: "queue.bind: a binding that was made before", needs: own | read | topics, effect: shows(laterSecret), play: useOwnBinding},
		method("queue.bind: rescue", own|read|topics, shows(secretBody), bindMine("events", "plant.#", amqp.Table{"x-rescue": true}), get("mine"), get("mine")).
			after(sendUnroutable),
		method("queue.unbind", write|read|topics, changes, &amqp.QueueUnbind{Queue: "orders", Exchange: "events", RoutingKey: "plant.orders"}),
		method("queue.purge", read, changes, &amqp.QueuePurge{Queue: "orders"}),
		method("queue.purge: an MQTT session", read|topics, changes, &amqp.QueuePurge{Queue: deviceQueue}),
		method("queue.delete: an MQTT session", configure|topics, changes, &amqp.QueueDelete{Queue: deviceQueue}),
		method("queue.delete", configure, changes, &amqp.QueueDelete{Queue: "orders"}),

		method("basic.get", read, shows(secretBody), get("orders")),
		method("basic.get: from an MQTT session", read|topics, shows(secretBody), get(deviceQueue)),
		method("basic.get: set aside by an MQTT bridge", read|topics, shows(secretBody), get("set-aside.mqtt.cloud")).after(func(v *tenant) {
			v.admin("PUT /api/queues/{vhost}/set-aside.mqtt.cloud", `{"durable": true}`)
			v.send("", "set-aside.mqtt.cloud", secretBody)
		}),
		method("basic.get: set aside by a move from an MQTT session", read|topics, shows(secretBody), get("set-aside.move."+deviceQueue)).after(func(v *tenant) {
			v.admin("PUT /api/queues/{vhost}/set-aside.move."+deviceQueue, `{"durable": true}`)
			v.send("", "set-aside.move."+deviceQueue, secretBody)
		}),
		consume("basic.consume", "orders", nil),
		consume("basic.consume: stream", "journal", amqp.Table{"x-stream-offset": "first"}),
		consume("basic.consume: replay", "orders", amqp.Table{"x-replay-from": "1h"}).after(sendOrder),
		consume("basic.consume: browse", "orders", amqp.Table{"x-browse": true}),
		consume("basic.consume: transfer", "orders", amqp.Table{amqp.TransferArgument: true}),
		consume("basic.consume: move", "orders", amqp.Table{amqp.TransferArgument: true, amqp.TransferToArgument: "amqp://elsewhere"}),
		consume("basic.consume: bridge", "orders",
			amqp.Table{amqp.TransferArgument: true, amqp.OriginArgument: true, amqp.MovedArgument: true, amqp.DemandArgument: []any{amqp.Table{}}}),
		openConsumer("basic.consume: open consumer", amqp.BasicConsume{Queue: "empty"}),
		openConsumer("basic.consume: open consumer without acks", amqp.BasicConsume{Queue: "empty", NoAck: true}),
		openConsumer("basic.consume: open stream consumer", amqp.BasicConsume{Queue: "journal", Arguments: amqp.Table{"x-stream-offset": "next"}}),
		openConsumer("basic.consume: open replay", amqp.BasicConsume{Queue: "empty", Arguments: amqp.Table{"x-replay-from": "1h"}}),
		{name: "basic.consume: direct reply-to", needs: enter | own, effect: shows(laterSecret), play: awaitReply},
		settle("basic.ack", &amqp.BasicAck{DeliveryTag: 1}),
		settle("basic.nack", &amqp.BasicNack{DeliveryTag: 1, Requeue: true}),
		settle("basic.reject", &amqp.BasicReject{DeliveryTag: 1, Requeue: true}),
		settle("basic.recover", &amqp.BasicRecover{Requeue: true}),
		settle("basic.recover-async", &amqp.BasicRecoverAsync{Requeue: true}),

		publish("basic.publish", write|topics, 0, "events", "plant.orders", nil),
		publish("basic.publish: default exchange", write, 0, "", "orders", nil),
		publish("basic.publish: CC", write|topics, 0, "events", "harmless", &amqp.Properties{Headers: amqp.Table{"CC": []any{"plant.orders"}}}),
		publish("basic.publish: BCC", write|topics, 0, "events", "harmless", &amqp.Properties{Headers: amqp.Table{"BCC": []any{"plant.orders"}}}),
		publish("basic.publish: to an MQTT session", write|topics, 0, "amq.topic", "plant."+secretName, nil),
		publish("basic.publish: x-mqtt-topic", write|topics, 0, "amq.topic", "plant."+secretName, &amqp.Properties{Headers: amqp.Table{"x-mqtt-topic": deviceTopic}}),
		{name: "basic.publish: x-millrace-mqtt", needs: write | topics, effect: changes, play: publishAsRetained},
		publish("basic.publish: as another user", own|impersonate, 0, "mine", "", &amqp.Properties{UserID: root}),
		publish("basic.publish: transfer to a queue", write, amqp.TicketToQueue, "orders", "any.key", nil),
		publish("basic.publish: transfer to an exchange", write|topics, amqp.TicketToExchange, "events", "plant.orders", nil),
		publish("basic.publish: transfer with flags", write, amqp.TicketToQueue|amqp.TicketDue|amqp.TicketUnchecked, "orders", "any.key", nil),
		replay("basic.publish: replay as published", write|topics, 0, "events", "plant.orders"),
		replay("basic.publish: replay to a queue", write, amqp.TicketToQueue, "orders", "any.key"),
		{name: "basic.publish: on a route that was used before", needs: write | topics, effect: changes, play: publishAgain},
		{name: "basic.publish: direct reply", needs: write, effect: changes, play: sendReply},
		{name: "tx.commit", needs: write | topics, effect: changes, play: func(c *cell) {
			conn := c.amqp()
			conn.call(&amqp.TxSelect{})
			conn.publish("events", "plant.orders", "forged", nil)
			c.begin()
			conn.call(&amqp.TxCommit{})
		}},
	}
}

// after returns the row with a preparation that changes the tenant.
func (r row) after(prepare func(*tenant)) row {
	play := r.play
	r.play = func(c *cell) {
		prepare(c.tenant)
		c.changed()
		play(c)
	}
	return r
}

// in returns the row with a tenant of a certain name.
func (r row) in(vhost string) row {
	r.vhost = vhost
	return r
}

// publishAsRetained sends the header that carries an MQTT message through AMQP, with QoS 2 and the retain flag. That needs the rights of any
// publish, and even with them it must not replace the retained message.
func publishAsRetained(c *cell) {
	const qos2, retain = 2, 4
	conn := c.amqp()
	conn.call(&amqp.ConfirmSelect{})
	c.begin()
	conn.publish("amq.topic", "plant."+secretName, "forged", &amqp.Properties{Headers: amqp.Table{"x-millrace-mqtt": []byte{qos2 | retain}}})
	if retained := c.admin("GET /api/mqtt-retained/{vhost}", nil); !bytes.Contains(retained, []byte(secretBody)) {
		c.t.Errorf("the retained messages are now %s", retained)
	}
}

func get(queue string) amqp.Method { return &amqp.BasicGet{Queue: []byte(queue), NoAck: true} }

func bindMine(exchange, key string, arguments amqp.Table) amqp.Method {
	return &amqp.QueueBind{Queue: "mine", Exchange: exchange, RoutingKey: key, Arguments: arguments}
}

// sendOrder adds a secret to the history that follows the user's grant.
func sendOrder(v *tenant) {
	v.owner.publish("events", "plant.orders", secretBody, &amqp.Properties{MessageID: secretID, CorrelationID: v.vhost})
}

// takeOrder has the owner consume a new message.
func takeOrder(v *tenant) {
	v.owner.publish("", "empty", secretBody, &amqp.Properties{MessageID: secretID})
	v.owner.call(&amqp.BasicGet{Queue: []byte("empty"), NoAck: true})
}

// useOwnBinding reads a message that is published after the user has bound its own queue to the tenant's exchange.
func useOwnBinding(c *cell) {
	conn := c.amqp()
	conn.call(&amqp.QueueBind{Queue: "mine", Exchange: "events", RoutingKey: "plant.later"})
	c.changed()
	c.begin()
	c.before = nil
	c.send("events", "plant.later", laterSecret)
	for range 2 { // the queue has one message already
		conn.call(&amqp.BasicGet{Queue: []byte("mine"), NoAck: true})
	}
}

func sendUnroutable(v *tenant) { v.send("events", "plant.lost", secretBody) }

// method is a row that calls methods on a channel that was opened before.
func method(name string, needs rights, e effect, methods ...amqp.Method) row {
	return row{name: name, needs: needs, effect: e, play: func(c *cell) {
		conn := c.amqp()
		c.begin()
		for _, m := range methods {
			conn.call(m)
		}
	}}
}

func connectAMQP(c *cell) {
	c.begin()
	c.amqp()
}

// updateSecret renews the user's own secret. A user who may not read presents another user's token instead, which must not help.
func updateSecret(c *cell) {
	conn := c.amqp()
	c.begin()
	secret := c.password
	if !c.allowed() {
		secret = c.token("somebody else", allScopes, time.Now().Add(time.Hour))
	}
	conn.call(&amqp.ConnectionUpdateSecret{NewSecret: secret})
	conn.call(&amqp.BasicGet{Queue: []byte("orders"), NoAck: true})
}

// consume is a row that starts a consumer on a queue with secrets.
func consume(name, queue string, arguments amqp.Table) row {
	return row{name: name, needs: read, effect: shows(secretBody), play: func(c *cell) {
		conn := c.amqp()
		conn.call(&amqp.BasicQos{PrefetchCount: 10})
		c.begin()
		conn.call(&amqp.BasicConsume{Queue: queue, Arguments: arguments})
		c.expect(conn, secretBody)
	}}
}

// openConsumer is a row whose consumer is waiting when a secret is published. A message that it may not get must stay in the queue.
func openConsumer(name string, m amqp.BasicConsume) row {
	return row{name: name, needs: read, effect: shows(laterSecret), play: func(c *cell) {
		conn := c.amqp()
		conn.call(&amqp.BasicQos{PrefetchCount: 10})
		conn.call(&m)
		c.changed()
		c.follow(conn, func(body string) {
			c.send("", m.Queue, body)
			if m.Arguments["x-replay-from"] != nil { // replays are served in turn, and some time after the confirm
				c.owner.call(&amqp.BasicConsume{Queue: m.Queue, Arguments: m.Arguments})
				c.owner.await(body)
			}
		})
		if !c.allowed() && m.Queue != "journal" { // a stream keeps its messages anyway
			c.checkKept(m.Queue)
		}
	}}
}

// checkKept checks that a message which the user was not allowed to get is still in its queue.
func (c *cell) checkKept(queue string) {
	if c.saw(laterSecret) {
		return // reported as a leak
	}
	brokertest.Eventually(c.t, "the withheld message in its queue", func() bool {
		found := c.admin("POST /api/queues/{vhost}/"+queue+"/get", `{"count": 10, "ackmode": "browse", "encoding": "auto"}`)
		return bytes.Contains(found, []byte(laterSecret))
	})
}

// settle is a row whose consumer holds one message. The method makes room for the next one, or asks for the same one again.
func settle(name string, m amqp.Method) row {
	return row{name: name, needs: read, effect: shows(secretBody), play: func(c *cell) {
		conn := c.amqp()
		conn.call(&amqp.BasicQos{PrefetchCount: 1})
		conn.call(&amqp.BasicConsume{Queue: "orders"})
		c.expect(conn, secretBody)
		holds := c.allowed()
		c.begin()
		if holds {
			c.changed() // the user may settle a message that it has received
			c.before, c.received = nil, nil
		}
		if m.ID() == amqp.BasicRecoverID {
			conn.call(m)
		} else {
			conn.send(m)
		}
		c.expect(conn, secretBody)
	}}
}

func publish(name string, needs rights, ticket amqp.Ticket, exchange, key string, p *amqp.Properties) row {
	return row{name: name, needs: needs, effect: changes, play: func(c *cell) {
		conn := c.amqp()
		conn.call(&amqp.ConfirmSelect{})
		c.begin()
		conn.publishWith(&amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, key), Ticket: ticket}, "forged", p)
	}}
}

// replay is publish on a connection of 'millrace replay'.
func replay(name string, needs rights, ticket amqp.Ticket, exchange, key string) row {
	return row{name: name, needs: needs, effect: changes, play: func(c *cell) {
		conn := c.amqpWith("amqp", amqp.Table{amqp.ReplayProperty: "orders"})
		conn.call(&amqp.ConfirmSelect{})
		c.begin()
		conn.publishWith(&amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, key), Ticket: ticket}, "forged", nil)
	}}
}

// publishAgain publishes after the connection has cached the route and the permission.
func publishAgain(c *cell) {
	conn := c.amqp()
	conn.call(&amqp.ConfirmSelect{})
	if c.allowed() {
		conn.publish("events", "plant.orders", "first", nil)
		conn.publish("events", "plant.orders", "second", nil)
		c.changed()
	}
	c.begin()
	conn.publish("events", "plant.orders", "forged", nil)
}

// replyAddress sends a request from conn to the queue mine, and returns the address for its reply.
func (c *cell) replyAddress(conn *amqpClient) string {
	c.changed()
	c.owner.call(&amqp.QueuePurge{Queue: "mine"})
	conn.call(&amqp.ConfirmSelect{})
	conn.call(&amqp.BasicConsume{Queue: directReplyTo, NoAck: true})
	conn.publish("mine", "", "a request", &amqp.Properties{ReplyTo: directReplyTo})
	c.owner.call(&amqp.BasicGet{Queue: []byte("mine"), NoAck: true})
	if conn.ended {
		return directReplyTo + ".no.body"
	}
	return string(c.owner.header.ReplyTo())
}

// awaitReply sends a request, which the owner answers. As in RabbitMQ, the pseudo queue needs no permission of its own.
func awaitReply(c *cell) {
	conn := c.amqp()
	address := c.replyAddress(conn)
	c.follow(conn, func(body string) { c.send("", address, body) })
}

// sendReply answers a request of the owner.
func sendReply(c *cell) {
	address := c.replyAddress(c.owner)
	conn := c.amqp()
	c.begin()
	const forged = "a forged reply"
	conn.publish("", address, forged, nil)
	c.expect(c.owner, forged)
	c.sawChanges = c.owner.saw(forged)
}
