//go:build ignore

// This program sends a request with Eclipse's MQTT 5.0 client and answers it over AMQP. internal/dev/clients/run builds it in a
// separate module.
//
//	paho_client MQTT-ADDRESS AMQP-URL
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	service := must(must(amqp.Dial(os.Args[2])).Channel())
	queue := must(service.QueueDeclare("", false, false, true, false, nil)).Name
	must(0, service.QueueBind(queue, "golang.ask", "amq.topic", false, nil))
	questions := must(service.Consume(queue, "", true, false, false, false, nil))

	heard := make(chan *paho.Publish, 10)
	client := paho.NewClient(paho.ClientConfig{
		Conn:              must(net.Dial("tcp", os.Args[1])),
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) { heard <- r.Packet; return true, nil }},
	})
	must(client.Connect(ctx, &paho.Connect{CleanStart: true, KeepAlive: 30}))
	must(client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "golang/answer", QoS: 1}, {Topic: "$share/g/golang/ask", QoS: 2}}}))
	for qos := range byte(3) {
		must(client.Publish(ctx, &paho.Publish{Topic: "golang/ask", QoS: qos, Payload: []byte("ping"), Properties: &paho.PublishProperties{
			ResponseTopic: "golang/answer", CorrelationData: []byte("17"), ContentType: "text/plain", User: paho.UserProperties{{Key: "unit", Value: "°C"}},
		}}))
		if m := <-heard; m.QoS != qos || string(m.Payload) != "ping" {
			log.Fatalf("the group got %v", m)
		}
		q := <-questions
		must(0, service.Publish("amq.topic", fmt.Sprint(q.Headers["x-reply-to-topic"]), false, false,
			amqp.Publishing{Body: []byte("pong"), CorrelationId: q.CorrelationId, ContentType: q.ContentType, Headers: amqp.Table{"unit": q.Headers["unit"]}}))
		m := <-heard
		if p := m.Properties; fmt.Sprintf("%s %s %s %s", m.Payload, p.CorrelationData, p.ContentType, p.User.Get("unit")) != "pong 17 text/plain °C" {
			log.Fatalf("the answer is %v", m)
		}
	}
	must(0, client.Disconnect(&paho.Disconnect{}))
	fmt.Println("QoS 0, 1 and 2 in a shared subscription; questions and answers with properties through AMQP")
}
