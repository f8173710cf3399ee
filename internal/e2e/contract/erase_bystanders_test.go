package contract

import (
	"crypto/rand"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// addBystanders gives the secret a word that other messages resemble or share, and publishes those. It must precede the secret. The result checks
// that all of them have stayed. tenant is another virtual host that has the queue orders.
func (c *leak) addBystanders(column, tenant string) (wantAll func()) {
	c.word = strings.ToLower(rand.Text()) + "@example.org"
	c.variables["word"], c.body = c.word, c.word
	type bystander struct{ id, body string }
	all := []bystander{{"jo" + c.word, "jo" + c.word}, {"jo." + c.word, "to jo." + c.word}, {c.word + ".uk", c.word + ".uk"}}
	switch column {
	case "text": // it would select an equal body, so here the body has the marker too
		c.body += " " + c.marker
	case "id":
		all = append(all, bystander{"another", c.word}, bystander{"", c.word})
	case "queue":
		all = append(all, bystander{c.word, c.word})
	}
	// A move makes copies that have the secret's id or body, but name other originals.
	c.Declare("near", brokertest.QueueSpec{Durable: true})
	c.Declare("moved", brokertest.QueueSpec{Durable: true})
	var bodies []string
	for _, b := range all {
		c.SendConfirmed("", "near", amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: b.id, Body: []byte(b.body)})
		bodies = append(bodies, b.body)
	}
	c.must(`POST /api/queues/$vhost/near/move {"to_queue":"moved"}`)
	c.must(fmt.Sprintf(`POST /api/exchanges/%s/amq.default/publish {"routing_key":"orders","payload":%q,"payload_encoding":"string",`+
		`"properties":{"delivery_mode":2,"message_id":%[2]q}}`, tenant, c.word))
	return func() {
		c.WantReady("moved", len(bodies))
		c.WantBodies("moved", bodies...)
		if found := c.must(fmt.Sprintf(`POST /api/queues/%s/orders/messages/groups {"text":"$word"}`, tenant)); c.number(found, "matched") != 1 {
			c.t.Errorf("another tenant's message with the same id and body is gone: %s", found)
		}
	}
}
