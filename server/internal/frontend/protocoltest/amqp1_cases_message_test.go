package protocoltest_test

import (
	"testing"
	"time"

	stock "github.com/rabbitmq/amqp091-go"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestT60From091(t *testing.T) { // A1-CONV-20 to A1-CONV-29
	f := setUp(t)
	id := wire.UUID{0: 0x12, 15: 0xab}
	f.must(f.channel().Publish("", "q", false, false, stock.Publishing{
		DeliveryMode: stock.Persistent, Priority: 3, Expiration: "600000", MessageId: "id",
		CorrelationId: "urn:uuid:12000000-0000-0000-0000-0000000000ab", ReplyTo: "a b", UserId: "guest", ContentType: "text/plain",
		ContentEncoding: "utf-8", Timestamp: time.Unix(1000, 0), AppId: "app", Type: "kind", Body: []byte("m"),
		Headers: stock.Table{"x-own": int32(1), "CC": []any{"other"}, "text": "t", "bytes": "\xff", "g": stock.Table{"k": true}},
	}))
	d := f.wantContents(q, "m")[0]
	f.want("the header", []any{d.Header.Durable, d.Header.Priority.Value, d.Header.TTL.Value}, []any{true, uint8(3), uint32(600000)})
	for index, want := range map[int]any{
		wire.MessageID: "id", wire.CorrelationID: id, wire.ReplyTo: "/queues/a%20b", wire.UserID: []byte("guest"), wire.GroupID: "app",
		wire.ContentType: wire.Symbol("text/plain"), wire.ContentEncoding: wire.Symbol("utf-8"), wire.CreationTime: wire.Timestamp(1_000_000),
	} {
		f.want(wire.PropertyNames[index], d.Property(index), want)
	}
	for key, want := range (object{"x-basic-type": "kind", "x-own": int32(1), "x-cc": wire.List{"other"}}) {
		f.want(key, d.Annotation(key), want)
	}
	f.want("the properties", []any{d.Application("text"), d.Application("bytes"), d.Application("g")}, []any{"t", []byte{0xff}, nil})
	f.want("the table", entry(entry(d.Annotation("x-opt-headers"), "g"), "k"), true)
}

func TestT61UUIDPropertyFor091(t *testing.T) { // A1-CONV-13
	f := setUp(t)
	f.send(q, peer.Message{Application: peer.Strings("u", wire.UUID{15: 1}), Data: "m"}.Encode())
	ch := f.channel()
	f.want("the header", f.get(ch).Headers["u"], "00000000-0000-0000-0000-000000000001")
	f.must(ch.Close())
}

func TestT62ThroughA091Client(t *testing.T) { // A1-CONV-14
	f := setUp(t)
	bare := peer.Message{
		Properties: map[int]any{wire.To: "/queues/elsewhere", wire.Subject: "s", wire.GroupSequence: uint32(7)},
		Value:      peer.Strings("k", wire.List{int32(1)}),
	}.Encode()
	f.send(q, bare)
	ch := f.channel()
	d := f.get(ch)
	f.must(ch.Publish("", "q", false, false, stock.Publishing{Headers: d.Headers, DeliveryMode: d.DeliveryMode, Type: d.Type, Body: d.Body}))
	f.want("the bare message", f.session.Receiver(q).Take().Bare(), bare)
}

func TestT63DataSectionsAreJoinedFor091(t *testing.T) { // A1-CONV-09
	f := setUp(t)
	f.send(q, append(peer.Section(wire.CodeData, []byte("a")), peer.Section(wire.CodeData, []byte("b"))...))
	d := f.get(f.channel())
	f.want("the body and the type", []string{string(d.Body), d.Type}, []string{"ab", ""})
}

func TestT64LongEncodingsAreKept(t *testing.T) { // A1-MSG-01
	f := setUp(t)
	bare := []byte("\x00\x53\x73\xd0\x00\x00\x00\x0c\x00\x00\x00\x02\xb1\x00\x00\x00\x02id\x40" + "\x00\x53\x75\xb0\x00\x00\x00\x01m")
	f.send(q, bare)
	f.want("the bare message", f.wantContents(q, "m")[0].Bare(), bare)
}

func TestUserIDMustBeTheUsers(t *testing.T) { // A1-MSG-14
	f := setUp(t)
	user := f.addUser("", ".*", "")
	l := f.ConnectAMQP1(f, user).Begin().Sender(q)
	as := func(name string) []byte {
		return peer.Message{Properties: map[int]any{wire.UserID: []byte(name)}, Data: name}.Encode()
	}
	l.Publish(as(user.User))
	l.Send(as("guest"))
	l.ExpectDetach(wire.UnauthorizedAccess)
	f.wantContents(q, user.User)
}
