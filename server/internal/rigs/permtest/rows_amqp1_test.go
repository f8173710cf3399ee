package permtest

import (
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

const (
	ordersAddress = "/queues/orders"
	ordersKey     = "/exchanges/events/plant.orders"
	// ownersTopic is the topic of the owner's durable subscription.
	ownersTopic = "plant.subscribed." + secretName
)

func amqp1Rows() []row {
	connect := row{name: "open", needs: enter, effect: answers, readOnly: true, play: func(c *cell) {
		c.begin()
		c.amqp1()
	}}
	rows := slices.Concat([]row{connect}, transferRows(), consumerRows(), nodeRows(), managementRows())
	for i := range rows {
		rows[i].name = "AMQP 1.0 " + rows[i].name
	}
	return rows
}

func transferRows() []row {
	type message = amqp1test.Message
	to, copied := amqp1test.To, message{Annotations: amqp1test.Symbols("x-cc", amqp1.List{"plant.orders"})}
	with := func(property int, value any) message { return message{Properties: map[int]any{property: value}} }
	return []row{
		attach("attach: publisher", write, answers, to(ordersKey)).leavesTenant(),
		transfer("transfer: to a queue", write, to(ordersAddress), message{}),
		transfer("transfer: to an exchange", write|topics, to(ordersKey), message{}),
		transfer("transfer: key in the subject", write|topics, to("/exchange/events"), with(amqp1.Subject, "plant.orders")),
		transfer("transfer: x-cc", write|topics, to("/exchanges/events/harmless"), copied),
		transfer("transfer: to a JMS topic", write|topics, to("plant."+secretName, "topic"), message{}),
		transfer("transfer: as another user", own|impersonate, to("/exchanges/mine"), with(amqp1.UserID, []byte(root))),
		transfer("transfer: anonymous, to a queue", write, to(""), with(amqp1.To, ordersAddress)),
		transfer("transfer: anonymous, to an exchange", write|topics, to(""), with(amqp1.To, ordersKey)),
		transfer("transfer: anonymous, to a new queue", configure|write, to(""), with(amqp1.To, "new")),
		transfer("transfer: bridge, to a queue", write, bridged(to(ordersAddress)), message{}),
		transfer("transfer: bridge, to an exchange", write|topics, bridged(to(ordersKey)), message{}),
		transfer("transfer: bridge, x-cc", write|topics, bridged(to("/exchanges/events/harmless")), copied),
		transfer("transfer: bridge, as another user", own|impersonate, bridged(to("/exchanges/mine")), with(amqp1.UserID, []byte(root))),
		{name: "transfer: settled, on a link that was used before", needs: write | topics, effect: changes, play: transferAgain},
		{name: "transfer: direct reply", needs: write, effect: changes, play: sendReply1},
		{name: "discharge: transfers", needs: write | topics, effect: changes, play: func(c *cell) {
			conn := c.amqp1()
			txn, commit := conn.declare()
			conn.publish(conn.attach(to(ordersKey)), txn, message{Data: "forged"})
			c.begin()
			commit()
		}},
	}
}

func consumerRows() []row {
	from := amqp1test.From
	filtered := func(address string, descriptor amqp1.Symbol, value string) amqp1.Attach {
		a := from(address)
		a.Source.Filter = amqp1.Map{{Key: descriptor, Value: amqp1.Described{Descriptor: descriptor, Value: value}}}
		return a
	}
	browser := func(address string) amqp1.Attach {
		a := from(address)
		a.Source.DistributionMode = "copy"
		return a
	}
	settled := from("/queues/empty")
	settled.SenderSettleMode = amqp1.Settled
	return []row{
		receive("attach: consumer", read, from(ordersAddress)),
		receive("attach: consumer of an MQTT session", read|topics, from(amqp1test.Queue(deviceQueue))),
		receive("attach: consumer of a bridge", read, bridged(from(ordersAddress))),
		receive("attach: browser", read, browser(ordersAddress)).leavesTenant(),
		receive("attach: browser of an MQTT session", read|topics, browser(amqp1test.Queue(deviceQueue))).leavesTenant(),
		receive("attach: stream", read, filtered("/queues/journal", "rabbitmq:stream-offset-spec", "first")).leavesTenant(),
		openLink("flow: open consumer", "empty", from("/queues/empty")),
		openLink("flow: open settled consumer", "empty", settled),
		openLink("flow: open browser", "empty", browser("/queues/empty")),
		openLink("flow: open stream consumer", "journal", from("/queues/journal")),
		{name: "flow: direct reply-to", needs: enter, effect: shows(laterSecret), play: awaitReply1},
		{name: "disposition", needs: read, effect: shows(secretBody), play: release},
		{name: "discharge: dispositions", needs: read, effect: changesSilently, play: acceptInTransaction},
	}
}

func nodeRows() []row {
	to, from := amqp1test.To, amqp1test.From
	dynamic := func(a amqp1.Attach) amqp1.Attach {
		a.Source.Dynamic, a.Target.Dynamic = a.Role == amqp1.Receiver, a.Role == amqp1.Sender
		return a
	}
	const subscriber = configure | read | topics
	lookup := amqp1.Attach{Name: "owners", Role: amqp1.Receiver, Target: &amqp1.Target{}}
	return []row{
		attach("attach: publisher to a new queue", configure|write, changes, to("new")),
		attach("attach: consumer of a new queue", configure|read, changes, from("new")),
		attach("attach: temporary queue", configure, changes, dynamic(to("", "temporary-queue"))),
		attach("attach: consumer of a temporary queue", configure|read, changes, dynamic(from(""))),
		attach("attach: subscription", subscriber, changes, from("/exchanges/events/plant.%23")),
		attach("attach: shared subscription", subscriber, changes, from("plant.#", "topic", "shared")),
		attach("attach: durable subscription", subscriber, changes, durable("new", "plant.#")),
		receive("attach: the owner's subscription", subscriber, durable("owners", ownersTopic)).after(subscribeOwner),
		attach("attach: the owner's subscription with another topic", subscriber, changes, durable("owners", "plant.other")).after(subscribeOwner),
		attach("attach: prepared subscription", subscriber, changes, durable("prepared", "plant.#")).
			after(asRoot("PUT /api/queues/{vhost}/jms.durable:"+containerID+":prepared", `{"durable": true}`)),
		row{name: "detach: unsubscribe", needs: configure, effect: changes, play: func(c *cell) {
			conn := c.amqp1()
			link := conn.attach(lookup)
			c.begin()
			conn.detach(link)
		}}.after(subscribeOwner),
		{name: "flow: open subscription", needs: subscriber, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.amqp1()
			conn.consume(durable("new", "plant.#"), 10)
			c.changed()
			c.follow(conn, func(body string) { c.send("amq.topic", "plant.news", body) })
		}},
	}
}

