package protocoltest_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/rig"
)

func directReplyLink(s *amqp1test.Session) *amqp1test.Link {
	a := amqp1test.From("", "rabbitmq:volatile-queue")
	a.Source.Dynamic, a.Source.ExpiryPolicy, a.SenderSettleMode = true, "link-detach", wire.Settled
	l := s.Attach(a)
	l.Credit(100)
	l.Echo()
	return l
}

func TestDirectRepliesOfOneSession(t *testing.T) { // A1-DYN-04
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	client := s.ConnectAMQP1(t, amqp1test.Options{})
	address := client.DeclareQueue("requests", nil)
	session, service := client.Begin(), s.ConnectAMQP1(t, amqp1test.Options{}).Begin()
	asker, requests := session.Sender(address), service.Receiver(address)
	requests.Credit(100)
	links := []*amqp1test.Link{directReplyLink(session), directReplyLink(session)}

	call := func(replies *amqp1test.Link) {
		t.Helper()
		answerer := service.Sender(replies.Attached.Source.Address)
		id := asker.Send(amqp1test.Message{Header: &wire.Header{Durable: true}, Data: "request"}.Encode())
		requests.Receive().Accept()
		answerer.Publish(amqp1test.Data("reply"))
		replies.Receive()
		if session.Answered(id) == nil {
			t.Fatal("the reply came before the outcome of its request")
		}
	}
	for i := range 10 {
		call(links[i%2])
	}
	links[0].Detach(true)
	call(links[1])
	service.ExpectRefusal(amqp1test.To(links[0].Attached.Source.Address), wire.NotFound)
}
