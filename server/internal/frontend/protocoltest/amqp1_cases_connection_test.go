package protocoltest_test

import (
	"slices"
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

const (
	guestResponse       = "\x00guest\x00guest"
	establishmentFailed = "amqp:connection-establishment-failed"
	soleConnection      = "sole-connection-for-container"
)

// refusedOpen logs in and sends an open, which the broker must refuse (A1-CONN-03).
func (f *fixture) refusedOpen(open wire.Open, condition wire.Symbol) *wire.Error {
	f.Helper()
	c := f.dial()
	c.Login("guest", "guest")
	f.want(establishmentFailed, entry(c.Open(open).Properties, establishmentFailed), true)
	return c.ExpectClose(condition)
}

func TestT01PlainLogin(t *testing.T) { // A1-HDR-01, A1-SASL-02
	f := setUp(t)
	c := f.dial()
	f.want("PLAIN is offered", slices.Contains(c.Mechanisms(), "PLAIN"), true)
	c.Send(0, &wire.SASLInit{Mechanism: "PLAIN", InitialResponse: []byte(guestResponse)})
	f.want("the outcome", peer.Expect[*wire.SASLOutcome](c).Result, uint8(wire.SASLOK))
}

func TestT02OtherHeadersGetTheSASLHeader(t *testing.T) { // A1-HDR-02
	f := setUp(t)
	for _, header := range []string{wire.HeaderAMQP, "GET / HT", "AMQP\x02\x01\x00\x00", "AMQP\x03\x01\x00\x01"} {
		c := f.dial()
		c.Raw([]byte(header))
		f.want("the answer to "+header, c.Header(), wire.HeaderSASL)
		c.ExpectHangUp()
	}
}

func TestWrongRevisionOf091GetsItsHeader(t *testing.T) { // A1-HDR-02
	f := setUp(t)
	c := f.dial()
	c.Raw([]byte("AMQP\x00\x00\x09\x07"))
	f.want("the answer", c.Header(), "AMQP\x00\x00\x09\x01")
	c.ExpectHangUp()
}

func (f *fixture) wantLoginRefused(mechanism wire.Symbol, response string) {
	f.Helper()
	c := f.dial()
	f.want("the outcome", c.SASL(mechanism, response), uint8(wire.SASLAuth))
	c.ExpectHangUp()
}

func TestT03WrongPassword(t *testing.T) { // A1-SASL-05
	setUp(t).wantLoginRefused("PLAIN", "\x00guest\x00wrong")
}

func TestT04UnknownMechanism(t *testing.T) { // A1-SASL-05
	setUp(t).wantLoginRefused("FOO", guestResponse)
}

func TestT05AnonymousLogin(t *testing.T) { // A1-SASL-03
	f := setUp(t)
	c := f.dial()
	f.want("the outcome", c.SASL("ANONYMOUS", "anything"), uint8(wire.SASLOK))
	c.Greet(wire.HeaderAMQP)
	c.Open(wire.Open{Hostname: "vhost:" + f.vhost})
	f.wantAlive(c.Begin())
}

func TestOtherLoginsFail(t *testing.T) { // A1-SASL-02, A1-SASL-04, A1-SASL-05
	t.Parallel()
	for name, login := range map[string][2]string{
		"no separators":              {"PLAIN", "guest"},
		"on behalf of another":       {"PLAIN", "admin" + guestResponse},
		"EXTERNAL needs certificate": {"EXTERNAL", "guest"},
	} {
		t.Run(name, func(t *testing.T) { setUp(t).wantLoginRefused(wire.Symbol(login[0]), login[1]) })
	}
}

func TestAnonymousLoginCanBeTurnedOff(t *testing.T) { // A1-SASL-01, A1-SASL-03
	f := setUpOwn(t, server.Config{AMQP1: server.AMQP1Config{NoAnonymous: true}})
	f.want("the mechanisms", f.dial().Mechanisms(), []wire.Symbol{"PLAIN"})
	f.wantLoginRefused("ANONYMOUS", "")
}

func TestPlainLoginByChallenge(t *testing.T) { // A1-SASL-01, A1-SASL-02, A1-SASL-06
	f := setUp(t)
	c := f.dial()
	f.want("the mechanisms", c.Mechanisms(), []wire.Symbol{"PLAIN", "ANONYMOUS"})
	c.Send(0, &wire.SASLInit{Mechanism: "PLAIN", Hostname: "vhost:ignored"})
	f.want("the challenge", peer.Expect[*wire.SASLChallenge](c).Challenge, []byte{})
	c.Send(0, &wire.SASLResponse{Response: []byte("guest" + guestResponse)})
	f.want("the outcome", peer.Expect[*wire.SASLOutcome](c).Result, uint8(wire.SASLOK))
}

func TestHandshakeMayBePipelinedOrSplit(t *testing.T) { // A1-HDR-03
	f := setUp(t)
	all := wire.AppendFrame([]byte(wire.HeaderSASL), 0, &wire.SASLInit{Mechanism: "PLAIN", InitialResponse: []byte(guestResponse)})
	all = wire.AppendFrame(append(all, wire.HeaderAMQP...), 0, &wire.Open{ContainerID: "c"})
	all = wire.AppendFrame(all, 3, &wire.Begin{})
	for _, piece := range []int{len(all), 1} {
		c := f.dial()
		for data := range slices.Chunk(all, piece) {
			c.Raw(data)
		}
		f.want("the first header", c.Header(), wire.HeaderSASL)
		peer.Expect[*wire.SASLMechanisms](c)
		peer.Expect[*wire.SASLOutcome](c)
		f.want("the second header", c.Header(), wire.HeaderAMQP)
		peer.Expect[*wire.Open](c)
		begin := c.Next() // A1-SESS-01
		f.want("the channel", begin.Channel, uint16(3))
		f.want("the remote channel", begin.Performative.(*wire.Begin).RemoteChannel, wire.Some[uint16](3))
	}
}

func TestT06UnknownVirtualHost(t *testing.T) { // A1-CONN-03, A1-ERR-01
	setUp(t).refusedOpen(wire.Open{Hostname: "vhost:nope"}, wire.UnauthorizedAccess)
}

func TestOtherHostnamesMeanTheDefaultVirtualHost(t *testing.T) { // A1-CONN-01
	f := setUp(t)
	for _, hostname := range []string{"", "broker.example", f.vhost} {
		c := f.ConnectAMQP1(f, peer.Options{Open: wire.Open{Hostname: hostname}})
		f.want("the virtual host", entry(c.MustManage("PUT", "/queues/in-default", peer.Strings()), "vhost"), "/")
	}
}

func TestBrokerDescribesItselfInOpen(t *testing.T) { // A1-CONN-04 to A1-CONN-06, A1-CONN-08, A1-FRAME-04
	f := setUp(t)
	open := f.conn.Opened
	f.want("max-frame-size", open.MaxFrameSize, wire.Some[uint32](131072))
	f.want("channel-max", open.ChannelMax, wire.Some[uint16](2046))
	f.want("idle-time-out", open.IdleTimeOut, uint32(30000))
	f.want("the capabilities", slices.Sorted(slices.Values(open.OfferedCapabilities)),
		[]wire.Symbol{"ANONYMOUS-RELAY", "DELAYED_DELIVERY", "LINK_PAIR_V1_0", "SHARED-SUBS"})
	for key, want := range (object{"product": "RabbitMQ", "version": "4.3.0", "cluster_name": open.ContainerID, "queue-prefix": nil}) {
		f.want(key, entry(open.Properties, key), want)
	}
	for _, key := range []string{"node", "platform", "copyright", "information", "broker", "broker_version"} {
		_, ok := entry(open.Properties, key).(string)
		f.want(key+" is a string", ok, true)
	}
	open = f.connectWith(wire.Open{ChannelMax: wire.Some[uint16](5), DesiredCapabilities: []wire.Symbol{"other", soleConnection}}).Opened
	f.want("channel-max", open.ChannelMax, wire.Some[uint16](5))
	f.want("the last capability", open.OfferedCapabilities[4:], []wire.Symbol{soleConnection})
}

func TestT07SmallFrames(t *testing.T) { // A1-FRAME-05
	f := setUp(t)
	body := strings.Repeat("x", 1500)
	f.publish(q, body)
	d := f.receive(f.connectWith(wire.Open{MaxFrameSize: wire.Some[uint32](512)}).Begin().Receiver(q), body)[0]
	f.want("the number of transfers", len(d.Transfers), 4)
	for i, transfer := range d.Transfers {
		f.want("more", transfer.More, i < 3)
	}
}

func TestFramesAreLimitedForClientsWithoutALimit(t *testing.T) { // A1-FRAME-04
	f := setUp(t)
	body := strings.Repeat("x", 1<<20)
	f.publish(q, body)
	f.want("the message has several frames", len(f.receive(f.session.Receiver(q), body)[0].Transfers) > 1, true)
	f.refusedOpen(wire.Open{MaxFrameSize: wire.Some[uint32](511)}, wire.FrameSizeTooSmall)
}

func TestT09IdleTimeOutTooShort(t *testing.T) { // A1-CONN-07, A1-ERR-04
	setUp(t).refusedOpen(wire.Open{IdleTimeOut: 500}, wire.NotAllowed)
}

func TestT10SecondOpen(t *testing.T) { // A1-CONN-12, A1-ERR-10
	c := setUp(t).conn
	c.Send(0, &wire.Open{ContainerID: "again"})
	c.ExpectClose(wire.IllegalState)
}

func TestT11FrameTooSmall(t *testing.T) { // A1-FRAME-03, A1-BAD-01, A1-ERR-15
	c := setUp(t).conn
	c.Raw([]byte{0, 0, 0, 7, 2, 0, 0, 0})
	c.ExpectClose(wire.FramingError)
}

func TestT12FrameTooLarge(t *testing.T) { // A1-FRAME-03, A1-BAD-02
	f := setUp(t)
	f.conn.Raw(wire.EndFrame(wire.BeginFrame(nil, 0), 0, 2_000_000-8))
	f.want("the condition", f.conn.AwaitClose().Error.Condition, wire.FramingError)
}

func TestT13UnknownPerformative(t *testing.T) { // A1-BAD-03, A1-ERR-11
	c := setUp(t).conn
	c.Raw(peer.RawFrame(0, peer.Section(0x66, wire.List{})...))
	c.ExpectClose(wire.DecodeError)
}

func TestT14SoleConnectionForContainer(t *testing.T) { // A1-CONN-09
	f := setUp(t)
	open := wire.Open{ContainerID: "same", Hostname: "vhost:" + f.vhost, DesiredCapabilities: []wire.Symbol{soleConnection}}
	first := f.connectWith(open)
	err := f.refusedOpen(open, wire.InvalidField)
	f.want("the info", err.Info, peer.Symbols("invalid-field", wire.Symbol("container-id")))
	first.Close()
	f.connectWith(open) // the id is free as soon as the close is answered
}

func TestT15CloseReturnsDeliveries(t *testing.T) { // A1-CONN-10, A1-SESS-09, A1-OUT-18
	f := setUp(t)
	f.deliver(q)
	f.conn.MustManage("PUT", "/queues/exclusive", peer.Strings("exclusive", true))
	f.conn.Send(0, &wire.Close{})
	f.want("the error", f.conn.AwaitClose().Error, (*wire.Error)(nil))
	s := f.admin.Begin()
	again := s.Receiver(q).Drain(1)
	f.wantBodies(again, "m")
	f.wantCount(again[0], 1)
	s.ExpectRefusal(peer.To("/queues/exclusive"), wire.NotFound)
	f.conn.ExpectHangUp()
}

func TestOperatorsForceConnectionsToClose(t *testing.T) { // A1-CONN-11, A1-ERR-14
	t.Parallel()
	for name, act := range map[string]func(*fixture, peer.Options){
		"close":               func(f *fixture, o peer.Options) { f.api("DELETE", "connections/username/"+o.User, nil) },
		"delete user":         func(f *fixture, o peer.Options) { f.api("DELETE", "users/"+o.User, nil) },
		"delete virtual host": func(f *fixture, _ peer.Options) { f.api("DELETE", "vhosts/%s", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			user := f.addUser("", "", ".*")
			c := f.ConnectAMQP1(f, user)
			f.publish(q, "m")
			c.Begin().Receiver(q).Take()
			act(f, user)
			c.AwaitClose()
			c.Send(1, &wire.Begin{}) // ignored
			c.ExpectClose(wire.ConnectionForced)
		})
	}
}

func TestShutdownKeepsWhatWasNotSettled(t *testing.T) { // A1-CONN-11, A1-OUT-21, A1-TX-10
	f := setUpOwn(t, server.Config{})
	f.publish(q, "settled", "unsettled")
	f.receive(f.session.Receiver(q), "settled", "unsettled")[0].Accept()
	sender := f.session.Sender(q)
	sender.Outcome(sender.SendIn(f.session.Coordinator().Declare(), peer.Data("uncommitted")))
	f.begin(sender, peer.Data("torn"))
	f.session.Sync()
	stopped := make(chan error, 1)
	go func() { stopped <- f.server.Shutdown() }()
	f.admin.ExpectClose(wire.ConnectionForced)
	f.conn.ExpectClose(wire.ConnectionForced)
	f.must(<-stopped)
	f.restart()
	f.wantCount(f.wantContents(q, "unsettled")[0], 1)
}

func TestLimitOfConnections(t *testing.T) { // A1-CONN-02, A1-ERR-03
	f := setUp(t)
	f.api("PUT", "vhost-limits/%s/max-connections", object{"value": 2})
	f.refusedOpen(wire.Open{Hostname: "vhost:" + f.vhost}, wire.ResourceLimitExceeded)
}
