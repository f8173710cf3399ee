package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// WIRE-02, WIRE-04: body sizes near frame boundaries, and bodies of many frames.
func TestBodiesOfEverySize(t *testing.T) {
	t.Parallel()
	const frame = 131072 - 8 // the body bytes of one frame
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	c.Prefetch(1)
	pushed := c.NewConsumer(q, brokertest.ConsumerSpec{})
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{
		0, 1, 7, 4095, 4096, 4097, frame - 1, frame, frame + 1, 2 * frame, 3*frame + 5, 1 << 20, 5<<20 + 3,
	} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			body := make([]byte, size)
			_, _ = random.Read(body)
			for range 2 {
				c.SendConfirmed("", q, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
			}
			got := pushed.Next()
			if sha256.Sum256(got.Body) != sha256.Sum256(body) {
				t.Errorf("delivered %d other bytes", len(got.Body))
			}
			// Fetch the second message with basic.get while the consumer is at its prefetch limit.
			other := c.NewChannel()
			if sha256.Sum256(other.Fetch(q).Body) != sha256.Sum256(body) {
				t.Error("basic.get gave other bytes")
			}
			check(t, other.Ack(0, true))
			check(t, got.Ack(false))
		})
	}
}

// WIRE-07: the contents of several channels interleave on one connection.
func TestLargeBodiesOnManyChannelsAtOnce(t *testing.T) {
	t.Parallel()
	const channels, size = 8, 1 << 20
	b := brokertest.New(t)
	c, publisher := b.Connect(t), b.Connect(t)
	sent := make(chan error, channels)
	var consumers []*brokertest.Consumer
	for i := range channels {
		q := c.Declare("", brokertest.QueueSpec{Exclusive: true})
		consumers = append(consumers, c.NewChannel().NewConsumer(q, brokertest.ConsumerSpec{NoAck: true}))
		ch := publisher.NewChannel()
		go func() {
			var err error
			for range 3 {
				if err == nil {
					err = ch.Publish("", q, false, false, amqp.Publishing{Body: bytes.Repeat([]byte{byte('a' + i)}, size)})
				}
			}
			sent <- err
		}()
	}
	for range channels {
		check(t, brokertest.Await(t, "end of a publisher", sent).Value)
	}
	for i, consumer := range consumers {
		for range 3 {
			if body := consumer.Next().Body; !bytes.Equal(body, bytes.Repeat([]byte{byte('a' + i)}, size)) {
				t.Fatalf("channel %d got %d other bytes", i, len(body))
			}
		}
	}
}

// WIRE-10, WIRE-11, PUB-11
func TestPropertiesAndHeadersArriveAsSent(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	second := time.Unix(1700000000, 0)
	sent := amqp.Publishing{
		ContentType: "application/json", ContentEncoding: "gzip", DeliveryMode: amqp.Persistent, Priority: 7,
		CorrelationId: "correlation", ReplyTo: "reply", Expiration: "600000", MessageId: "message",
		Timestamp: second, Type: "type", UserId: "guest", AppId: "app",
		Headers: amqp.Table{
			"bool": true, "unsigned byte": byte(200), "byte": int8(-5), "short": int16(-300), "unsigned short": uint16(65000),
			"int": int32(-70000), "unsigned int": uint32(4000000000), "long": int64(-1 << 60),
			"float": float32(1.5), "double": 2.25, "decimal": amqp.Decimal{Scale: 2, Value: 12345},
			"text": "Grüße", "empty": "", "bytes": []byte{0, 1, 255}, "time": second, "void": nil,
			"list":  []any{int32(1), "two", nil, []any{true}, amqp.Table{"deep": int64(3)}},
			"table": amqp.Table{"inner": amqp.Table{"k": "v"}, "none": amqp.Table{}},
		},
		Body: []byte("body"),
	}
	c.SendMessage("", q, sent)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("bare")})
	if !b.External() { // they must be the same after a restart, too
		c.Disconnect()
		c = b.Restart(t).Connect(t)
	}
	got := c.WantBodies(q, "body")[0]
	back := amqp.Publishing{
		Headers: got.Headers, ContentType: got.ContentType, ContentEncoding: got.ContentEncoding,
		DeliveryMode: got.DeliveryMode, Priority: got.Priority, CorrelationId: got.CorrelationId, ReplyTo: got.ReplyTo,
		Expiration: got.Expiration, MessageId: got.MessageId, Timestamp: got.Timestamp, Type: got.Type,
		UserId: got.UserId, AppId: got.AppId, Body: got.Body,
	}
	for key := range sent.Headers {
		if !reflect.DeepEqual(back.Headers[key], sent.Headers[key]) {
			t.Errorf("header %s is %#v, want %#v", key, back.Headers[key], sent.Headers[key])
		}
	}
	back.Headers, sent.Headers = nil, nil
	if !reflect.DeepEqual(back, sent) {
		t.Errorf("got  %+v\nwant %+v", back, sent)
	}
	if !b.External() {
		return // the bare message is transient
	}
	bare := c.WantBodies(q, "bare")[0]
	if len(bare.Headers) != 0 || bare.ContentType != "" || bare.DeliveryMode != 0 || !bare.Timestamp.IsZero() {
		t.Errorf("properties were added: %+v", bare)
	}
}

// PUB-09, WIRE-15: default limit of 4.x
func TestMessageAboveTheLimitIsRefused(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	if c.IsRabbitMQ3() {
		t.Skip("the limit of 3.x is larger")
	}
	q := c.Queue("q", brokertest.QueueSpec{})
	other := c.NewChannel()
	const size = 16<<20 + 1
	other.SendMessage("", q, amqp.Publishing{Body: make([]byte, size)})
	other.WantClosed(406, "PRECONDITION_FAILED - message size 16777217 is larger than configured max size 16777216")
	c.Send("", q, "the connection goes on")
	c.WantBodies(q, "the connection goes on")
}

// WIRE-13: a name may have the maximum length of the wire format and contain any text.
func TestLongAndUnusualNames(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	long := string(bytes.Repeat([]byte("n"), 255))
	for _, name := range []string{long, "with space / and ünïcode", "a.*.#", "\x00zero"} {
		t.Run(name[:min(len(name), 20)], func(t *testing.T) {
			ch := c.NewChannel()
			q := ch.Declare(name, brokertest.QueueSpec{})
			ch.Bind(q, name, "amq.direct", nil)
			ch.Send("amq.direct", name, "body")
			got := ch.WantBodies(q, "body")[0]
			if got.RoutingKey != name {
				t.Errorf("routing key %q", got.RoutingKey)
			}
		})
	}
}

// PUB-08, as in RabbitMQ 4: an unknown delivery mode counts as transient and is delivered unchanged.
func TestUnknownDeliveryModeIsTransient(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", q, amqp.Publishing{DeliveryMode: 7, Body: []byte("m")})
	if got := c.Fetch(q); got.DeliveryMode != 7 || string(got.Body) != "m" {
		t.Errorf("%q with delivery mode %d", got.Body, got.DeliveryMode)
	}
}
