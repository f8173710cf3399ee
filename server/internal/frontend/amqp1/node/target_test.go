package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// addressed returns a message with to, subject and x-opt-jms-dest, each unless it is nil.
func addressed(to, subject, kind any) *wire.Sections {
	p := wire.Properties{wire.To: wire.Encode(to), wire.Subject: wire.Encode(subject)}
	return &wire.Sections{
		Properties:         p.Append(nil),
		MessageAnnotations: wire.Append(wire.AppendDescriptor(nil, wire.CodeMessageAnnotations), wire.Map{{Key: wire.Symbol("x-opt-jms-dest"), Value: kind}}),
	}
}

func TestTargetsRouteMessages(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	p.declare(topology.QueueDeclaration{Name: "q"})
	anonymous := p.target(terminus(""))
	for _, c := range []struct {
		address string
		kind    any // of JMS
		want    Route
	}{
		{"/queues/q", nil, Route{Keys: amqp.MakeKeys("", "q")}},
		{"/queues/q", int8(jmsTopic), Route{Keys: amqp.MakeKeys("", "q")}},
		{"/exchanges/amq.fanout", nil, Route{Keys: amqp.MakeKeys("amq.fanout", ""), Origin: "app"}},
		{"/exchanges/amq.topic/k", nil, Route{Keys: amqp.MakeKeys("amq.topic", "k"), Origin: "app"}},
		{"/exchanges/amq.topic/k", int8(jmsTemporaryTopic), Route{Keys: amqp.MakeKeys("amq.topic", "k"), Origin: "app", Topic: true}},
		{"/exchange/amq.direct", nil, Route{Keys: amqp.MakeKeys("amq.direct", "subject"), Origin: "app"}},
		{"/queue", nil, Route{Keys: amqp.MakeKeys("", "subject")}},
		{"q", nil, Route{Keys: amqp.MakeKeys("", "q")}},
		{"q", int8(jmsTopic), Route{Keys: amqp.MakeKeys("amq.topic", "q"), Origin: "app", Topic: true}},
	} {
		asked := terminus(c.address)
		if c.kind != nil {
			asked.Capabilities = []wire.Symbol{capTopic}
		}
		got, err := p.target(asked).Route(addressed("/queues/ignored", "subject", nil))
		f.must(err)
		f.equal("link to "+c.address, got, c.want)
		got, err = anonymous.Route(addressed(c.address, "subject", c.kind))
		f.must(err)
		f.equal("message to "+c.address, got, c.want)
	}
	f.refused(errorOf(anonymous.Route(&wire.Sections{})), wire.PreconditionFailed, "requires 'to' address")
	f.refused(errorOf(anonymous.Route(addressed("/foo\n", nil, nil))), wire.PreconditionFailed, "bad 'to' address string: /foo\ufffd (")
	f.refused(errorOf(anonymous.Route(addressed("/queue", strings.Repeat("k", 256), nil))), wire.InvalidField, "255 bytes")
}

func TestRoutingDoesNotAllocate(t *testing.T) {
	f := startAlone(t)
	p, m := f.connect("app"), addressed("q", "subject", int8(0))
	for _, address := range []string{"q", "/exchange/amq.direct", ""} {
		l := p.target(terminus(address))
		f.equal("allocations for "+address, testing.AllocsPerRun(1000, func() { f.must(errorOf(l.Route(m))) }), 0.0)
	}
}

func TestTargetsAreCheckedAtAttach(t *testing.T) {
	f := start(t)
	f.permit("ann", "^own", "^(amq.default|own.*)$", "")
	admin, ann := f.connect("admin"), f.connectAs("ann", "app")
	f.must(admin.conn.DeclareExchange(topology.ExchangeDeclaration{Name: "own.internal", Type: "fanout", Internal: true}))
	f.refused(errorOf(ann.tryTarget(terminus("/queues/own"))), wire.NotFound, "no queue 'own' in vhost '/'")
	f.refused(errorOf(ann.tryTarget(terminus("/exchanges/own"))), wire.NotFound, "no exchange 'own' in vhost '/'")
	f.refused(errorOf(ann.tryTarget(terminus("/exchanges/missing"))), wire.UnauthorizedAccess, "write access to exchange 'missing'")
	f.refused(errorOf(ann.tryTarget(terminus("/exchanges/own.internal"))), wire.UnauthorizedAccess, "internal exchange")
	f.refused(errorOf(ann.tryTarget(terminus("other"))), wire.UnauthorizedAccess, "configure access to queue 'other'")
	f.refused(errorOf(ann.tryTarget(dynamic())), wire.UnauthorizedAccess, "configure access to queue 'amq.dyn-app-out-")
	f.refused(errorOf(ann.tryTarget(terminus("/foo/bar"))), wire.InvalidField, "use /queues/:queue")
	f.refused(errorOf(ann.OpenTarget(&wire.Attach{}, nil)), wire.InvalidField, "needs a target")
	f.permit("ann", ".*", "", "")
	f.refused(errorOf(ann.tryTarget(terminus("own"))), wire.UnauthorizedAccess, "write access to exchange 'amq.default'")
	f.refused(errorOf(ann.target(terminus("")).Route(addressed("own", nil, nil))), wire.UnauthorizedAccess, "write access")
	f.hasQueues()
	f.equal("capabilities", admin.target(terminus("q", "other", capQueue, capQueue)).Terminus.Capabilities, []wire.Symbol{capQueue})
}

