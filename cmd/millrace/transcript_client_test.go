package main_test

import (
	"context"
	"errors"
	"net"
	"net/url"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// clientCommand acts as an application on the broker at $URL. Its connection is named USER-app, and stays open until the script ends.
func clientCommand(ts *testscript.TestScript, wantRefusal bool, args []string) {
	var err error
	switch {
	case len(args) == 4 && args[2] == "consume":
		err = asClient(ts, args[0], args[1], func(ch *amqp.Channel) error {
			_, err := ch.Consume(args[3], "", false, false, false, false, nil)
			return err
		})
	case len(args) == 5 && args[2] == "publish":
		err = asClient(ts, args[0], args[1], func(ch *amqp.Channel) error { return publishConfirmed(ch, args[3], args[4], nil) })
	case len(args) == 5 && args[2] == "hold":
		err = asClient(ts, args[0], args[1], func(ch *amqp.Channel) error {
			return publishConfirmed(ch, "", args[3], amqp.Table{"x-transaction-id": args[4]})
		})
	default:
		ts.Fatalf("usage: client USER PASSWORD consume QUEUE | publish EXCHANGE KEY | hold QUEUE ID")
	}
	if !wantRefusal {
		ts.Check(err)
	} else if reply, ok := errors.AsType[*amqp.Error](err); !ok || reply.Code != amqp.AccessRefused {
		ts.Fatalf("got %v, want ACCESS_REFUSED", err)
	}
}

func asClient(ts *testscript.TestScript, user, password string, do func(*amqp.Channel) error) error {
	conn, err := amqp.DialConfig(ts.Getenv("URL"), amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}, Properties: amqp.Table{"connection_name": user + "-app"},
	})
	if err != nil {
		return err
	}
	ts.Defer(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return do(ch)
}

// publishConfirmed returns the error with which the broker closes the channel, if it does.
func publishConfirmed(ch *amqp.Channel, exchange, key string, headers amqp.Table) error {
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	if err := ch.Confirm(false); err != nil {
		return err
	}
	m := brokertest.Persistent("hello")
	m.Headers = headers
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), brokertest.Timeout)
	defer cancel()
	if acked, err := confirm.WaitContext(ctx); acked || err != nil {
		return err
	}
	select {
	case reply := <-closed:
		return reply
	case <-ctx.Done():
		return errors.New("the publish was nacked")
	}
}

// linksCommand opens an AMQP 1.0 connection with a publisher, and a consumer with a selector that holds one message.
func linksCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: links CONTAINER QUEUE")
	}
	broker, err := url.Parse(ts.Getenv("URL"))
	ts.Check(err)
	socket, err := net.Dial("tcp", broker.Host)
	ts.Check(err)
	ts.Defer(func() { socket.Close() })
	s := amqp1test.Connect(scriptFailures{ts}, socket, amqp1test.Options{Open: amqp1.Open{ContainerID: args[0]}, KeepAlive: true}).
		BeginWith(amqp1.Begin{IncomingWindow: 5000, OutgoingWindow: 5000})
	to, from := amqp1test.To(args[1]), amqp1test.From(amqp1test.Queue(args[1]))
	to.Name, from.Name = "checkout", "worker"
	from.Source.Filter = amqp1test.Symbols("jms-selector", amqp1.Described{Descriptor: amqp1.Symbol("apache.org:selector-filter:string"), Value: "region = 'eu'"})
	s.Attach(to).Publish(amqp1test.Message{Application: amqp1test.Strings("region", "eu"), Data: "order"}.Encode())
	consumer := s.Attach(from)
	consumer.Credit(100)
	consumer.Receive()
	s.Sync()
}

// scriptFailures implements [amqp1test.T].
type scriptFailures struct{ *testscript.TestScript }

func (scriptFailures) Helper() {}
