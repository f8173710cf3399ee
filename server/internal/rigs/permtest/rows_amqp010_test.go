package permtest

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// amqp010WithoutRows are the commands that need no permission, with the reason.
var amqp010WithoutRows = map[amqp010.Code]string{
	amqp010.CodeExecutionSync:      "concerns only the client's own session",
	amqp010.CodeExecutionResult:    "is sent by the broker",
	amqp010.CodeExecutionException: "ends the client's own session",
	amqp010.CodeMessageCancel:      "ends the client's own subscription",
	amqp010.CodeMessageSetFlowMode: "grants no credit",
	amqp010.CodeMessageFlush:       "grants no credit",
	amqp010.CodeMessageStop:        "grants no credit",
	amqp010.CodeTxSelect:           "concerns only the client's own session",
	amqp010.CodeTxRollback:         "concerns only the client's own session",
	amqp010.CodeDtxSelect:          "concerns only the client's own session",
	amqp010.CodeDtxEnd:             "concerns only a branch that the session has started",
}

func amqp010Rows() []row {
	connect := row{name: "connection.open", needs: enter, effect: answers, readOnly: true, play: func(c *cell) {
		c.begin()
		c.amqp010()
	}}
	rows := slices.Concat([]row{connect}, entityRows010(), transferRows010(), subscriptionRows010(), branchRows010())
	for i := range rows {
		rows[i].name = "AMQP 0-10 " + rows[i].name
	}
	return rows
}

// command is a row that sends a command on a session that was attached before. The row's name is the command's, and then the detail.
func command(detail string, needs rights, e effect, m amqp010.Method) row {
	return row{name: m.Code().String() + detail, needs: needs, effect: e, play: func(c *cell) {
		conn := c.amqp010()
		c.begin()
		conn.run(m)
	}}
}

func entityRows010() []row {
	const isBound = "\x00\x00\x00\x04\x07\x02\x00\x00" // the result of exchange.bound without any flag
	return []row{
		command("", configure, changes, &amqp010.ExchangeDeclare{Exchange: "new", Type: "topic", Durable: true}),
		command(": passive", anyPermission, answers, &amqp010.ExchangeDeclare{Exchange: "events", Passive: true}).leavesTenant(),
		command(": alternate exchange", own|write, changes,
			&amqp010.ExchangeDeclare{Exchange: "mine-new", Type: "topic", Durable: true, AlternateExchange: "archive"}),
		command("", configure, changes, &amqp010.ExchangeDelete{Exchange: "events"}),
		command("", anyPermission, shows(secretName), &amqp010.ExchangeQuery{Name: "events"}).leavesTenant(),
		command("", anyPermission, shows(isBound), &amqp010.ExchangeBound{Exchange: "events", Queue: "orders", BindingKey: "plant.orders"}).leavesTenant(),
		command(": from the tenant", own|read|topics, changes, &amqp010.ExchangeBind{Queue: "mine", Exchange: "events", BindingKey: "plant.#"}),
		command(": to the tenant", own|write, changes, &amqp010.ExchangeBind{Queue: "orders", Exchange: "mine"}),
		command(": to an MQTT session", own|write|topics, changes, &amqp010.ExchangeBind{Queue: deviceQueue, Exchange: "mine"}),
		command("", write|read|topics, changes, &amqp010.ExchangeUnbind{Queue: "orders", Exchange: "events", BindingKey: "plant.orders"}),

		command("", configure, changes, &amqp010.QueueDeclare{Queue: "new", Durable: true}),
		command(": passive", anyPermission, answers, &amqp010.QueueDeclare{Queue: "orders", Passive: true}).leavesTenant(),
		command(": alternate exchange", own|write, changes, &amqp010.QueueDeclare{Queue: "mine-new", Durable: true, AlternateExchange: "archive"}),
		command("", anyPermission, shows(secretName), &amqp010.QueueQuery{Queue: "orders"}).leavesTenant(),
		command("", read, changes, &amqp010.QueuePurge{Queue: "orders"}),
		command(": an MQTT session", read|topics, changes, &amqp010.QueuePurge{Queue: deviceQueue}),
		command("", configure, changes, &amqp010.QueueDelete{Queue: "orders"}),
		command(": an MQTT session", configure|topics, changes, &amqp010.QueueDelete{Queue: deviceQueue}),
	}
}

func forged010(exchange, key string) *amqp010test.Message {
	return amqp010test.Persistent(exchange, key, "forged")
}

