package admin

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// connection is a request's own: messages go through it as those of any client do. It implements [broker.Sink].
type connection struct {
	*broker.Connection
	session    *broker.Session
	deliveries []queue.Delivery // noted in the request's own goroutine: nobody consumes here
	confirmed  chan bool        // false if a queue did not take the message
}

func (c *connection) Deliver(ds []queue.Delivery)                 { c.deliveries = append(c.deliveries, ds...) }
func (c *connection) Confirm(uint16, uint64, bool)                { c.confirmed <- true }
func (c *connection) Refuse(uint16, uint64)                       { c.confirmed <- false }
func (c *connection) Cancel(uint16, string)                       {}
func (c *connection) CloseSession(*queue.Session, *refusal.Error) {}
func (c *connection) CloseConnection(*refusal.Error)              {}
func (c *connection) Facts() *broker.Facts                        { return nil }

// connected lends a connection to the virtual host in the path.
func (r *request) connected(use func(*connection) error) error {
	c := &connection{confirmed: make(chan bool, 1)}
	user := broker.UserOf(r.user)
	user.Peer, user.Connection = r.peer(), "HTTP API"
	connect := r.api.Broker.Connect
	if r.local {
		connect = r.api.Broker.ConnectOperator
	}
	var err error
	if c.Connection, err = connect(user, r.names["vhost"], c); err != nil {
		return err
	}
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

// publish sends a message and waits until it is as safe as a confirm promises (chapter 3.8).
func (c *connection) publish(api *API, exchange, key string, p *amqp.Properties, body []byte) (routed bool, err error) {
	if active := api.Broker.Alarms().Active(); active != 0 {
		return false, blocked(active)
	}
	if err := c.session.SelectConfirms(); err != nil {
		return false, err
	}
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(body)), p))
	if err != nil {
		return false, err
	}
	m := message.Message{Keys: amqp.MakeKeys(exchange, key), Header: header, Body: [][]byte{body}, Time: api.Broker.Now()}
	if routed, err = c.session.Publish(&m); err != nil {
		return false, err
	}
	if err := c.Flush(); err != nil {
		c.Drop()
		return false, err
	}
	select {
	case taken := <-c.confirmed:
		if !taken {
			return false, badRequest("a queue is full and did not take the message")
		}
		return routed, nil
	case <-api.Broker.Failed():
		return false, api.Broker.Err()
	}
}

func publish(r *request) (any, error) {
	if _, err := r.exchange(); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("properties", "routing_key", "payload", "payload_encoding")
	p := b.properties()
	content := []byte(b.text("payload"))
	switch encoding := b.text("payload_encoding"); encoding {
	case "string":
	case "base64":
		if content, err = base64.StdEncoding.DecodeString(string(content)); err != nil && b.fault == nil {
			b.fault = badRequest("payload is not base64: " + err.Error())
		}
	default:
		if b.fault == nil {
			b.fault = badRequest(fmt.Sprintf("payload_encoding is %q, not string or base64", encoding))
		}
	}
	key := b.text("routing_key")
	if len(key) > 255 && b.fault == nil {
		b.fault = badRequest("routing_key is longer than 255 bytes")
	}
	if b.fault != nil {
		return nil, b.fault
	}
	var routed bool
	err = r.connected(func(c *connection) (err error) {
		routed, err = c.publish(r.api, r.exchangeName("exchange"), key, &p, content)
		return err
	})
	return object{"routed": routed}, err
}

