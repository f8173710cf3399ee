package e2e_test

import (
	"net"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// A durable subscription keeps its messages and its selector. The client id and the other subscriptions end with the leader.
func useSubscriptions(f *featureTrial) func() {
	topic := f.Name()
	connect := func() *amqp1test.Conn {
		nc, err := net.Dial("tcp", f.follower.AMQP)
		check(f, err)
		open := amqp1.Open{ContainerID: f.prefix, DesiredCapabilities: []amqp1.Symbol{"sole-connection-for-container"}}
		return amqp1test.Connect(f, nc, amqp1test.Options{Open: open})
	}
	publish := func(s *amqp1test.Session, body string) {
		out := s.Sender(topic, "topic")
		for _, color := range []string{"blue", "red"} {
			out.Publish(amqp1test.Message{Header: &amqp1.Header{Durable: true}, Application: amqp1test.Strings("color", color), Data: color + body}.Encode())
		}
	}
	durable, shared := amqp1test.From(topic, "topic"), amqp1test.From(topic, "topic", "shared")
	durable.Name, durable.Source.Durable, shared.Name = "news", 2, "work"
	durable.Source.Filter = amqp1test.Symbols("jms-selector", amqp1.Described{Descriptor: amqp1.Symbol("apache.org:selector-filter:string"), Value: "color = 'red'"})

	s := connect().Begin()
	s.Attach(durable)
	s.Attach(shared)
	s.Receiver(topic, "topic")
	publish(s, "1")
	return func() {
		c := connect()
		s := c.Begin()
		publish(s, "2")
		in := s.Attach(durable)
		if got := in.Take().Body() + " " + in.Take().Body(); got != "red1 red2" {
			f.Errorf("the durable subscription has %q", got)
		}
		in.Detach(true)
		out := s.Sender("/topic/" + topic)
		if outcome := out.Outcome(out.Send(amqp1test.Data(""))); outcome.Code != amqp1.CodeReleased {
			f.Errorf("a subscription is left: the outcome is %v", outcome.Code)
		}
		queue := c.MustManage("PUT", amqp1test.Queue(topic), nil).(amqp1.Map)
		if replicas, _ := queue.Get("replicas"); len(replicas.(amqp1.Array)) != 3 {
			f.Errorf("replicas: %v", replicas)
		}
		c.Close()
	}
}
