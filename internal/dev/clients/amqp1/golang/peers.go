//go:build ignore

package main

import (
	"context"
	"net"
	"slices"

	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A peer is a client of another protocol. Its topics are keys of amq.topic.
type peer interface {
	protocol() string
	// publish returns when the broker has confirmed the message.
	publish(ctx context.Context, topic, body, color string)
	subscribe(ctx context.Context, topic string) (receive func() string)
	// call sends a request with the correlation id "17" and returns the reply.
	call(ctx context.Context, topic, body string) string
	close()
}

// peers is empty, or has a client of AMQP 0-9-1 and one of MQTT.
type peers []peer

func connectPeers(mqttAddress string) peers {
	connection := must(amqp091.Dial(url))
	a := &amqpPeer{connection, must(connection.Channel())}
	check(a.channel.Confirm(false))

	m := &mqttPeer{heard: make(chan *paho.Publish, 10)}
	m.client = paho.NewClient(paho.ClientConfig{
		Conn:              must(net.Dial("tcp", mqttAddress)),
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) { m.heard <- r.Packet; return true, nil }},
	})
	must(m.client.Connect(context.Background(), &paho.Connect{CleanStart: true}))
	return peers{a, m}
}

func (ps peers) amqp() *amqpPeer { return ps[0].(*amqpPeer) }

// reach binds a queue to the topic of the same name, so that both peers can publish to it.
func (ps peers) reach(queue string) {
	if len(ps) > 0 {
		check(ps.amqp().channel.QueueBind(queue, queue, "amq.topic", false, nil))
	}
}

// addJobs lets each peer publish its jobs to a queue, and returns their bodies.
func (ps peers) addJobs(ctx context.Context, queue string) (bodies []string) {
	ps.reach(queue)
	for _, p := range ps {
		for _, body := range numbered(p.protocol()) {
			p.publish(ctx, queue, body, "none")
			bodies = append(bodies, body)
		}
	}
	return bodies
}

// addColors lets each peer publish a red and a blue message to a queue, and returns the bodies of the red ones.
func (ps peers) addColors(ctx context.Context, queue string) (red []string) {
	ps.reach(queue)
	for _, p := range ps {
		p.publish(ctx, queue, "blue", "blue")
		p.publish(ctx, queue, p.protocol(), "red")
		red = append(red, p.protocol())
	}
	return red
}

// work lets the peer of AMQP 0-9-1 do the first three jobs, and returns the others.
func (ps peers) work(queue string, bodies []string) []string {
	if len(ps) == 0 {
		return bodies
	}
	for _, body := range bodies[:3] {
		m, _, err := ps.amqp().channel.Get(queue, true)
		check(err)
		expect(string(m.Body), body)
	}
	return slices.Clone(bodies[3:])
}

type amqpPeer struct {
	connection *amqp091.Connection
	channel    *amqp091.Channel
}

func (*amqpPeer) protocol() string { return "0-9-1" }
func (a *amqpPeer) close()         { check(a.connection.Close()) }

func (a *amqpPeer) publish(ctx context.Context, topic, body, color string) {
	m := amqp091.Publishing{Body: []byte(body), Headers: amqp091.Table{"color": color}, DeliveryMode: amqp091.Persistent}
	expect(must(must(a.channel.PublishWithDeferredConfirm("amq.topic", topic, false, false, m)).WaitContext(ctx)), true)
}

func (a *amqpPeer) subscribe(ctx context.Context, topic string) func() string {
	queue := must(a.channel.QueueDeclare("", false, false, true, false, nil)).Name
	check(a.channel.QueueBind(queue, topic, "amq.topic", false, nil))
	messages := must(a.channel.Consume(queue, "", true, false, false, false, nil))
	return func() string { return string(next(ctx, messages).Body) }
}

func (a *amqpPeer) call(ctx context.Context, topic, body string) string {
	const replyTo = "amq.rabbitmq.reply-to"
	replies := must(a.channel.Consume(replyTo, "", true, false, false, false, nil))
	check(a.channel.Publish("amq.topic", topic, false, false, amqp091.Publishing{Body: []byte(body), ReplyTo: replyTo, CorrelationId: "17"}))
	reply := next(ctx, replies)
	expect(reply.CorrelationId, "17")
	return string(reply.Body)
}

// serve declares a queue, and answers each request with its body and "!". A reply has the request's message id as its correlation id.
func (a *amqpPeer) serve(queue string) {
	channel := must(a.connection.Channel())
	must(channel.QueueDeclare(queue, true, false, false, false, nil))
	requests := must(channel.Consume(queue, "", true, false, false, false, nil))
	go func() {
		for m := range requests {
			check(channel.Publish("", m.ReplyTo, false, false, amqp091.Publishing{Body: append(m.Body, '!'), CorrelationId: m.MessageId}))
		}
	}()
}

type mqttPeer struct {
	client *paho.Client
	heard  chan *paho.Publish
}

func (*mqttPeer) protocol() string { return "MQTT" }
func (m *mqttPeer) close()         { check(m.client.Disconnect(&paho.Disconnect{})) }

func (m *mqttPeer) publish(ctx context.Context, topic, body, color string) {
	properties := &paho.PublishProperties{User: paho.UserProperties{{Key: "color", Value: color}}}
	must(m.client.Publish(ctx, &paho.Publish{Topic: topic, QoS: 1, Payload: []byte(body), Properties: properties}))
}

func (m *mqttPeer) subscribe(ctx context.Context, topic string) func() string {
	must(m.client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic, QoS: 1}}}))
	return func() string { return string(next(ctx, m.heard).Payload) }
}

func (m *mqttPeer) call(ctx context.Context, topic, body string) string {
	m.subscribe(ctx, topic+"/reply")
	properties := &paho.PublishProperties{ResponseTopic: topic + "/reply", CorrelationData: []byte("17")}
	must(m.client.Publish(ctx, &paho.Publish{Topic: topic, QoS: 1, Payload: []byte(body), Properties: properties}))
	reply := next(ctx, m.heard)
	expect(string(reply.Properties.CorrelationData), "17")
	return string(reply.Payload)
}