// properties reads those of a message, by the names that RabbitMQ's API has.
func (b *body) properties() (p amqp.Properties) {
	fields, ok := b.fields["properties"].(object)
	if list, isList := b.fields["properties"].([]any); isList && len(list) == 0 {
		ok = true
	}
	if !ok {
		if b.has("properties") {
			b.wrong("properties", "an object")
		}
		return p
	}
	of := &body{fields: fields}
	texts := map[string]*string{
		"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding, "correlation_id": &p.CorrelationID, "reply_to": &p.ReplyTo,
		"expiration": &p.Expiration, "message_id": &p.MessageID, "type": &p.Type, "user_id": &p.UserID, "app_id": &p.AppID, "cluster_id": &p.ClusterID,
	}
	for name := range fields {
		switch name {
		case "headers":
			p.Headers = of.table(name)
		case "delivery_mode":
			p.DeliveryMode = of.octet(name)
		case "priority":
			p.Priority, p.Present = of.octet(name), p.Present|amqp.PropertyPriority
		case "timestamp":
			p.Timestamp = amqp.Timestamp(of.number(name, 0))
		default:
			to := texts[name]
			if to == nil {
				if of.fault == nil {
					of.fault = badRequest(fmt.Sprintf("%q is not a property of messages", name))
				}
				continue
			}
			if *to = of.text(name); len(*to) > 255 {
				of.wrong(name, "a string of up to 255 bytes")
			}
		}
	}
	if of.fault != nil && b.fault == nil {
		b.fault = of.fault
	}
	return p
}

func (b *body) octet(name string) uint8 {
	n := b.number(name, 0)
	if n < 0 || n > 255 {
		b.wrong(name, "a number from 0 to 255")
	}
	return uint8(n)
}

// propertiesObject are the properties that a message has.
func propertiesObject(p *amqp.Properties) object {
	o := object{}
	text := func(name, value string) {
		if value != "" {
			o[name] = strings.ToValidUTF8(value, "�")
		}
	}
	text("content_type", p.ContentType)
	text("content_encoding", p.ContentEncoding)
	text("correlation_id", p.CorrelationID)
	text("reply_to", p.ReplyTo)
	text("expiration", p.Expiration)
	text("message_id", p.MessageID)
	text("type", p.Type)
	text("user_id", p.UserID)
	text("app_id", p.AppID)
	text("cluster_id", p.ClusterID)
	if p.Headers != nil {
		o["headers"] = plainTable(p.Headers)
	}
	if p.DeliveryMode != 0 {
		o["delivery_mode"] = p.DeliveryMode
	}
	if p.Present&amqp.PropertyPriority != 0 {
		o["priority"] = p.Priority
	}
	if p.Timestamp != 0 {
		o["timestamp"] = uint64(p.Timestamp)
	}
	return o
}

// ackModes are what becomes of messages that were taken: nil is that they return.
var ackModes = map[string]struct {
	outcome queue.Outcome
	noAck   bool
	browse  bool // they are not taken at all; ours
}{
	"browse":           {browse: true},
	"ack_requeue_true": {outcome: queue.Shown}, "reject_requeue_true": {outcome: queue.Returned},
	"ack_requeue_false": {noAck: true}, "reject_requeue_false": {outcome: queue.Rejected},
}

const (
	// mostTaken is how many messages one request may take, and mostTakenBytes about how many bytes of them.
	mostTaken      = 10_000
	mostTakenBytes = 64 << 20
)

func getMessages(r *request) (any, error) {
	if _, err := r.queue(); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("count", "encoding")
	count, truncate := b.number("count", 1), b.number("truncate", -1)
	name := b.text("ackmode")
	if name == "" {
		name = "ack_requeue_true"
		if b.has("requeue") && !b.flag("requeue", true) { // before RabbitMQ 3.7
			name = "ack_requeue_false"
		}
	}
	mode, known := ackModes[name]
	encoding := b.text("encoding")
	switch {
	case b.fault != nil:
		return nil, b.fault
	case !known:
		return nil, badRequest(fmt.Sprintf("ackmode is %q, not ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false or browse", name))
	case encoding != "auto" && encoding != "base64":
		return nil, badRequest(fmt.Sprintf("encoding is %q, not auto or base64", encoding))
	case count < 0 || count > mostTaken:
		return nil, badRequest(fmt.Sprintf("count is %d, and must be from 0 to %d", count, mostTaken))
	}
	all := []object{}
	return all, r.connected(func(c *connection) error {
		if mode.browse {
			var err error
			all, err = c.browse(r, int(count), encoding, truncate)
			return err
		}
		taken, err := c.take(r, int(count), mode.noAck, encoding, truncate)
		all = append(all, taken...)
		if err != nil { // the client gets none of them, so the end of the session must not count a failed delivery
			c.session.Settle(0, 0, true, queue.Shown)
		} else {
			c.session.Settle(0, 0, true, mode.outcome)
		}
		return cmp.Or(err, c.Flush())
	})
}

