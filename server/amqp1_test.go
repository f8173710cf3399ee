package server_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// greet returns an AMQP 1.0 client that has sent nothing yet.
func (via transport) greet(t *testing.T, s *rig.Server) *amqp1test.Conn {
	t.Helper()
	conn, err := via.dial(t, s)
	rig.Must(t, err)
	return amqp1test.New(t, conn)
}

// connect opens an AMQP 1.0 connection.
func (via transport) connect(t *testing.T, s *rig.Server, o amqp1test.Options) *amqp1test.Conn {
	t.Helper()
	c := via.greet(t, s)
	c.Handshake(o)
	return c
}

// openWith logs in with a mechanism that needs no response, and opens the connection.
func openWith(c *amqp1test.Conn, mechanism amqp1.Symbol) (err error) {
	failure := c.Try(func() {
		if err = rig.Want("the outcome of "+string(mechanism), c.SASL(mechanism, ""), amqp1.SASLOK); err == nil {
			c.Greet(amqp1.HeaderAMQP)
			c.Open(amqp1.Open{ContainerID: "test"})
		}
	})
	return errors.Join(err, failure)
}

// echoAMQP1 publishes and consumes a message that spans several frames.
func echoAMQP1(c *amqp1test.Conn) error {
	var got string
	body := strings.Repeat("0123456789", 30_000)
	err := c.Try(func() {
		s := c.Begin()
		dynamic := amqp1test.From("")
		dynamic.Source.Dynamic = true
		r := s.Attach(dynamic)
		s.Sender(r.Attached.Source.Address).Publish(amqp1test.Data(body))
		got = r.Take().Body()
	})
	return errors.Join(err, rig.Want("the message came back unchanged", got == body, true))
}

func TestAMQP1WorksOverEveryTransport(t *testing.T) {
	t.Parallel()
	for _, proxy := range []byte{0, 1, 2} {
		s, client := startAllPorts(t, server.Config{ProxyProtocol: proxy != 0})
		for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
			t.Run(fmt.Sprintf("%s, PROXY %d", name, proxy), func(t *testing.T) {
				via.proxy, via.source = proxy, remoteClient
				type connection struct {
					Host      string `json:"peer_host"`
					Mechanism string `json:"auth_mechanism"`
					User      string
					SSL       bool
				}
				wanted, offered := connection{"127.0.0.1", "PLAIN", "ann", via.tls != nil}, "[PLAIN ANONYMOUS]"
				if proxy != 0 {
					wanted.Host = remoteClient.String()
				}
				c := via.greet(t, s)
				if via.tls == nil {
					c.Handshake(amqp1test.Options{User: "ann", Password: "secret"})
				} else if wanted.Mechanism, offered = "EXTERNAL", "[EXTERNAL PLAIN ANONYMOUS]"; openWith(c, "EXTERNAL") != nil {
					t.Fatalf("the certificate is refused:\n%s", c.History())
				}
				rig.Must(t, echoAMQP1(c))
				rig.Eventually(t, func() error { // an earlier connection may still be listed
					var listed []connection
					getAsAnn(t, s, "/api/connections", &listed)
					return rig.Want("connections", fmt.Sprint(listed), fmt.Sprint([]connection{wanted}))
				})
				c.Close()
				if got := fmt.Sprint(via.greet(t, s).Mechanisms()); got != offered {
					t.Errorf("the mechanisms are %s, want %s", got, offered)
				}
			})
		}
	}
}

func TestExternalNeedsACertificateInAMQP1(t *testing.T) { // A1-SASL-04
	t.Parallel()
	s, client := startAllPorts(t, server.Config{})
	client.Certificates = nil
	wantRefusals(t, "EXTERNAL", transport{}.greet(t, s), transport{tls: client}.greet(t, s))
}

// wantRefusals checks that none of the clients can log in. They try together, because the broker delays each refusal.
func wantRefusals(t *testing.T, mechanism amqp1.Symbol, clients ...*amqp1test.Conn) {
	t.Helper()
	for _, c := range clients {
		c.Mechanisms()
		c.Send(0, &amqp1.SASLInit{Mechanism: mechanism})
	}
	for i, c := range clients {
		if got := amqp1test.Expect[*amqp1.SASLOutcome](c); got.Result != amqp1.SASLAuth {
			t.Errorf("client %d got the outcome %+v", i, got)
		}
	}
}