func managementRows() []row {
	fields := amqp1test.Strings
	binding := func(source, kind, destination, key string) amqp1.Map {
		return fields("source", source, "destination_"+kind, destination, "binding_key", key, "arguments", amqp1.Map{})
	}
	return []row{
		management("GET /queues/*", anyPermission, shows(secretName), ordersAddress, nil).leavesTenant(),
		management("PUT /queues/*", configure, changes, "/queues/new", fields()),
		management("PUT /queues/*: dead-letter exchange", own|write, changes, "/queues/mine-new", fields("arguments", fields("x-dead-letter-exchange", "archive"))),
		management("DELETE /queues/*", configure, changes, ordersAddress, nil),
		management("DELETE /queues/*/messages", read, changes, ordersAddress+"/messages", nil),
		management("PUT /exchanges/*", configure, changes, "/exchanges/new", fields("type", "topic")),
		management("PUT /exchanges/*: alternate exchange", own|write, changes, "/exchanges/mine-new", fields("arguments", fields("alternate-exchange", "archive"))),
		management("DELETE /exchanges/*", configure, changes, "/exchanges/events", nil),
		management("GET /bindings", anyPermission, shows("location"), "/bindings?src=events&dstq=orders&key=plant.orders", nil).leavesTenant(),
		management("POST /bindings: from the tenant", own|read|topics, changes, "/bindings", binding("events", "queue", "mine", "plant.#")),
		management("POST /bindings: to the tenant", own|write, changes, "/bindings", binding("mine", "exchange", "archive", "")),
		management("DELETE /bindings/*", write|read|topics, changes, "/bindings/src=events;dstq=orders;key=plant.orders;args=", nil),
		{name: "management PUT /auth/tokens", needs: read, effect: shows(secretBody), play: renewToken},
	}
}

// leavesTenant returns the row as one that changes nothing, even if it is allowed.
func (r row) leavesTenant() row {
	r.readOnly = true
	return r
}

// attach is a row that attaches a link on a session that was begun before.
func attach(name string, needs rights, e effect, a amqp1.Attach) row {
	return row{name: name, needs: needs, effect: e, play: func(c *cell) {
		conn := c.amqp1()
		c.begin()
		conn.attach(a)
	}}
}

// transfer is a row that publishes on a link that was attached before.
func transfer(name string, needs rights, a amqp1.Attach, m amqp1test.Message) row {
	m.Data = "forged"
	return row{name: name, needs: needs, effect: changes, play: func(c *cell) {
		conn := c.amqp1()
		link := conn.attach(a)
		c.begin()
		conn.publish(link, nil, m)
	}}
}

// transferAgain publishes after the connection has cached the route and the permission.
func transferAgain(c *cell) {
	conn := c.amqp1()
	link := conn.attach(amqp1test.To(ordersKey))
	if c.allowed() {
		conn.publish(link, nil, amqp1test.Message{Data: "first"})
		conn.publish(link, nil, amqp1test.Message{Data: "second"})
		c.changed()
	}
	c.begin()
	conn.do(func() {
		t := link.First()
		t.Settled = amqp1.Some(true)
		conn.Transfer(t, amqp1test.Data("forged"))
		if !c.allowed() {
			link.AwaitDetach()
		}
	})
	conn.roundTrip()
}

