package permtest

import (
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// transactionalRows are the rows of transactional messages. Each has its own id, because a tenant may serve several rows.
func transactionalRows() []row {
	inTransaction := func(id string) *amqp.Properties { return &amqp.Properties{Headers: amqp.Table{"x-transaction-id": id}} }
	commit := func(conn *amqpClient, id string) { conn.publish("amq.transaction", "commit", "", inTransaction(id)) }
	return []row{
		method("exchange.declare: amq.transaction", anyPermission, answers, &amqp.ExchangeDeclare{Exchange: "amq.transaction", Passive: true}),
		{name: "basic.publish: transactional message", needs: write | topics, effect: changes, play: func(c *cell) {
			conn := c.amqp()
			c.begin()
			conn.publish("events", "plant.orders", "forged", inTransaction("whole"))
			commit(conn, "whole")
		}},
		publish("basic.publish: check queue", own|write, 0, "mine", "",
			&amqp.Properties{Headers: amqp.Table{"x-transaction-id": "checked", "x-transaction-check": "orders"}}),
		{name: "basic.publish: commit", needs: write, effect: changes, play: func(c *cell) {
			conn := c.amqp()
			conn.publish("", "orders", "forged", inTransaction("earlier"))
			c.changed()
			c.begin()
			commit(conn, "earlier")
		}},
		{name: "basic.publish: commit of the owner's transaction", needs: write | isOwner, effect: changes, play: func(c *cell) {
			c.owner.publish("", "orders", secretBody, inTransaction("owned"))
			c.owner.mustWork()
			c.changed()
			conn := c.amqp()
			c.begin()
			commit(conn, "owned")
		}},
		{name: "AMQP 1.0 transfer: transactional message", needs: write | topics, effect: changes, play: func(c *cell) {
			conn, id := c.amqp1(), amqp1test.Symbols("x-transaction-id", "annotated")
			orders, commits := conn.attach(amqp1test.To(ordersKey)), conn.attach(amqp1test.To("/exchanges/amq.transaction/commit"))
			c.begin()
			conn.publish(orders, nil, amqp1test.Message{Annotations: id, Data: "forged"})
			conn.publish(commits, nil, amqp1test.Message{Annotations: id})
		}},
	}
}
