package admin

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// connection is the broker connection of one request, so that its messages take the same path as a client's. It implements [broker.Sink].
type connection struct {
	*broker.Connection
	session    *broker.Session
	deliveries []queue.Delivery // owned by the request's goroutine; the connection has no consumers
	confirmed  chan bool        // false if a queue rejected the message
}

func (c *connection) Deliver(ds []queue.Delivery)                 { c.deliveries = append(c.deliveries, ds...) }
func (c *connection) Confirm(uint16, uint64, bool)                { c.confirmed <- true }
func (c *connection) Refuse(uint16, uint64)                       { c.confirmed <- false }
func (c *connection) Cancel(uint16, string)                       {}
func (c *connection) CloseSession(*queue.Session, *refusal.Error) {}
func (c *connection) CloseConnection(*refusal.Error)              {}
func (c *connection) Facts() *broker.Facts                        { return nil }

// connected calls use with a temporary connection to the virtual host in the path.
func (r *request) connected(use func(*connection) error) error {
	c := &connection{confirmed: make(chan bool, 1)}
	user := broker.UserOf(r.user)
	user.Peer, user.Connection = r.client.Peer, "HTTP API"
	connect := r.api.Broker.Connect
	if r.local {
		connect = r.api.Broker.ConnectOperator
	}
	var err error
	if c.Connection, err = connect(user, r.names["vhost"], c); err != nil {
		return err
	}
	c.Plan = r.planNumber
	defer c.Gone()
	defer c.Close()
	if c.session, err = c.OpenSession(1); err != nil {
		return err
	}
	defer c.session.Close()
	return use(c)
}

// blocked refuses a request that would publish during an alarm.
func blocked(active alarm.Set) *failure {
	return &failure{http.StatusServiceUnavailable, "blocked", "publishers are blocked: " + active.String()}
}

// maxProperties is the size of the largest content header: a frame of 128 KiB without its own 8 bytes.
const maxProperties = 128<<10 - 8

// publish is send for a message that is not encoded yet.
func (c *connection) publish(r *request, exchange, key string, p *amqp.Properties, body []byte) (routed bool, err error) {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(body)), p))
	if err != nil {
		return false, err
	}
	return c.send(r, &message.Message{Keys: amqp.MakeKeys(exchange, key), Header: header, Body: [][]byte{body}})
}

// send publishes a message and waits until it is as safe as a confirm promises.
func (c *connection) send(r *request, m *message.Message) (routed bool, err error) {
	api := r.api
	if active := api.Broker.Alarms().Active(); active != 0 {
		return false, blocked(active)
	}
	if err := c.Host.IndexMemory.Await(); err != nil {
		return false, err
	}
	if err := c.session.SelectConfirms(); err != nil {
		return false, err
	}
	if len(m.Header.Raw) > maxProperties {
		return false, tooLarge("the properties exceed %d bytes and do not fit in an AMQP frame", maxProperties)
	}
	if err := r.checkMessageSize(m.Header.BodySize); err != nil {
		return false, err
	}
	m.Time, m.KeyMayBeTopic = api.Broker.Now(), r.typesTopics()
	if routed, err = c.session.Publish(m); err != nil {
		return false, err
	}
	if err := c.Flush(); err != nil {
		c.Drop()
		return false, err
	}
	var taken bool
	select {
	case taken = <-c.confirmed:
	case <-api.Broker.Failed():
		return false, api.Broker.Err()
	case <-api.Broker.TermDone():
		if len(c.confirmed) == 0 {
			return false, broker.ErrNotLeader
		}
		taken = <-c.confirmed
	}
	if !taken {
		return false, badRequest("a queue is full and rejected the message")
	}
	return routed, nil
}

// checkMessageSize refuses a body that no protocol would accept.
func (r *request) checkMessageSize(size uint64) error {
	if limit := r.api.MaxMessageSize; limit != nil && size > limit() {
		return tooLarge("message size %d is larger than configured max size %d", size, limit())
	}
	return nil
}

// publishBody reads the body if the user may write to the exchange in the path.
func (r *request) publishBody() (*body, error) {
	if _, _, err := r.exchange(); err != nil {
		return nil, err
	}
	if err := r.mayUse(access.Write, access.Exchange(r.exchangeName("exchange"))); err != nil {
		return nil, err
	}
	return r.body()
}

func publish(r *request) (any, error) {
	b, err := r.publishBody()
	if err != nil {
		return nil, err
	}
	b.need("properties", "routing_key", "payload", "payload_encoding")
	p, content, key := b.properties(), b.payload(), b.routingKey()
	if b.fault != nil {
		return nil, b.fault
	}
	var routed bool
	err = r.connected(func(c *connection) (err error) {
		routed, err = c.publish(r, r.exchangeName("exchange"), key, &p, content)
		return err
	})
	return object{"routed": routed}, err
}

// payload reads the body of a message. An empty one is not nil.
func (b *body) payload() (content []byte) {
	switch payload, encoding := b.text("payload"), b.text("payload_encoding"); encoding {
	case "string":
		content = []byte(payload)
	case "base64":
		var err error
		if content, err = base64.StdEncoding.DecodeString(payload); err != nil {
			b.fail(badRequest("payload is not base64: " + err.Error()))
		}
	default:
		b.fail(badRequest(fmt.Sprintf("payload_encoding is %.100q, not string or base64", encoding)))
	}
	return content
}

func (b *body) routingKey() string {
	key := b.text("routing_key")
	if len(key) > 255 {
		b.fail(badRequest("routing_key is longer than 255 bytes"))
	}
	return key
}

// aliveness sends a message through a queue.
func aliveness(r *request) (any, error) {
	const name = "aliveness-test"
	r.names["queue"] = name
	caller, err := r.caller()
	if err != nil {
		return nil, err
	}
	if _, err := caller.DeclareQueue(topology.QueueDeclaration{Name: name}); err != nil {
		return nil, err
	}
	err = r.connected(func(c *connection) error {
		if _, err := c.publish(r, "", name, &amqp.Properties{}, []byte("test_message")); err != nil {
			return err
		}
		found, err := c.Take(name, c.session, true)
		if err == nil && !found {
			err = errors.New("the test message did not arrive in its queue")
		}
		return err
	})
	return object{"status": "ok"}, err
}
