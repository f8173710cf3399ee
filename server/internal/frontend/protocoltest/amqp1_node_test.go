package protocoltest_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/rig"
)

// These tests check what needs the front end too: frames, and the order in which it calls this package.

func serve(t *testing.T) *rig.Server {
	t.Parallel()
	return rig.Start(t, rig.Options{})
}

func container(id string) amqp1test.Options {
	return amqp1test.Options{Open: wire.Open{ContainerID: id}}
}

func subscriber(name, topic string, durable uint32, capabilities ...wire.Symbol) wire.Attach {
	a := amqp1test.From(topic, append(capabilities, "topic")...)
	a.Name, a.Source.Durable, a.Source.DistributionMode = name, durable, "copy"
	return a
}

func withFilter(a wire.Attach, descriptor wire.Symbol, value any) wire.Attach {
	a.Source.Filter = amqp1test.Symbols("filter", wire.Described{Descriptor: descriptor, Value: value})
	return a
}

func lookup(name string) wire.Attach {
	a := amqp1test.From("")
	a.Name, a.Source = name, nil
	return a
}

func to(address, body string) []byte {
	return amqp1test.Message{Properties: map[int]any{wire.To: address}, Data: body}.Encode()
}

func want(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

// drain accepts the messages that a link can have now, and returns their bodies.
func drain(l *amqp1test.Link) string {
	var bodies []string
	for _, d := range l.Drain(100) {
		d.Accept()
		bodies = append(bodies, d.Body())
	}
	return strings.Join(bodies, " ")
}

type listedQueues struct{ Queues []struct{ Name string } }

func queues(t *testing.T, s *rig.Server) (names []string) {
	t.Helper()
	var all []struct{ Name string }
	s.API().Call(t, "GET", "/api/queues", nil, &all)
	for _, q := range all {
		names = append(names, q.Name)
	}
	slices.Sort(names)
	return names
}

func TestEveryFormOfAddressCarriesMessages(t *testing.T) {
	s := serve(t).ConnectAMQP1(t, container("app")).Begin()
	anonymous := s.Sender("")
	for _, c := range []struct{ source, target string }{
		{"a", "/queue/a"},
		{"queue://b", "/amq/queue/b"},
		{"/queue/c%2Fd", "/queues/c/d"},
		{"subject", "/queue"},
		{"/exchange/amq.direct/subject", "/exchange/amq.direct"},
		{"/exchanges/amq.fanout", "/exchange/amq.fanout/k"},
		{"/topic/e.*", "topic://e.1"},
		{"/exchanges/amq.topic/f.%23", "/exchanges/amq.topic/f.1.2"},
	} {
		in, out := s.Receiver(c.source), s.Sender(c.target)
		want(t, "addresses", []string{in.Attached.Source.Address, out.Attached.Target.Address}, []string{c.source, c.target})
		out.Publish(amqp1test.Message{Properties: map[int]any{wire.To: "/ignored", wire.Subject: "subject"}, Data: "1"}.Encode())
		anonymous.Publish(amqp1test.Message{Properties: map[int]any{wire.To: c.target, wire.Subject: "subject"}, Data: "2"}.Encode())
		want(t, "messages of "+c.source, drain(in), "1 2")
	}
}

func TestUnroutedMessagesAreAcceptedOnlyForTopics(t *testing.T) {
	s := serve(t).ConnectAMQP1(t, container("app")).Begin()
	s.Sender("t", "topic").Publish(amqp1test.Data(""))
	plain, anonymous := s.Sender("/topic/t"), s.Sender("")
	want(t, "without the capability", plain.Outcome(plain.Send(amqp1test.Data(""))).Code, wire.CodeReleased)
	anonymous.Publish(amqp1test.Message{Annotations: amqp1test.Symbols("x-opt-jms-dest", int8(1)), Properties: map[int]any{wire.To: "t"}}.Encode())
	want(t, "missing queue", anonymous.Outcome(anonymous.Send(to("/queues/t", ""))).Code, wire.CodeReleased)

	// Each bare name declares its queue while earlier messages are staged.
	anonymous.Publish(to("a", "1"), to("b", "2"), to("a", "3"))
	want(t, "messages", []string{drain(s.Receiver("/queues/a")), drain(s.Receiver("/queues/b"))}, []string{"1 3", "2"})

	settled := amqp1test.To("")
	settled.SenderSettleMode = wire.Settled
	for address, condition := range map[string]wire.Symbol{"/foo": wire.PreconditionFailed, "/exchanges/missing": wire.NotFound} {
		l := s.Attach(settled)
		l.Send(to(address, ""))
		if _, ok := l.ExpectDetach(condition).Info.Get("delivery-tag"); !ok { // A1-ANON-04
			t.Errorf("%s: the error names no delivery tag", address)
		}
	}
}

func TestADeletedExchangeDetachesItsPublisher(t *testing.T) { // A1-ADDR-08
	c := serve(t).ConnectAMQP1(t, container("app"))
	c.MustManage("PUT", "/exchanges/x", nil)
	s := c.Begin()
	l := s.Sender("/exchanges/x")
	c.MustManage("DELETE", "/exchanges/x", nil)
	id := l.Send(amqp1test.Data(""))
	l.ExpectDetach(wire.NotFound)
	want(t, "outcome", s.Outcome(id).Code, wire.CodeReleased)
}

func TestTemporaryDestinationsEndWithTheirCreators(t *testing.T) {
	srv := serve(t)
	c, other := srv.ConnectAMQP1(t, container("app")), srv.ConnectAMQP1(t, container("other")).Begin()
	s := c.Begin()
	for _, kind := range []wire.Symbol{"temporary-queue", "temporary-topic"} {
		create := amqp1test.To("", kind)
		create.Target.Dynamic = true
		creator := c.Begin().Attach(create)
		address := creator.Attached.Target.Address
		in := s.Receiver(address, kind)
		other.Sender(address, kind).Publish(amqp1test.Data("reply"))
		want(t, "messages", drain(in), "reply")
		creator.Session.End()
		in.ExpectDetach(wire.ResourceDeleted)
		s.ExpectRefusal(amqp1test.From(address, kind), wire.NotFound)
		want(t, "queues", queues(t, srv), []string(nil))
	}
}

func TestDirectRepliesHaveAnAddressWhileTheirLinkLasts(t *testing.T) { // A1-DYN-04
	srv := serve(t)
	requester, responder := srv.ConnectAMQP1(t, container("app")).Begin(), srv.ConnectAMQP1(t, container("other"))
	a := amqp1test.From("", "rabbitmq:volatile-queue")
	a.Source.Dynamic, a.Source.ExpiryPolicy, a.SenderSettleMode = true, "link-detach", wire.Settled
	in := requester.Attach(a)
	in.Credit(10)
	requester.Sync()
	address, s := in.Attached.Source.Address, responder.Begin()
	anonymous := s.Sender("")
	s.Sender(address).Publish(amqp1test.Data("1"))
	anonymous.Publish(to(address, "2"))
	want(t, "replies", in.Receive().Body()+in.Receive().Body(), "12")
	responder.MustManage("GET", address, nil)
	in.Detach(true)
	status, _ := responder.Manage("GET", address, nil)
	want(t, "status", status, 404)
	s.ExpectRefusal(amqp1test.To(address), wire.NotFound)
	want(t, "outcome", anonymous.Outcome(anonymous.Send(to(address, ""))).Code, wire.CodeReleased)
}

func TestSubscriptionsSelectWhenMessagesAreRouted(t *testing.T) { // A1-SUB-08, A1-SUB-09
	srv := serve(t)
	red := withFilter(subscriber("red", "t", 2), "apache.org:selector-filter:string", "color = 'red'")
	foreign := withFilter(subscriber("foreign", "t", 2), "apache.org:no-local-filter:list", "NoLocalFilter{}")
	c := srv.ConnectAMQP1(t, container("app"))
	s := c.Begin()
	s.Attach(red)
	s.Attach(foreign)
	s.Attach(subscriber("work", "t", 0, "shared"))
	s.Attach(subscriber("plain", "t", 0))
	var exported map[string]any
	var listed listedQueues
	srv.API().Call(t, "GET", "/api/definitions", nil, &exported)
	srv.API().Call(t, "GET", "/api/definitions", nil, &listed)
	want(t, "exported queues", len(listed.Queues), 2)
	c.Close()
	durable := []string{"jms.durable:app:foreign", "jms.durable:app:red"}
	want(t, "queues", queues(t, srv), durable)

	imported := rig.Start(t, rig.Options{})
	imported.API().Call(t, "POST", "/api/definitions", exported, nil)
	for _, srv := range []*rig.Server{srv.Restart(t), imported} {
		for _, from := range []string{"app", "other"} {
			out := srv.ConnectAMQP1(t, container(from)).Begin().Sender("t", "topic")
			for _, color := range []string{"red", "blue"} {
				out.Publish(amqp1test.Message{Application: amqp1test.Strings("color", color), Data: from + "-" + color}.Encode())
			}
		}
		s = srv.ConnectAMQP1(t, container("app")).Begin()
		want(t, "selected", drain(s.Attach(red)), "app-red other-red")
		want(t, "not local", drain(s.Attach(foreign)), "other-red other-blue")
	}
}

func TestOnlyAClosedLinkUnsubscribes(t *testing.T) {
	srv := serve(t)
	c, news := srv.ConnectAMQP1(t, container("app")), subscriber("news", "t", 2)
	s := c.Begin()
	out := s.Sender("t", "topic")
	l := s.Attach(news)
	out.Publish(amqp1test.Data("1"))
	l.Take()
	want(t, "unsubscribe while in use", s.Attach(lookup("news")).Detach(true).Error.Condition, wire.ResourceLocked)
	s.ExpectRefusal(news, wire.ResourceLocked)
	l.Detach(false)
	ended := c.Begin()
	ended.Attach(news)
	ended.End()
	s.Attach(lookup("news")).Detach(false)
	l = s.Attach(news)
	want(t, "messages", drain(l), "1")

	// The broker's own detach is answered with closed = true, which must not delete the next subscription of that name.
	c.MustManage("DELETE", amqp1test.Queue("jms.durable:app:news"), nil)
	l.AwaitDetach()
	s.Attach(news).Detach(false)
	l.Detach(true)
	s.Attach(lookup("news")).Detach(false)

	s.Attach(news).Detach(true)
	s.ExpectRefusal(lookup("news"), wire.NotFound)
	want(t, "queues", queues(t, srv), []string(nil))
}

func TestAWithdrawnTopicDetachesItsSubscribers(t *testing.T) { // A1-LINK-18
	srv := serve(t)
	srv.API().Call(t, "PUT", "/api/users/ann", map[string]any{"password": "secret", "tags": ""}, nil)
	srv.API().Call(t, "PUT", "/api/permissions/%2F/ann", map[string]any{ // as in docs/reference/users.md
		"configure": `^(amq\.(sub|dyn)-|jms\.\w+:billing:)`, "write": `^amq\.(default|topic)$`, "read": `^(amq\.(sub-|dyn-|topic$)|jms\.\w+:billing:)`,
	}, nil)
	ann := container("billing")
	ann.User, ann.Password = "ann", "secret"
	s := srv.ConnectAMQP1(t, ann).Begin()
	s.ExpectRefusal(subscriber("all|global", "a", 2, "shared", "global"), wire.UnauthorizedAccess)
	kept, plain, durable := s.Attach(subscriber("kept", "a", 0, "shared")), s.Attach(subscriber("plain", "b", 0)), s.Attach(subscriber("news", "b", 2))
	srv.API().Call(t, "PUT", "/api/topic-permissions/%2F/ann", map[string]any{"exchange": "amq.topic", "write": "^a$", "read": "^a$"}, nil)
	plain.ExpectDetach(wire.DetachForced)
	durable.ExpectDetach(wire.DetachForced)
	s.Sender("a", "topic").Publish(amqp1test.Data("1"))
	want(t, "messages", drain(kept), "1")
	want(t, "queues", queues(t, srv), []string{"jms.durable:billing:news", "jms.shared:billing:kept"})
	out := s.Sender("b", "topic")
	out.Send(amqp1test.Data(""))
	out.ExpectDetach(wire.UnauthorizedAccess)
}

func TestAClientIDIsFreeOnceItsConnectionIsClosed(t *testing.T) { // A1-CONN-09
	srv, sole := serve(t), container("app")
	sole.Open.DesiredCapabilities = []wire.Symbol{"sole-connection-for-container"}
	for range 20 {
		c := srv.ConnectAMQP1(t, sole)
		c.Begin().Attach(subscriber("news", "t", 2))
		c.Close()
	}
}

func TestAVirtualHostIsDeletedWithItsLinks(t *testing.T) {
	srv, shop := serve(t), container("app")
	shop.VHost, shop.Open.DesiredCapabilities = "shop", []wire.Symbol{"sole-connection-for-container"}
	for range 2 {
		srv.API().Call(t, "PUT", "/api/vhosts/shop", map[string]any{}, nil)
		srv.API().Call(t, "PUT", "/api/permissions/shop/guest", map[string]any{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		c := srv.ConnectAMQP1(t, shop)
		s := c.Begin()
		s.ExpectRefusal(lookup("news"), wire.NotFound)
		s.Attach(subscriber("news", "t", 2))
		s.Attach(subscriber("work", "t", 0, "shared"))
		s.Sender("q")
		c.MustManage("PUT", "/queues/own", amqp1test.Strings("exclusive", true))
		srv.API().Call(t, "DELETE", "/api/vhosts/shop", nil, nil)
		c.ExpectClose(wire.ConnectionForced)
	}
}

func TestFirstManagementRequestMayOvertakeItsCredit(t *testing.T) {
	c := serve(t).ConnectAMQP1(t, amqp1test.Options{})
	request := amqp1test.Request("id", "PUT", "/queues/q", wire.Map{})
	never := c.Begin().Management()
	never.Requests.Send(request)
	never.Requests.ExpectDetach(wire.PreconditionFailed)

	late := c.Begin().Management()
	late.Requests.Send(request)
	if status := late.Responses.Take().Property(wire.Subject); status != "201" { // the first request had no effect
		t.Errorf("status %v", status)
	}
	late.Requests.Send(request)
	late.Requests.ExpectDetach(wire.PreconditionFailed)
}