func TestAnonymousLogsInAsTheConfiguredUser(t *testing.T) { // A1-SASL-03
	t.Parallel()
	device := server.Config{
		ProxyProtocol: true, First: server.FirstStart{User: "device", Password: "secret", VHost: "plant"}, HTTPListen: rig.AnyPort,
		AMQP1: server.AMQP1Config{AnonymousUser: "device", AnonymousPassword: "secret"},
	}
	remote, s := transport{proxy: 2, source: remoteClient}, rig.Start(t, rig.Options{Config: device})
	if c := remote.greet(t, s); errors.Join(openWith(c, "ANONYMOUS"), echoAMQP1(c)) != nil {
		t.Fatalf("an anonymous client cannot work:\n%s", c.History())
	}
	if _, got := requestAPI(s, "GET", "/api/connections?columns=user,vhost", basic("device", "secret")); got != `[{"user":"device","vhost":"plant"}]` {
		t.Errorf("the connections are %s", got)
	}

	device.Data, device.Listen, device.AMQP1.NoAnonymous = t.TempDir(), rig.AnyPort, true
	rig.Must(t, s.Reconfigure(device))
	unlisted := rig.Start(t, rig.Options{Config: server.Config{Mechanisms: []string{"PLAIN", "AMQPLAIN"}}})
	guestFromAfar := rig.Start(t, rig.Options{Config: server.Config{ProxyProtocol: true}})
	wantRefusals(t, "ANONYMOUS", remote.greet(t, s), transport{}.greet(t, unlisted), remote.greet(t, guestFromAfar))
}

func TestTheSettingsOfAMQP1ReachNewConnections(t *testing.T) { // A1-SET-01 to A1-SET-12
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	describe := func() string {
		c := transport{}.connect(t, s, amqp1test.Options{})
		session := c.Begin()
		sender := session.Sender(c.DeclareQueue("q", nil))
		credit := sender.AwaitFlow().LinkCredit.Value
		sender.Publish(amqp1test.Message{Data: "no header"}.Encode())
		d := session.Receiver("/queues/q").Take()
		d.Accept()
		prefix, _ := c.Opened.Properties.Get("queue-prefix")
		bare := session.Offer(amqp1test.To("q")).Attached.Target != nil
		created := session.Offer(amqp1test.To(c.Opened.ContainerID+time.Now().String())).Attached.Target != nil
		defer c.Close()
		return fmt.Sprintf("channel-max %d, handle-max %d, credit %d, window %d, frame %d, message %d, idle %d, durable %v, prefix %v, bare %v, created %v",
			c.Opened.ChannelMax.Value, session.Begun.HandleMax.Value, credit, session.Begun.IncomingWindow, c.Opened.MaxFrameSize.Value,
			sender.Attached.MaxMessageSize, c.Opened.IdleTimeOut, d.Header.Durable, prefix, bare, created)
	}
	for _, test := range []struct {
		cfg  server.Config
		want string
	}{
		{
			server.Config{},
			"channel-max 2046, handle-max 1023, credit 2000, window 2048, frame 131072, message 16777216, idle 30000, durable false, prefix <nil>, bare true, created true",
		},
		{
			server.Config{MaxMessageSize: 1000, Heartbeat: 80 * time.Second, AMQP1: server.AMQP1Config{
				MaxSessions: 64, MaxLinks: 256, LinkCredit: 170, IncomingWindow: 400, MaxFrameSize: 8192, DurableDefault: true, AdvertisePrefixes: true, NoAutoCreate: true,
			}},
			"channel-max 63, handle-max 255, credit 170, window 400, frame 8192, message 1000, idle 40000, durable true, prefix /queues/, bare true, created false",
		},
		{
			server.Config{NoHeartbeat: true, AMQP1: server.AMQP1Config{LinkCredit: 1, IncomingWindow: 1, NoV1Addresses: true}},
			"channel-max 2046, handle-max 1023, credit 1, window 1, frame 131072, message 16777216, idle 0, durable false, prefix <nil>, bare false, created false",
		},
	} {
		test.cfg.Data, test.cfg.Listen = "unchanged", rig.AnyPort
		rig.Must(t, s.Reconfigure(test.cfg))
		if got := describe(); got != test.want {
			t.Errorf("got  %s\nwant %s", got, test.want)
		}
	}
}

