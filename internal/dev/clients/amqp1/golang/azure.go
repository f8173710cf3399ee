//go:build ignore

package main

import (
	"context"
	"errors"
	"slices"

	"github.com/Azure/go-amqp"
)

// These scenarios use bare names for queues, as programs written for other brokers do.
var azureScenarios = []scenario{
	{"work queue", azureWorkQueue},
	{"pub/sub", azurePubSub},
	{"RPC", azureRPC},
	{"selectors", azureSelectors},
	{"closes during traffic", azureClosings},
}

func azureConnect(ctx context.Context) (*amqp.Conn, *amqp.Session) {
	conn := must(amqp.Dial(ctx, url, nil))
	return conn, must(conn.NewSession(ctx, nil))
}

// durable returns a message with the default priority. A header without one would send 0.
func durable(body, color string) *amqp.Message {
	m := amqp.NewMessage([]byte(body))
	m.Header = &amqp.MessageHeader{Durable: true, Priority: 4}
	m.ApplicationProperties = map[string]any{"color": color}
	return m
}

func azureTake(ctx context.Context, receiver *amqp.Receiver) string {
	m := must(receiver.Receive(ctx, nil))
	check(receiver.AcceptMessage(ctx, m))
	return string(m.GetData())
}

func azureAddJobs(ctx context.Context, session *amqp.Session, queue string, others peers) []string {
	sender := must(session.NewSender(ctx, queue, nil))
	bodies := numbered("1.0")
	for _, body := range bodies {
		check(sender.Send(ctx, durable(body, "none"), nil))
	}
	return append(bodies, others.addJobs(ctx, queue)...)
}

// Two workers share the jobs. Each job fails at its first attempt.
func azureWorkQueue(ctx context.Context, queue string, others peers) {
	conn, session := azureConnect(ctx)
	want := others.work(queue, azureAddJobs(ctx, session, queue, others))
	done := make(chan string, len(want))
	for _, mode := range []amqp.ReceiverSettleMode{amqp.ReceiverSettleModeFirst, amqp.ReceiverSettleModeSecond} {
		worker := must(session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{Credit: 5, SettlementMode: &mode}))
		go func() {
			for {
				m, err := worker.Receive(ctx, nil)
				if err != nil {
					return
				}
				if m.Header.DeliveryCount == 0 {
					_ = worker.ModifyMessage(ctx, m, &amqp.ModifyMessageOptions{DeliveryFailed: true}) // a failure shows as a missing job
				} else if worker.AcceptMessage(ctx, m) == nil {
					done <- string(m.GetData())
				}
			}
		}()
	}
	expectAll(ctx, done, want)
	check(conn.Close())
}

