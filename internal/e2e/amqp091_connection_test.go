package e2e_test

import (
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// dialError connects with a modified URL and returns the error.
func dialError(t testing.TB, b *brokertest.Broker, change func(*url.URL)) error {
	t.Helper()
	parsed, err := url.Parse(b.URL)
	check(t, err)
	change(parsed)
	conn, err := amqp.DialConfig(parsed.String(), amqp.Config{Vhost: strings.TrimPrefix(parsed.Path, "/")})
	if err == nil {
		_ = conn.Close()
		t.Fatalf("connected to %s", parsed)
	}
	return err
}

// CONN-02, CONN-03, CONN-11
func TestHandshakeShowsRabbitMQToItsClients(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).ConnectWith(t, amqp.Config{Heartbeat: 1}) // under a second means: use the server's value
	properties := c.Conn.Properties
	if properties["product"] != "RabbitMQ" {
		t.Errorf("product is %v", properties["product"])
	}
	for _, key := range []string{"version", "platform", "copyright", "information", "cluster_name"} {
		if text, _ := properties[key].(string); text == "" {
			t.Errorf("server property %s is %v", key, properties[key])
		}
	}
	capabilities, _ := properties["capabilities"].(amqp.Table)
	for _, key := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos", "direct_reply_to",
	} {
		if capabilities[key] != true {
			t.Errorf("capability %s is %v", key, capabilities[key])
		}
	}
	config := c.Conn.Config
	if config.ChannelMax != 2047 || config.FrameSize != 131072 || config.Heartbeat != time.Minute {
		t.Errorf("tuned to channel-max %d, frame-max %d, heartbeat %v", config.ChannelMax, config.FrameSize, config.Heartbeat)
	}
}

// CONN-05, CONN-06
func TestWrongPasswordIsRefused(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	for name, login := range map[string]string{
		"wrong password": "\x00guest\x00wrong",
		"no password":    "\x00guest\x00",
		"unknown user":   "\x00nobody\x00guest",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// connection.close: code, text, class and method 0
			const text = "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. " +
				"For details see the broker logfile."
			want := "\x00\x0a\x00\x32\x01\x93" + string(rune(len(text))) + text + "\x00\x00\x00\x00"
			if got := rawLogin(t, b, login, "\x1cauthentication_failure_closet\x01"); got != want {
				t.Errorf("answer %q, want %q", got, want)
			}
			if got := rawLogin(t, b, login, ""); got != "" {
				t.Errorf("answer %q to a client that does not expect one", got)
			}
		})
	}
}

// rawLogin sends a PLAIN response with the client's capabilities (the body of a field table). It returns the payload of
// the reply frame, or "" if the server closes the connection without a reply.
func rawLogin(t *testing.T, b *brokertest.Broker, response, capabilities string) string {
	t.Helper()
	conn, err := net.DialTimeout("tcp", b.Address(t), brokertest.Timeout)
	check(t, err)
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(brokertest.Timeout))
	if _, err := io.WriteString(conn, "AMQP\x00\x00\x09\x01"); err != nil {
		t.Fatal(err)
	}
	if _, err := brokertest.ReadFrame(conn); err != nil { // connection.start
		t.Fatal(err)
	}
	long := func(s string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }
	startOk := "\x00\x0a\x00\x0b" + long("\x0ccapabilitiesF"+long(capabilities)) +
		"\x05PLAIN" + long(response) + "\x05en_US"
	(&tap{Conn: conn}).inject(t, frameMethod, 0, []byte(startOk)...)
	payload, err := brokertest.ReadFrame(conn)
	if err != nil {
		return ""
	}
	return string(payload)
}

// CONN-06: stock clients do not ask for connection.close on a failed login; they only see the socket close.
func TestWrongPasswordWithAStockClient(t *testing.T) {
	t.Parallel()
	err := dialError(t, brokertest.New(t), func(u *url.URL) { u.User = url.UserPassword("guest", "wrong") })
	if err != amqp.ErrCredentials {
		t.Errorf("got %v, want %v", err, amqp.ErrCredentials)
	}
}

// CONN-05
func TestAMQPLainLogin(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).ConnectWith(t, amqp.Config{SASL: []amqp.Authentication{
		&amqp.AMQPlainAuth{Username: "guest", Password: "guest"},
	}})
	c.Queue("q", brokertest.QueueSpec{})
}

