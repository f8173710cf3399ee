package permtest

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// retryRows return messages from the queue mine-dead. A user with narrow patterns may write to the queues and exchanges named mine, but
// not to the default exchange.
func retryRows() []row {
	const use = manage | enter
	const at = "POST /api/queues/{vhost}/{queue=mine-dead}/"
	retry := func(of string, needs rights, prepare func(*tenant)) row {
		return route(at+"messages/retry?of="+of, use|own|needs, changes, `{}`).after(prepare)
	}
	forged := failedWith(amqp.Table{"x-death": []any{amqp.Table{"queue": "mine", "reason": "rejected", "exchange": "mine", "routing-keys": []any{"k"}}}})
	edit := retry("edit", write, diedIn("mine-work"))
	edit.play = func(c *cell) {
		diedIn("mine-work")(c.tenant)
		c.changed()
		var first struct{ Record int }
		check(c.t, json.NewDecoder(bytes.NewReader(c.admin(listDead, `{}`))).Decode(&first))
		body := fmt.Sprintf(`{"records": [%d], "edit": {"payload": "forged", "payload_encoding": "string"}}`, first.Record)
		route(at+"messages/retry", edit.needs, changes, body).play(c)
	}
	return []row{
		retry("own-letter", 0, diedIn("mine-work")),
		retry("foreign-letter", write, diedIn("work")),
		retry("forged-death", write, forged),
		edit,
		retry("own-spring", 0, failedWith(amqp.Table{"x-original-exchange": "mine", "x-original-routingKey": "k"})),
		retry("forged-spring", write|topics, failedWith(amqp.Table{"x-original-exchange": "events", "x-original-routingKey": "plant." + secretName})),
		retry("forged-spring-queue", write, failedWith(amqp.Table{"x-original-exchange": "", "x-original-routingKey": "mine"})),
		retry("own-masstransit", 0, failedWith(amqp.Table{"MT-Fault-InputAddress": "queue:mine"})),
		retry("forged-masstransit", write, failedWith(amqp.Table{"MT-Fault-InputAddress": "exchange:mine?queue=orders"})),
		retry("own-nservicebus", 0, failedWith(amqp.Table{"NServiceBus.FailedQ": "mine"})),
		retry("forged-nservicebus", write, failedWith(amqp.Table{"NServiceBus.FailedQ": "orders"})),
		route(at+"move?of=own-letter", use|own, changes, `{"to_origin": true}`).after(diedIn("mine-work")),
		route(at+"move?of=other-queue", use|own|write, changes, `{"to_queue": "mine"}`).after(diedIn("mine-work")),
		route(at+"move?of=forged-death", use|own|write, changes, `{"to_origin": true}`).after(forged),

		route("POST /api/queues/{vhost}/{queue}/move/dry-run", use|own|read, answers, `{"to_exchange": "mine"}`),
		route("POST /api/queues/{vhost}/{queue=mine}/move/dry-run", use|own|write, answers, `{"to_queue": "orders"}`),
		route("POST /api/queues/{vhost}/{queue=scheduled}/waiting/release/dry-run", use|read, answers, `{"all": true}`),
		route("POST /api/queues/{vhost}/{queue=scheduled}/waiting/cancel/dry-run", use|read, answers, `{"all": true}`),
	}
}

const listDead = "POST /api/queues/{vhost}/mine-dead/messages/list"

// failedWith publishes a message with headers to mine-dead.
func failedWith(headers amqp.Table) func(*tenant) {
	return func(v *tenant) {
		v.owner.call(&amqp.QueueDeclare{Queue: "mine-dead", Durable: true})
		v.owner.publish("", "mine-dead", "failed", &amqp.Properties{Headers: headers})
		v.owner.mustWork()
	}
}

// diedIn has a new queue dead-letter a message to mine-dead.
func diedIn(queue string) func(*tenant) {
	return func(v *tenant) {
		v.owner.call(&amqp.QueueDeclare{Queue: "mine-dead", Durable: true})
		v.owner.call(&amqp.QueueDeclare{Queue: queue, Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mine-dead"}})
		v.owner.publish("", queue, "failed", &amqp.Properties{Expiration: "0"})
		v.owner.mustWork()
		brokertest.Eventually(v.t, "the dead letter", func() bool { return bytes.Contains(v.admin(listDead, `{}`), []byte(`"payload":"failed"`)) })
	}
}