func TestATokenEndsItsAMQP1ConnectionUnlessItIsRenewed(t *testing.T) { // A1-SASL-06, A1-MGMT-14
	t.Parallel()
	p := newIdentityProvider(t, "oauth2")
	s := rig.Start(t, rig.Options{Config: p.config})
	open := func(lasts time.Duration) *amqp1test.Conn {
		return transport{}.connect(t, s, amqp1test.Options{User: "ignored", Password: p.token(t, "ann", lasts, "mq.write:*/amq.fanout")})
	}
	renewal := func(user string, lasts time.Duration, scopes ...string) []byte {
		return []byte(p.token(t, user, lasts, scopes...))
	}

	var renewed *amqp1test.Conn
	rig.Eventually(t, func() error { // on a busy machine, the first token may expire too early
		renewed = transport{}.greet(t, s)
		return renewed.Try(func() {
			renewed.Handshake(amqp1test.Options{User: "ignored", Password: p.token(t, "ann", 2*time.Second, "mq.write:*/amq.fanout")})
			renewed.MustManage("PUT", "/auth/tokens", renewal("ann", time.Hour, "mq.write:*/amq.direct"))
		})
	})
	left := open(time.Hour)
	left.Begin().Sender("/exchanges/amq.fanout")
	err := left.Try(func() {
		left.MustManage("PUT", "/auth/tokens", renewal("ann", 3*time.Second, "mq.write:*/amq.fanout"))
		left.ExpectClose(amqp1.UnauthorizedAccess)
	})
	if left.Closed == nil || left.Closed.Error == nil || left.Closed.Error.Condition != amqp1.UnauthorizedAccess {
		t.Errorf("an expired token: %v", err)
	}

	session := renewed.Begin()
	session.Sender("/exchanges/amq.direct/key")
	session.ExpectRefusal(amqp1test.To("/exchanges/amq.fanout"), amqp1.UnauthorizedAccess)

	stolen := open(time.Hour)
	err = stolen.Try(func() {
		if status, _ := stolen.Manage("PUT", "/auth/tokens", renewal("bob", time.Hour, "mq.write:*/*")); status == http.StatusNoContent {
			stolen.AwaitClose()
		}
	})
	if stolen.Closed == nil || stolen.Closed.Error == nil || stolen.Closed.Error.Condition != amqp1.UnauthorizedAccess {
		t.Errorf("another user's token: %v\n%s", err, stolen.History())
	}
}

// changeLeaderUnderAMQP1 checks what a client of a node sees when the leader changes, and after it has reconnected.
func changeLeaderUnderAMQP1(t *testing.T, all rig.Cluster, onLeader bool) {
	t.Helper()
	var c *amqp1test.Conn
	name := fmt.Sprint("failover-", onLeader)
	attempt := func(steps func(*amqp1test.Session)) func() error {
		return func() error {
			leader, at, _ := all.Await(t)
			if onLeader {
				at = leader
			}
			c = transport{}.greet(t, at)
			return c.Try(func() {
				c.Handshake(amqp1test.Options{KeepAlive: true})
				steps(c.Begin())
			})
		}
	}
	rig.Eventually(t, attempt(func(s *amqp1test.Session) {
		s.Sender(name).Publish(amqp1test.Data("unsettled"))
		s.Receiver(name).Take()
	}))
	all.Transfer(t)
	// The close is lost if the old leader or the relay is too slow.
	if err := c.Try(func() { c.ExpectClose(amqp1.ConnectionForced) }); err != nil && !errors.Is(err, amqp1test.ErrHungUp) {
		t.Fatal(err)
	}
	var again *amqp1test.Delivery
	rig.Eventually(t, attempt(func(s *amqp1test.Session) { again = s.Receiver(name).Take() }))
	if again.Body() != "unsettled" || again.Header.FirstAcquirer || again.Header.DeliveryCount == 0 { // A1-OUT-21
		t.Errorf("the new leader delivers %q with the header %+v", again.Body(), again.Header)
	}
	c.Cut()
}