// CONN-13
func TestUnknownVhostIsRefused(t *testing.T) {
	t.Parallel()
	err := dialError(t, brokertest.New(t), func(u *url.URL) { u.Path = "/nope" })
	brokertest.WantError(t, err, 530, "NOT_ALLOWED - vhost nope not found")
}

// HDR-03, HDR-04
func TestStrangerIsToldTheProtocolVersion(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	for name, greeting := range map[string]string{
		"other version":    "AMQP\x00\x02\x00\x00",
		"HTTP":             "GET / HTTP/1.1\r\n\r\n",
		"0-8":              "AMQP\x01\x01\x08\x00",
		"1.0 without SASL": "AMQP\x00\x01\x00\x00",
		"1.0 with TLS":     "AMQP\x02\x01\x00\x00",
		"zeroes":           "\x00\x00\x00\x00\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.DialTimeout("tcp", b.Address(t), brokertest.Timeout)
			check(t, err)
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(brokertest.Timeout))
			if _, err := io.WriteString(conn, greeting); err != nil {
				t.Fatal(err)
			}
			// A reset may follow the header: the server closes without reading the remaining input.
			answer := make([]byte, 8)
			if _, err := io.ReadFull(conn, answer); err != nil || string(answer) != "AMQP\x03\x01\x00\x00" {
				t.Fatalf("answer %q, %v", answer, err)
			}
			if n, err := conn.Read(answer); err == nil {
				t.Fatalf("%d bytes more: %q", n, answer[:n])
			}
		})
	}
}

// CONN-12, CONN-16
func TestHeartbeatsKeepAnIdleConnection(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.New(t), amqp.Config{Heartbeat: time.Second})
	if c.Conn.Config.Heartbeat != time.Second {
		t.Fatalf("negotiated %v", c.Conn.Config.Heartbeat)
	}
	for range 4 {
		brokertest.Await(t, "heartbeat of the server", tapped.heartbeats)
	}
	c.Queue("q", brokertest.QueueSpec{})
}

// CONN-17
func TestSilentClientIsDroppedAfterItsHeartbeats(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	c, tapped := connectTapped(t, b, amqp.Config{Heartbeat: time.Second})
	tapped.muted.Store(true)
	// No connection.close is sent: the library reports the end of the stream.
	if event := brokertest.Await(t, "end of the connection", c.Closed); event.Value == nil || event.Value.Server {
		t.Fatalf("got %+v, want a connection that ends without a word", event.Value)
	}
	if !b.External() {
		brokertest.Eventually(t, "its line in the log", func() bool { return strings.Contains(b.Stderr.String(), `msg="missed heartbeats from client"`) })
	}
}

// CONN-12
func TestSmallerLimitsOfTheClientHold(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	c := b.ConnectWith(t, amqp.Config{ChannelMax: 2, FrameSize: 4096})
	q := c.Queue("q", brokertest.QueueSpec{})
	big := strings.Repeat("0123456789", 2000)
	b.Connect(t).Send("", q, big) // in frames larger than the consumer accepts
	c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true}).WantBodies(big)
}

// CHAN-01
func TestOneChannelTooManyClosesTheConnection(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.New(t), amqp.Config{ChannelMax: 2})
	c.NewChannel()
	tapped.inject(t, frameMethod, 3, 0, 20, 0, 10, 0) // channel.open
	c.WantConnectionClosed(530,
		"NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)")
}

// CHAN-02
func TestMethodOnAChannelThatIsNotOpen(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.New(t), amqp.Config{})
	tapped.inject(t, frameMethod, 77, 0, 60, 0, 10, 0, 0, 0, 0, 0, 1, 0) // basic.qos
	c.WantConnectionClosed(504, "CHANNEL_ERROR - expected 'channel.open'")
}

// ERR-03, CHAN-02: a channel that the server closed is treated as never opened.
func TestMethodOnAClosedChannel(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.New(t), amqp.Config{})
	_, err := c.QueueDeclarePassive("nope", false, false, false, false, nil)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue 'nope' in vhost '/'")
	if err := c.Qos(1, 0, false); err != amqp.ErrClosed {
		t.Fatalf("the library sent on a closed channel: %v", err)
	}
	tapped.inject(t, frameMethod, 1, 0, 60, 0, 10, 0, 0, 0, 0, 0, 1, 0) // basic.qos
	c.WantConnectionClosed(504, "CHANNEL_ERROR - expected 'channel.open'")
}