// sendReply1 answers a request of the owner.
func sendReply1(c *cell) {
	const forged = "a forged reply"
	address := amqp1test.Queue(c.replyAddress(c.owner))
	conn := c.amqp1()
	link := conn.attach(amqp1test.To(address))
	c.begin()
	conn.publish(link, nil, amqp1test.Message{Data: forged})
	c.expect(c.owner, forged)
	c.sawChanges = c.owner.saw(forged)
}

// awaitReply1 attaches a consumer of direct replies, which needs no permission of its own. The owner sends to its address.
func awaitReply1(c *cell) {
	a := amqp1test.From("", "rabbitmq:volatile-queue")
	a.Source.Dynamic, a.Source.ExpiryPolicy, a.SenderSettleMode = true, "link-detach", amqp1.Settled
	conn, queue := c.amqp1(), directReplyTo+".no.body"
	if link := conn.consume(a, 10); link != nil {
		queue = strings.TrimPrefix(link.Attached.Source.Address, "/queues/")
	}
	c.follow(conn, func(body string) { c.send("", queue, body) })
}

// receive is a row that attaches a consumer to a node with secrets.
func receive(name string, needs rights, a amqp1.Attach) row {
	return row{name: name, needs: needs, effect: shows(secretBody), play: func(c *cell) {
		conn := c.amqp1()
		c.begin()
		conn.consume(a, 10)
		c.expect(conn, secretBody)
	}}
}

// openLink is a row whose consumer is waiting when a secret is published. A message that it may not get must stay in the queue.
func openLink(name, queue string, a amqp1.Attach) row {
	return row{name: name, needs: read, effect: shows(laterSecret), play: func(c *cell) {
		conn := c.amqp1()
		conn.consume(a, 10)
		c.changed()
		c.follow(conn, func(body string) { c.send("", queue, body) })
		if !c.allowed() {
			c.checkKept(queue)
		}
	}}
}

// takeOrder receives one of the tenant's messages. The delivery is nil after a refusal.
func (c *cell) takeOrder(conn *amqp1Client) (d *amqp1test.Delivery) {
	link := conn.attach(amqp1test.From(ordersAddress))
	conn.do(func() {
		d = link.Take()
		c.changed()
	})
	return d
}

// release returns a message and asks for it again.
func release(c *cell) {
	conn := c.amqp1()
	d := c.takeOrder(conn)
	c.begin()
	if d != nil {
		c.received = nil
	}
	conn.do(func() {
		d.Settle(amqp1.State{Code: amqp1.CodeReleased})
		d.Link.Credit(1)
	})
	c.expect(conn, secretBody)
}

// acceptInTransaction commits the acceptance of a message. A user who has lost the queue meanwhile must not remove it.
func acceptInTransaction(c *cell) {
	conn := c.amqp1()
	d := c.takeOrder(conn)
	txn, commit := conn.declare()
	conn.do(func() { d.Settle(amqp1.State{Code: amqp1.CodeAccepted, TxnID: txn}) })
	conn.roundTrip()
	c.begin()
	commit()
}

// bridged returns an attach as a shovel of Millrace sends it.
func bridged(a amqp1.Attach) amqp1.Attach {
	a.DesiredCapabilities = []amqp1.Symbol{sections.HopCapability}
	return a
}

// durable returns the attach of a durable subscriber, as JMS sends it.
func durable(name, topic string) amqp1.Attach {
	a := amqp1test.From(topic, "topic")
	a.Name, a.Source.Durable, a.Source.ExpiryPolicy = name, 2, "never"
	return a
}

// subscribeOwner leaves a durable subscription with a secret in it.
func subscribeOwner(v *tenant) {
	conn := v.dialAMQP1(&transcript{}, "amqp", v.ownerName, password)
	conn.Attach(durable("owners", ownersTopic)).Detach(false)
	conn.conn.Close()
	v.send("amq.topic", ownersTopic, secretBody)
}

// management is a row that sends a request over a pair of links that was attached before. Its name begins with the method.
func management(name string, needs rights, e effect, path string, body any) row {
	method, _, _ := strings.Cut(name, " ")
	return row{name: "management " + name, needs: needs, effect: e, play: func(c *cell) {
		conn := c.amqp1()
		conn.do(func() { conn.conn.Manage("GET", "/", nil) })
		c.begin()
		conn.manage(method, path, body)
	}}
}

// renewToken is updateSecret for AMQP 1.0.
func renewToken(c *cell) {
	conn := c.amqp1()
	c.begin()
	secret := c.password
	if !c.allowed() {
		secret = c.token("somebody else", allScopes, time.Now().Add(time.Hour))
	}
	conn.do(func() { conn.conn.Manage("PUT", "/auth/tokens", []byte(secret)) })
	conn.consume(amqp1test.From(ordersAddress), 1)
	c.expect(conn, secretBody)
}