func TestBareNamesDeclareDurableClassicQueues(t *testing.T) {
	f := start(t)
	f.must(f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", DefaultQueueType: "stream"}}))
	p := f.connect("app")
	p.declare(topology.QueueDeclaration{Name: "stream", Durable: true})
	p.target(terminus("stream"))
	p.target(terminus("a"))
	p.source("in", terminus("b"))
	anonymous := p.target(terminus(""))
	for range 2 {
		f.must(errorOf(p.conn.DeleteQueue("c", false, false)))
		f.must(errorOf(anonymous.Route(addressed("c", nil, nil))))
	}
	f.refused(errorOf(p.tryTarget(terminus("amq.dyn-old"))), wire.NotFound, "no queue")
	f.refused(errorOf(p.trySource("in", terminus("d"), selector("a = = 1"))), wire.InvalidField, "")

	f.cfg.NoAutoCreate = true
	f.restart()
	p = f.connect("app")
	f.refused(errorOf(p.tryTarget(terminus("d"))), wire.NotFound, "no queue 'd'")
	f.refused(errorOf(p.trySource("in", terminus("d"))), wire.NotFound, "no queue 'd'")
	f.refused(errorOf(p.target(terminus("")).Route(addressed("d", nil, nil))), wire.NotFound, "no queue 'd'")
	f.hasQueues("a", "b", "c", "stream")
	f.equal("type", p.vhost.QueueNamed("a").Type(), "classic")
}

func TestPublishersOfADeletedQueueAreDetached(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	attached, closed, other := p.target(terminus("q")), p.target(terminus("/queues/q")), p.target(terminus("other"))
	closed.Close()
	for range 2 {
		f.must(errorOf(p.conn.DeleteQueue("q", false, false)))
		p.declare(topology.QueueDeclaration{Name: "q"})
	}
	f.equal("errors", attached.gone, []*wire.Error{{Condition: wire.ResourceDeleted, Description: "queue 'q' in vhost '/' was deleted"}})
	f.equal("errors of other links", len(closed.gone)+len(other.gone), 0)
	next := p.target(terminus("q"))
	attached.Close()
	f.must(errorOf(p.conn.DeleteQueue("q", false, false)))
	f.equal("errors of the next queue's link", len(next.gone), 1)
}

func TestRepliesGoToARequesterThatIsThere(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	asked := &wire.Attach{Source: &wire.Source{Terminus: dynamic(capVolatileQueue)}}
	f.refused(errorOf(p.attach(asked)), wire.NotImplemented, "snd-settle-mode")
	asked.SenderSettleMode = wire.Settled
	l, err := p.attach(asked)
	f.must(err)
	f.equal("replies", []any{l.Replies, l.Queue, l.Terminus.Capabilities}, []any{true, "", []wire.Symbol{capVolatileQueue}})
	gone := broker.ReplyTo + ".a.b"
	f.refused(errorOf(p.tryTarget(terminus(QueueAddress(gone)))), wire.NotFound, "no queue")
	f.must(errorOf(p.target(terminus("")).Route(addressed(gone, nil, nil))))
	f.hasQueues()
}

func TestAContainerIDCanBeTheOnlyOne(t *testing.T) {
	f := start(t)
	f.permit("ann", "", "", "")
	guest := f.login("guest")
	first, err := f.dial(guest, "app", true)
	f.must(err)
	_, err = f.dial(guest, "app", true)
	f.refused(err, wire.InvalidField, "container id 'app'")
	f.equal("info", Condition(err).Info, wire.Map{{Key: wire.Symbol("invalid-field"), Value: wire.Symbol("container-id")}})
	f.must(errorOf(f.dial(f.login("ann"), "app", true)))
	f.must(errorOf(f.dial(guest, "other", true)))
	f.connect("app").close()
	f.refused(errorOf(f.dial(guest, "app", true)), wire.InvalidField, "")
	first.close()
	f.must(errorOf(f.dial(guest, "app", true)))
}

func TestRefusalsHaveTheConditionsOfAMQP1(t *testing.T) {
	f := start(t)
	f.permit("ann", ".*", ".*", ".*")
	f.must(f.broker.ChangeAccess(access.SetUserLimits{User: "ann", Limits: access.Limits{access.MaxQueues: 2}}))
	ann, p := f.connectAs("ann", "app"), f.connect("app")
	ann.declare(topology.QueueDeclaration{Name: "exclusive", Exclusive: true})
	ann.declare(topology.QueueDeclaration{Name: "q"})
	f.must(ann.conn.Consume("q", &queue.Consumer{Session: ann.session.Session, Exclusive: true}, func() {}))
	f.refused(errorOf(p.trySource("in", terminus("q"))), wire.ResourceLocked, "exclusive use")
	f.refused(errorOf(p.trySource("in", terminus("exclusive"))), wire.ResourceLocked, "locked queue")
	p.target(terminus("exclusive"))
	f.refused(errorOf(ann.tryTarget(terminus("third"))), wire.ResourceLimitExceeded, "limit")
	f.refused(errorOf(p.tryPublish("", "q", amqp.Properties{UserID: "ann"})), wire.UnauthorizedAccess, "user_id")
	f.refused(errorOf(f.broker.Connect(p.conn.User(), "missing", &sink{})), wire.UnauthorizedAccess, "missing")
	f.refused(broker.LoginExpired, wire.UnauthorizedAccess, "expired")
	f.refused(topology.Gone("/"), wire.ConnectionForced, "deleted")
	f.refused(wal.ErrFull, wire.ResourceLimitExceeded, "disk is full")
	f.equal("condition of an internal error", Condition(errors.New("bug")), (*wire.Error)(nil))
}