// CHAN-02
func TestChannelOpenedTwice(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.New(t), amqp.Config{})
	tapped.inject(t, frameMethod, 1, 0, 20, 0, 10, 0)
	c.WantConnectionClosed(504, "CHANNEL_ERROR - second 'channel.open' seen")
}

// ERR-06, CHAN-04: all sequence numbers restart on the new channel.
func TestChannelNumberIsReusedAfterClose(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).ConnectWith(t, amqp.Config{ChannelMax: 1})
	q := c.Queue("q", brokertest.QueueSpec{})
	for range 50 {
		c.ConfirmMode()
		c.SendConfirmed("", q, amqp.Publishing{Body: []byte("body")}) // its confirm has number 1
		if tag := c.WantBodies(q, "body")[0].DeliveryTag; tag != 1 {
			t.Fatalf("first delivery tag is %d", tag)
		}
		c.Must(c.Ack(0, true))
		c.Must(c.Close())
		c.Chan = c.NewChannel()
	}
}

// ERR-04: the connection's other channels keep working.
func TestErrorOnOneChannelLeavesTheOthers(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	other := c.NewChannel()
	q := other.Queue("q", brokertest.QueueSpec{})
	c.Send("nope", "key", "lost")
	c.WantClosed(404, "NOT_FOUND - no exchange 'nope' in vhost '/'")
	other.Send("", q, "kept")
	other.WantBodies(q, "kept")
}

// 27: framing errors
func TestBrokenFramesCloseTheConnection(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	cases := map[string]struct {
		frame []byte
		code  int
		text  string
	}{
		"bad frame end": {
			[]byte{frameMethod, 0, 1, 0, 0, 0, 4, 0, 20, 0, 10, 0},
			501,
			"FRAME_ERROR - type 1, all octets = <<0,20,0,10>>: {invalid_frame_end_marker,0}",
		},
		"unknown type": {
			[]byte{4, 0, 1, 0, 0, 0, 3, 'a', 'b', 'c', frameEnd},
			501,
			`FRAME_ERROR - type 4, all octets = <<"abc">>: unknown_frame`,
		},
		"heartbeat on a channel": {
			[]byte{frameHeartbeat, 0, 1, 0, 0, 0, 0, frameEnd},
			505,
			"UNEXPECTED_FRAME - type 8, all octets = <<>>",
		},
		"body without a publish": {
			[]byte{frameBody, 0, 1, 0, 0, 0, 1, 'x', frameEnd},
			505,
			"UNEXPECTED_FRAME - expected method frame, got non method frame instead",
		},
		"header without a publish": {
			[]byte{frameHeader, 0, 1, 0, 0, 0, 14, 0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, frameEnd},
			505,
			"UNEXPECTED_FRAME - expected method frame, got non method frame instead",
		},
	}
	for name, broken := range cases {
		t.Run(name, func(t *testing.T) {
			c, tapped := connectTapped(t, b, amqp.Config{})
			tapped.injectBytes(t, broken.frame)
			c.WantConnectionClosed(broken.code, broken.text)
		})
	}
}

// ERR-08, QUEUE-10
func TestConnectionCloseIsAnsweredAfterTheCleanUp(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	for range 20 {
		c := b.Connect(t)
		c.Queue("mine", brokertest.QueueSpec{Exclusive: true})
		c.Disconnect()
	}
}

// 4.5
func TestShutdownTellsClientsWhy(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.New(t)
	c := b.Connect(t)
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	c.WantConnectionClosed(320, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
}

// CHAN-05: many channels of one connection, each with its own traffic.
func TestManyChannelsShareAConnection(t *testing.T) {
	t.Parallel()
	const channels = 200
	b := brokertest.New(t)
	c, publisher := b.Connect(t), b.Connect(t)
	var consumers []*brokertest.Consumer
	var queues []string
	for range channels {
		ch := c.NewChannel()
		q := ch.Declare("", brokertest.QueueSpec{Exclusive: true})
		queues = append(queues, q)
		consumers = append(consumers, ch.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true}))
	}
	for range 5 {
		for _, q := range queues {
			publisher.Send("", q, "for "+q)
		}
	}
	for i, consumer := range consumers {
		own := "for " + queues[i]
		consumer.WantBodies(own, own, own, own, own)
	}
}