func (c *connection) take(r *request, count int, noAck bool, encoding string, truncate int64) (all []object, err error) {
	var out frontend.Output // only for its accounting: the messages go out as JSON
	out.Bind(&frontend.Conn{Config: &frontend.Config{Broker: r.api.Broker}, Client: c.Connection})
	bytes := int64(0)
	for range count {
		found, err := c.Take(r.names["queue"], c.session, noAck)
		if err != nil {
			return all, err
		}
		if !found || len(c.deliveries) == 0 {
			break
		}
		d := c.deliveries[0]
		c.deliveries = c.deliveries[:0]
		err = out.View.Read(d.LSN, func(record segment.Record) error {
			out.Trace(&d, record)
			one, err := taken(record, &d, encoding, truncate)
			all = append(all, one)
			return err
		})
		out.Count(&d)
		out.Finish()
		if err != nil {
			return all, err
		}
		if bytes += int64(d.Size); bytes > mostTakenBytes {
			break
		}
	}
	return all, nil
}

// browse shows the first messages of a queue, which notices nothing.
func (c *connection) browse(r *request, count int, encoding string, truncate int64) (all []object, err error) {
	view := r.api.Broker.NewView()
	defer view.Release()
	next, err := c.Browse(r.names["queue"])
	all = []object{}
	var lsns []segment.LSN
	for bytes := int64(0); err == nil && len(all) < count; {
		if lsns, err = next(lsns[:0]); len(lsns) == 0 {
			break
		}
		for _, lsn := range lsns[:min(len(lsns), count-len(all))] {
			var one object
			err := view.Read(lsn, func(record segment.Record) (err error) {
				one, err = taken(record, &queue.Delivery{LSN: lsn}, encoding, truncate)
				return err
			})
			if errors.Is(err, wal.ErrGone) { // it has been consumed meanwhile
				continue
			}
			if err != nil {
				return all, err
			}
			delete(one, "redelivered") // nobody asked the queue
			delete(one, "message_count")
			one["record"] = lsn
			all = append(all, one)
			if bytes += int64(one["payload_bytes"].(int)); bytes > mostTakenBytes {
				return all, nil
			}
		}
	}
	return all, err
}

func taken(record segment.Record, d *queue.Delivery, encoding string, truncate int64) (object, error) {
	m, err := message.Stored(record)
	if err != nil {
		return nil, err
	}
	raw := m.VisibleHeader()
	if d.Returns > 0 {
		raw = message.WithReturns(raw, d.Returns.Acquisitions(), d.Returns.Failures())
	}
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil, err
	}
	p, err := header.Properties()
	if err != nil {
		return nil, err
	}
	payload := m.Body[0]
	if truncate >= 0 && int64(len(payload)) > truncate {
		payload = payload[:truncate]
	}
	exchange, key := m.Keys.Split()
	o := object{
		"payload_bytes": m.Size(), "redelivered": d.Redelivered, "exchange": string(exchange), "routing_key": strings.ToValidUTF8(string(key), "�"),
		"message_count": d.Remaining, "properties": propertiesObject(&p), "payload_encoding": "string",
	}
	if encoding == "auto" && utf8.Valid(payload) {
		o["payload"] = string(payload)
	} else {
		o["payload"], o["payload_encoding"] = base64.StdEncoding.EncodeToString(payload), "base64"
	}
	return o, nil
}

// aliveness sends a message through a queue.
func aliveness(r *request) (any, error) {
	const name = "aliveness-test"
	r.names["queue"] = name
	caller, err := r.caller(r.names["vhost"])
	if err != nil {
		return nil, err
	}
	if _, err := caller.DeclareQueue(topology.QueueDeclaration{Name: name}); err != nil {
		return nil, err
	}
	err = r.connected(func(c *connection) error {
		if _, err := c.publish(r.api, "", name, &amqp.Properties{}, []byte("test_message")); err != nil {
			return err
		}
		found, err := c.Take(name, c.session, true)
		if err == nil && !found {
			err = errors.New("the message is not in the queue that it was sent to")
		}
		return err
	})
	return object{"status": "ok"}, err
}
