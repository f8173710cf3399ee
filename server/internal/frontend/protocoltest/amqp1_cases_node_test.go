package protocoltest_test

import (
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func (f *fixture) wantStatus(c *peer.Conn, method, path string, body any, want int) any {
	f.Helper()
	status, response := c.Manage(method, path, body)
	if _, text := response.(string); status != want || status >= 400 && !text { // A1-MGMT-04
		f.Fatalf("%s %s: %d %#v, want %d", method, path, status, response, want)
	}
	return response
}

func TestT68DeclareAQueue(t *testing.T) { // A1-MGMT-11
	f := setUp(t)
	of := func(kind string) wire.Map {
		return peer.Strings("durable", true, "arguments", peer.Strings("x-queue-type", kind))
	}
	f.wantStatus(f.conn, "PUT", "/queues/new", of("classic"), 201)
	f.wantStatus(f.conn, "PUT", "/queues/new", of("classic"), 200)
	f.wantStatus(f.conn, "PUT", "/queues/new", of("quorum"), 409)
}

func TestT69BindAndUnbind(t *testing.T) { // A1-MGMT-17 to A1-MGMT-19
	f := setUp(t)
	const query = "/bindings?src=amq.headers&dstq=q&key=k"
	arguments := peer.Strings("a", "b")
	f.wantStatus(f.conn, "POST", "/bindings", peer.Strings("source", "amq.headers", "destination_queue", "q", "binding_key", "k", "arguments", arguments), 204)
	found, _ := f.wantStatus(f.conn, "GET", query, nil, 200).(wire.List)
	f.want("the number of bindings", len(found), 1)
	f.want("the arguments", entry(found[0], "arguments"), arguments)
	f.wantStatus(f.conn, "DELETE", entry(found[0], "location").(string), nil, 204)
	f.want("the bindings", f.wantStatus(f.conn, "GET", query, nil, 200), wire.List{})
}

func TestT70UnknownManagementPath(t *testing.T) { // A1-MGMT-20, A1-BAD-14
	f := setUp(t)
	f.wantStatus(f.conn, "GET", "/foo", nil, 404)
	f.wantStatus(f.conn, "GET", q, nil, 200)
}

func TestT71ManagementNeedsPermission(t *testing.T) { // A1-MGMT-05
	f := setUp(t)
	c := f.ConnectAMQP1(f, f.addUser("", ".*", ".*"))
	f.wantStatus(c, "PUT", "/queues/new", peer.Strings("durable", true), 403)
	f.wantStatus(c, "GET", q, nil, 200)
}

func TestManagementPair(t *testing.T) { // A1-MGMT-01 to A1-MGMT-03, A1-MGMT-33
	f := setUp(t)
	f.session.ExpectRefusal(peer.To("/management"), wire.InvalidField)

	// Many requests without a pause, which take several frames in both directions.
	m := f.connectWith(wire.Open{MaxFrameSize: wire.Some[uint32](512)}).Begin().Management()
	name := strings.Repeat("n", 250)
	m.Responses.Credit(50)
	for _, id := range numbers(50) {
		request := peer.Request(id, "PUT", "/queues/"+name, peer.Strings("arguments", peer.Strings("x-"+name, id != "")))
		_, rest := f.begin(m.Requests, request)
		m.Requests.Session.Transfer(wire.Transfer{Handle: m.Requests.Handle}, rest)
	}
	for _, id := range numbers(50) {
		d := m.Responses.Receive()
		f.want("the response", []any{d.Property(wire.CorrelationID), entry(d.Value(), "name"), len(d.Transfers) > 1}, []any{id, name, true})
	}
	m.Requests.Send(peer.Request("without credit", "GET", q, nil))
	m.Requests.ExpectDetach(wire.PreconditionFailed)
}

func TestT78DurableSubscription(t *testing.T) { // A1-SUB-02, A1-SUB-07, A1-JMS-16, A1-JMS-17, A1-JMS-20
	f := setUp(t)
	const topic = "/exchanges/amq.topic/news"
	attach := peer.From("news", "topic")
	attach.Name, attach.Source.Durable, attach.Source.ExpiryPolicy, attach.Source.DistributionMode = "durable", 2, "never", "copy" // A1-BRW-04
	f.session.Attach(attach).Detach(false)
	f.publish(topic, "1", "2")
	l := f.session.Attach(attach)
	for _, d := range f.receive(l, "1", "2") {
		d.Accept()
	}
	l.Detach(false)
	l = f.session.Attach(attach)
	f.wantBodies(l.Drain(5))
	l.Detach(false)

	lookup := wire.Attach{Name: "durable", Role: wire.Receiver, Target: &wire.Target{}}
	l = f.session.Attach(lookup)
	f.want("the address", l.Attached.Source.Address, "news")
	f.want("the error", l.Detach(true).Error, (*wire.Error)(nil))
	f.session.ExpectRefusal(lookup, wire.NotFound)
	sender := f.session.Sender(topic)
	f.wantOutcome(sender.Outcome(sender.Send(peer.Data("3"))), wire.CodeReleased)
}

func TestT80DynamicSource(t *testing.T) { // A1-DYN-01, A1-DYN-02
	f := setUp(t)
	attach := peer.From("")
	attach.Source.Dynamic = true
	l := f.session.Attach(attach)
	address := l.Attached.Source.Address
	f.want("the address "+address, strings.HasPrefix(address, "/queues/amq.dyn-"), true)
	f.publish(address, "m")
	f.receive(l, "m")
	l.Detach(true)
	f.session.ExpectRefusal(peer.To(address), wire.NotFound)
}