// expectAll receives the bodies in any order.
func expectAll(ctx context.Context, done <-chan string, want []string) {
	var got []string
	for range want {
		got = append(got, next(ctx, done))
	}
	expect(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}

func azurePubSub(ctx context.Context, topic string, others peers) {
	conn, session := azureConnect(ctx)
	var subscribers []func() string
	for range 2 {
		receiver := must(session.NewReceiver(ctx, "/topic/"+topic, &amqp.ReceiverOptions{Credit: 10}))
		subscribers = append(subscribers, func() string { return azureTake(ctx, receiver) })
	}
	sender := must(session.NewSender(ctx, "/exchanges/amq.topic/"+topic, nil))
	broadcast(ctx, topic, others, subscribers, func(body string) { check(sender.Send(ctx, durable(body, "none"), nil)) })
	check(conn.Close())
}

// broadcast subscribes the peers too, and checks that every subscriber hears every publisher.
func broadcast(ctx context.Context, topic string, others peers, subscribers []func() string, publish func(body string)) {
	for _, p := range others {
		subscribers = append(subscribers, p.subscribe(ctx, topic))
	}
	heardByAll := func(body string) {
		for _, receive := range subscribers {
			expect(receive(), body)
		}
	}
	publish("1.0")
	heardByAll("1.0")
	for _, p := range others {
		p.publish(ctx, topic, p.protocol(), "none")
		heardByAll(p.protocol())
	}
}

// requestID returns the id that a reply must carry.
func requestID(request *amqp.Message) any {
	if request.Properties.CorrelationID != nil {
		return request.Properties.CorrelationID
	}
	return request.Properties.MessageID
}

func azureRPC(ctx context.Context, service string, others peers) {
	server, session := azureConnect(ctx)
	requests, relay := must(session.NewReceiver(ctx, service, nil)), must(session.NewSender(ctx, "", nil))
	go func() {
		for {
			request, err := requests.Receive(ctx, nil)
			if err != nil {
				return
			}
			reply := amqp.NewMessage(append(request.GetData(), '!'))
			reply.Properties = &amqp.MessageProperties{To: request.Properties.ReplyTo, CorrelationID: requestID(request)}
			if errors.Join(relay.Send(ctx, reply, nil), requests.AcceptMessage(ctx, request)) != nil {
				return
			}
		}
	}()

	client, session := azureConnect(ctx)
	replies := must(session.NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true}))
	call := func(queue string) {
		request := amqp.NewMessage([]byte("1.0"))
		request.Properties = &amqp.MessageProperties{MessageID: queue, ReplyTo: new(replies.Address())}
		check(must(session.NewSender(ctx, queue, nil)).Send(ctx, request, nil))
		reply := must(replies.Receive(ctx, nil))
		check(replies.AcceptMessage(ctx, reply))
		expect([]any{string(reply.GetData()), reply.Properties.CorrelationID}, []any{"1.0!", queue})
	}
	call(service)
	others.reach(service)
	for _, p := range others {
		expect(p.call(ctx, service, p.protocol()), p.protocol()+"!")
	}
	if len(others) > 0 {
		others.amqp().serve(service + "-091")
		call(service + "-091")
	}
	check(client.Close())
	check(server.Close())
}

func azureSelectors(ctx context.Context, queue string, others peers) {
	conn, session := azureConnect(ctx)
	sender := must(session.NewSender(ctx, queue, nil))
	check(sender.Send(ctx, durable("blue", "blue"), nil))
	check(sender.Send(ctx, durable("1.0", "red"), nil))
	red := append([]string{"1.0"}, others.addColors(ctx, queue)...)

	selecting := must(session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{Filters: []amqp.LinkFilter{amqp.NewSelectorFilter("color = 'red'")}}))
	for _, body := range red {
		expect(azureTake(ctx, selecting), body)
	}
	rest := must(session.NewReceiver(ctx, queue, nil))
	for range red {
		expect(azureTake(ctx, rest), "blue")
	}
	_, err := session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{Filters: []amqp.LinkFilter{amqp.NewSelectorFilter("color =")}})
	refusal, ok := errors.AsType[*amqp.Error](err)
	expect(ok && refusal.Condition == amqp.ErrCondInvalidField, true)
	check(conn.Close())
}

// Connections close with prefetched jobs and a busy sender. No job may be lost.
func azureClosings(ctx context.Context, queue string, others peers) {
	conn, session := azureConnect(ctx)
	left := azureAddJobs(ctx, session, queue, others)
	take := func(receiver *amqp.Receiver) {
		body := azureTake(ctx, receiver)
		left = slices.DeleteFunc(left, func(job string) bool { return job == body })
	}
	for round := range closings {
		conn, session := azureConnect(ctx)
		sender, receiver := must(session.NewSender(ctx, queue, nil)), must(session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{Credit: 50}))
		stopped := flood(func() error { return sender.Send(ctx, durable("noise", "none"), nil) })
		take(receiver)
		if round%2 == 0 {
			check(receiver.Close(ctx))
			check(session.Close(ctx))
		}
		check(conn.Close())
		next(ctx, stopped)
	}
	for receiver := must(session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{Credit: 50})); len(left) > 0; {
		take(receiver)
	}
	check(conn.Close())
}

// flood publishes in the background until that fails, or for a thousand messages, and then closes the channel.
func flood(publish func() error) <-chan struct{} {
	check(publish())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for range 1000 {
			if publish() != nil {
				return
			}
		}
	}()
	return stopped
}
