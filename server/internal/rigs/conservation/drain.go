package conservation

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/schema"
)

// drain releases what waits in a broker, and consumes it.
type drain struct {
	Broker
	ledger      *Ledger
	connections map[string]*amqp.Connection // by virtual host
	consumers   map[queueName]*amqp.Channel
	running     sync.WaitGroup
}

// listedQueue is a queue as the API lists it.
type listedQueue struct {
	queueName
	Type, State string
	Shard       int
	Messages    int
	Ready       int `json:"messages_ready"`
	Unacked     int `json:"messages_unacknowledged"`
}

// step does what is needed now. Its error describes what the broker still holds.
func (d *drain) step() error {
	var open struct {
		Items []struct {
			VHost, State string
			Record       uint64
		}
	}
	err := d.get("transactions?count=10000", &open)
	for _, t := range open.Items {
		if t.State == "prepared" || t.State == "unanswered" {
			_, refusal := d.Request("POST", fmt.Sprintf("transactions/%s/%d/commit", url.PathEscape(t.VHost), t.Record), "")
			err = errors.Join(err, refusal, fmt.Errorf("transaction %d of %s is open", t.Record, t.VHost))
		}
	}
	var queues []listedQueue
	err = errors.Join(err, d.get("queues?columns=vhost,name,type,state,shard,messages,messages_ready,messages_unacknowledged", &queues))
	for _, q := range queues {
		if q.Messages > 0 {
			err = errors.Join(err, d.empty(q))
		}
	}
	return err
}

func (d *drain) get(path string, reply any) error {
	body, err := d.Request("GET", path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(body, reply)
}

func (d *drain) empty(q listedQueue) error {
	err := d.consume(q)
	post := func(action, body string) {
		_, refusal := d.Request("POST", "queues/"+url.PathEscape(q.VHost)+"/"+url.PathEscape(q.Name)+"/"+action, body)
		err = errors.Join(err, refusal)
	}
	if q.State == "paused" {
		post("resume", "{}")
	}
	if q.Type == "stream" {
		return err
	}
	if q.Messages > q.Ready+q.Unacked {
		post("waiting/release", `{"all": true}`)
	}
	return errors.Join(err, fmt.Errorf("%v still has %d messages: %d ready, %d unacked", q.queueName, q.Messages, q.Ready, q.Unacked))
}

// consume makes sure that a queue has a consumer that acks everything.
func (d *drain) consume(q listedQueue) error {
	if ch := d.consumers[q.queueName]; ch != nil && !ch.IsClosed() {
		return nil
	}
	vhost := q.VHost
	if q.Shard > 0 {
		vhost = schema.ShardName(vhost, q.Shard)
	}
	ch, err := d.channel(vhost)
	if err != nil {
		return err
	}
	arguments := amqp.Table{"x-consumer-timeout": time.Hour.Milliseconds()} // the queue's own may be too short for a busy machine
	if q.Type == "stream" {
		arguments = amqp.Table{"x-stream-offset": "first"}
	}
	deliveries, err := ch.Consume(q.Name, "", false, false, false, false, arguments)
	if err != nil {
		return err
	}
	d.consumers[q.queueName] = ch
	d.running.Go(func() {
		defer ch.Close() // if the consumer was cancelled, the next step starts another
		for delivery := range deliveries {
			d.record(q, d.ledger.nameOf(delivery.Body))
			_ = delivery.Ack(false) // if it fails, the message stays in its queue
		}
	})
	return nil
}

func (d *drain) record(q listedQueue, message string) {
	d.ledger.mu.Lock()
	defer d.ledger.mu.Unlock()
	if q.Type != "stream" {
		d.ledger.consumed[message]++
		d.ledger.drained[message]++
		return
	}
	d.ledger.streamed[streamRead{q.queueName, message}] = true
}

func (d *drain) channel(vhost string) (*amqp.Channel, error) {
	if c := d.connections[vhost]; c == nil || c.IsClosed() {
		c, err := d.Dial(vhost)
		if err != nil {
			return nil, err
		}
		d.connections[vhost] = c
	}
	ch, err := d.connections[vhost].Channel()
	if err != nil {
		return nil, err
	}
	return ch, ch.Qos(500, 0, false)
}

func (d *drain) close() {
	for _, c := range d.connections {
		_ = c.CloseDeadline(time.Now().Add(d.Timeout)) // it may have failed before
	}
	d.running.Wait()
}