func transferRows010() []row {
	transfer := func(name string, needs rights, m *amqp010test.Message) row {
		return row{name: "message.transfer: " + name, needs: needs, effect: changes, play: func(c *cell) {
			conn := c.amqp010()
			c.begin()
			conn.publish(m)
		}}
	}
	asRoot := forged010("mine", "")
	asRoot.Header.HasMessage, asRoot.Header.Message.UserID = true, []byte(root)
	return []row{
		transfer("to an exchange", write|topics, forged010("events", "plant.orders")),
		transfer("to a queue", write, forged010("", "orders")),
		transfer("as another user", own|impersonate, asRoot),
		{name: "message.transfer: on a route that was used before", needs: write | topics, effect: changes, play: func(c *cell) {
			conn := c.amqp010()
			if c.allowed() {
				conn.publish(forged010("events", "plant.orders"))
				conn.publish(forged010("events", "plant.orders"))
				c.changed()
			}
			c.begin()
			conn.publish(forged010("events", "plant.orders"))
		}},
		{name: "tx.commit: transfers", needs: write | topics, effect: changes, play: func(c *cell) {
			conn := c.amqp010()
			conn.run(&amqp010.TxSelect{})
			conn.publish(forged010("events", "plant.orders"))
			c.begin()
			conn.run(&amqp010.TxCommit{})
		}},
	}
}

func subscriptionRows010() []row {
	type subscribe = amqp010.MessageSubscribe
	start := func(name string, needs rights, m subscribe) row {
		return row{name: "message.subscribe: " + name, needs: needs, effect: shows(secretBody), play: func(c *cell) {
			conn := c.amqp010()
			c.begin()
			conn.subscribe(m, 10)
			c.expect(conn, secretBody)
		}}
	}
	open := func(name string, m subscribe) row {
		return row{name: "message.flow: " + name, needs: read, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.amqp010()
			conn.subscribe(m, 10)
			c.changed()
			c.follow(conn, func(body string) { c.send("", m.Queue, body) })
			if !c.allowed() {
				c.checkKept(m.Queue)
			}
		}}
	}
	return []row{
		start("consumer", read, subscribe{Queue: "orders"}),
		start("browser", read, subscribe{Queue: "orders", AcquireMode: amqp010.NotAcquired}).leavesTenant(),
		start("an MQTT session", read|topics, subscribe{Queue: deviceQueue}),
		start("browser of an MQTT session", read|topics, subscribe{Queue: deviceQueue, AcquireMode: amqp010.NotAcquired}).leavesTenant(),
		open("open consumer", subscribe{Queue: "empty"}),
		open("open consumer without accepts", subscribe{Queue: "empty", AcceptMode: amqp010.AcceptNone}),
		open("open browser", subscribe{Queue: "empty", AcquireMode: amqp010.NotAcquired}),
		settle010(func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageAccept{Transfers: ids} }),
		settle010(func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageRelease{Transfers: ids} }),
		settle010(func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageReject{Transfers: ids} }),
		{name: "message.acquire", needs: read, effect: changesSilently, play: func(c *cell) { acquire010(c, false) }},
		{name: "message.acquire: after a cancel", needs: read, effect: changesSilently, play: func(c *cell) { acquire010(c, true) }},
		{name: "tx.commit: accepts", needs: read, effect: changesSilently, play: func(c *cell) {
			conn := c.amqp010()
			conn.run(&amqp010.TxSelect{})
			conn.run(&amqp010.MessageAccept{Transfers: c.takeOrder010(conn)})
			c.begin()
			conn.run(&amqp010.TxCommit{})
		}},
	}
}

// takeOrder010 receives one of the tenant's messages, and returns its id.
func (c *cell) takeOrder010(conn *amqp010Client) amqp010.SequenceSet {
	conn.subscribe(amqp010.MessageSubscribe{Queue: "orders"}, 1)
	id := conn.receive()
	if id != nil {
		c.changed()
	}
	return id
}

// settle010 is a row whose consumer holds one message. It settles that, and asks for another.
func settle010(settle func(amqp010.SequenceSet) amqp010.Method) row {
	return row{name: settle(nil).Code().String(), needs: read, effect: shows(secretBody), play: func(c *cell) {
		conn := c.amqp010()
		id := c.takeOrder010(conn)
		c.begin()
		if id != nil {
			c.before, c.received = nil, nil // the user may settle a message that it has received
		}
		conn.run(settle(id), &amqp010.MessageFlow{Value: 1})
		c.expect(conn, secretBody)
	}}
}

// acquire010 browses a message and then removes it. A user who has lost the queue meanwhile must not get it.
func acquire010(c *cell, cancel bool) {
	conn := c.amqp010()
	conn.subscribe(amqp010.MessageSubscribe{Queue: "orders", AcquireMode: amqp010.NotAcquired, AcceptMode: amqp010.AcceptNone}, 1)
	id := conn.receive()
	if cancel {
		conn.run(&amqp010.MessageCancel{})
	}
	c.begin()
	conn.run(&amqp010.MessageAcquire{Transfers: id})
}
