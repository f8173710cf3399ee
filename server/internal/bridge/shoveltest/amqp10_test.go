package shoveltest_test

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// amqp10Site is a broker with an AMQP 1.0 client.
type amqp10Site struct {
	*rig.Server
	client  *amqp1test.Conn
	session *amqp1test.Session
}

func startAMQP10Site(t *testing.T, cfg server.Config) amqp10Site {
	s := amqp10Site{Server: rig.Start(t, rig.Options{Config: cfg})}
	s.client = s.ConnectAMQP1(t, amqp1test.Options{})
	s.session = s.client.Begin()
	return s
}

func (s amqp10Site) uri() string { return "amqp://guest:guest@" + s.AMQP }

// end returns the keys of a shovel for one of its ends, which is a queue.
func end(side, protocol, uri, queue string) object {
	if protocol == "amqp10" {
		return object{side + "-protocol": protocol, side + "-uri": uri, side + "-address": amqp1test.Queue(queue)}
	}
	return object{side + "-protocol": protocol, side + "-uri": uri, side + "-queue": queue}
}

// addShovel adds a shovel with the keys of all parts, and returns a function that deletes it.
func (s amqp10Site) addShovel(t *testing.T, name string, parts ...object) (remove func()) {
	t.Helper()
	value := object{"reconnect-delay": 1}
	for _, part := range parts {
		maps.Copy(value, part)
	}
	path := "parameters/shovel/%2F/" + name
	s.API().Call(t, http.MethodPut, "/api/"+path, object{"value": value}, nil)
	return func() { s.API().Call(t, http.MethodDelete, "/api/"+path, nil, nil) }
}

// samples are messages that a conversion to AMQP 0-9-1 alone would change.
var samples = [][]byte{
	amqp1test.Data("plain"),
	amqp1test.Data(strings.Repeat("several frames ", 30_000)),
	amqp1test.Message{
		Header:      &wire.Header{Durable: true, Priority: wire.Some[uint8](7)},
		Annotations: amqp1test.Symbols("x-own", wire.Symbol("a"), "x-number", uint16(3)),
		Properties:  map[int]any{wire.MessageID: wire.UUID{1}, wire.Subject: "subject", wire.CreationTime: wire.Timestamp(1234567)},
		Application: amqp1test.Strings("z", uint64(1), "a", wire.Char('c'), "m", wire.Timestamp(5)),
		Value:       wire.List{"a", int8(1)},
	}.Encode(),
	amqp1test.Message{
		Header: &wire.Header{Durable: true}, Application: amqp1test.Strings("stack", strings.Repeat("v", 2<<20-100)), Value: "beyond a frame",
	}.Encode(),
	slices.Concat(amqp1test.Data("one"), amqp1test.Section(wire.CodeData, []byte("two")),
		amqp1test.Section(wire.CodeFooter, amqp1test.Symbols("x-sum", []byte{1, 2}))),
}

func TestEveryPairOfProtocolsKeepsSectionsAndOrder(t *testing.T) {
	t.Parallel()
	here, there := startAMQP10Site(t, server.Config{}), startAMQP10Site(t, server.Config{})
	type place struct {
		amqp10Site
		name, uri string
	}
	local, remote := place{here, "local", "amqp://"}, place{there, "remote", there.uri()}
	for _, protocols := range [][2]string{{"amqp10", "amqp10"}, {"amqp10", "amqp091"}, {"amqp091", "amqp10"}} {
		for _, places := range [][2]place{{local, remote}, {remote, local}} {
			from, to := places[0], places[1]
			name := strings.Join([]string{from.name, protocols[0], "to", protocols[1]}, "-")
			source := from.client.DeclareQueue(name, nil)
			out := to.session.Receiver(to.client.DeclareQueue(name, nil))
			from.session.Sender(source).Publish(samples...)
			remove := here.addShovel(t, name, end("src", protocols[0], from.uri, name), end("dest", protocols[1], to.uri, name),
				object{"src-prefetch-count": 2})
			for i, sample := range samples {
				var want wire.Sections
				var head wire.Header
				if want.Parse(sample) != nil || head.Decode(want.Header) != nil {
					t.Fatalf("sample %d is malformed", i)
				}
				d := out.Take()
				if !bytes.Equal(d.Bare(), slices.Concat(want.Properties, want.ApplicationProperties, want.Body)) ||
					!bytes.Equal(d.Sections.Footer, want.Footer) || !d.Header.Durable || d.Header.Priority != head.Priority {
					t.Errorf("%s: message %d arrives as %.300q", name, i, d.Payload)
				}
				for it := want.MessageAnnotations.Content().Items(); it.Len() > 0; {
					if key, value := it.Next(), it.Next(); !bytes.Contains(d.Sections.MessageAnnotations, slices.Concat(key, value)) {
						t.Errorf("%s: message %d has lost the annotation %s", name, i, key.Data())
					}
				}
				d.Accept()
			}
			from.API().AwaitText(t, "/api/queues/%2F/"+name, " messages:0 ")
			remove()
		}
	}
}

func TestTheURISetsTheFrameSize(t *testing.T) {
	t.Parallel()
	s := startAMQP10Site(t, server.Config{})
	for protocol, size := range map[string]string{"amqp091": "8200", "amqp10": "8300"} {
		uri := s.uri() + "?frame_max=" + size
		s.session.Sender(s.client.DeclareQueue(protocol, nil)).Publish(samples[1])
		out := s.session.Receiver(s.client.DeclareQueue(protocol+"-out", nil))
		s.addShovel(t, protocol, end("src", protocol, uri, protocol), end("dest", protocol, uri, protocol+"-out"))
		if d := out.Take(); !bytes.HasSuffix(samples[1], d.Bare()) {
			t.Errorf("over %s the message arrives as %.300q", protocol, d.Payload)
		}
		s.API().AwaitText(t, "/api/connections", "frame_max:"+size)
	}
}

func TestEveryAckModeMovesMoreThanTheCredit(t *testing.T) {
	t.Parallel()
	s := startAMQP10Site(t, server.Config{})
	var messages [][]byte
	for i := range 1500 {
		messages = append(messages, amqp1test.Data(strconv.Itoa(i)))
	}
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		s.session.Sender(s.client.DeclareQueue(mode, nil)).Publish(messages...)
		out := s.session.Receiver(s.client.DeclareQueue(mode+"-out", nil))
		s.addShovel(t, mode, end("src", "amqp10", s.uri(), mode), end("dest", "amqp10", s.uri(), mode+"-out"),
			object{"ack-mode": mode, "src-prefetch-count": 200})
		out.Credit(uint32(len(messages)))
		for i := range messages {
			if got := out.Receive().Body(); got != strconv.Itoa(i) {
				t.Fatalf("%s: message %d is %q", mode, i, got)
			}
		}
		s.API().AwaitText(t, "/api/queues/%2F/"+mode, " messages:0 ")
	}
}

func TestUnroutableAndRejectedMessagesWaitAtNoCostToTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	s := startAMQP10Site(t, server.Config{})
	source := s.client.DeclareQueue("in", amqp1test.Strings("x-queue-type", "quorum", "x-delivery-limit", int64(0)))
	s.session.Sender(source).Publish(amqp1test.Data("a"), amqp1test.Data("b"))
	add := func() func() {
		return s.addShovel(t, "s", end("src", "amqp10", "amqp://", "in"),
			object{"dest-protocol": "amqp10", "dest-uri": "amqp://", "dest-address": "/exchanges/amq.direct/k"})
	}
	remove := add()
	s.API().AwaitText(t, "/api/bridges", "reaches no queue")
	remove()
	s.API().AwaitText(t, "/api/queues/%2F/in", " messages_ready:2 ")

	add()
	target := s.client.DeclareQueue("out", amqp1test.Strings("x-max-length", int64(1), "x-overflow", "reject-publish"))
	s.client.Bind("out", "amq.direct", "k")
	s.API().AwaitText(t, "/api/bridges", "rejected a message")
	out := s.session.Receiver(target)
	for _, want := range []string{"a", "b"} {
		d := out.Take()
		d.Accept()
		if d.Body() != want {
			t.Errorf("got %q, want %q", d.Body(), want)
		}
	}
}

func TestShovelEditsMessagesAndDeletesItself(t *testing.T) {
	t.Parallel()
	s := startAMQP10Site(t, server.Config{})
	s.API().Call(t, http.MethodPut, "/api/vhosts/shop", nil, nil)
	s.API().Call(t, http.MethodPut, "/api/permissions/shop/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	shop := s.ConnectAMQP1(t, amqp1test.Options{VHost: "shop"})
	out := shop.Begin().Receiver(shop.DeclareQueue("q", nil))
	in := s.session.Sender(s.client.DeclareQueue("q", nil))
	for i, uri := range []string{s.uri() + "/shop", s.uri() + "?hostname=vhost:shop", "amqp:///shop", "amqp://?hostname=vhost:shop"} {
		in.Publish(amqp1test.Data("m"), amqp1test.Data("m"))
		s.addShovel(t, "once", end("src", "amqp10", "amqp://", "q"), end("dest", "amqp10", uri, "q"), object{
			"src-delete-after": 1, "dest-add-forward-headers": true, "dest-add-timestamp-header": true, "dest-properties": object{"subject": "s"},
			"dest-application-properties": object{"k": "v"}, "dest-message-annotations": object{"x-a": "b"},
		})
		d := out.Take()
		if d.Property(wire.Subject) != "s" || d.Application("k") != "v" || d.Annotation("x-a") != "b" ||
			d.Annotation("x-opt-shovel-name") != "once" || d.Annotation("x-opt-shovelled-timestamp") == nil {
			t.Errorf("through %s the message arrives as %q", uri, d.Payload)
		}
		s.API().AwaitText(t, "/api/parameters/shovel", "[]")
		s.API().AwaitText(t, "/api/queues/%2F/q", fmt.Sprintf(" messages_ready:%d ", i+1))
	}
}

func TestShovelLogsInWithItsCertificate(t *testing.T) {
	t.Parallel()
	authority := brokertest.NewAuthority(t)
	files := server.TLSConfig{AuthorityFile: authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw), Verify: server.VerifyPeer}
	files.CertificateFile, files.KeyFile = authority.ServerFiles(t)
	s := startAMQP10Site(t, server.Config{TLSListen: "127.0.0.1:0", TLS: files, CertificateName: "common_name"})
	own := authority.ClientConfig(t, &pkix.Name{CommonName: "guest"}).Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	uri := fmt.Sprintf("amqps://%s?sasl=external&cacertfile=%s&certfile=%s&keyfile=%s", s.TLSAddr(), files.AuthorityFile,
		authority.Write(t, "own.pem", "CERTIFICATE", own.Certificate[0]), authority.Write(t, "own.key", "PRIVATE KEY", key))
	s.session.Sender(s.client.DeclareQueue("in", nil)).Publish(samples[1])
	out := s.session.Receiver(s.client.DeclareQueue("out", nil))
	s.addShovel(t, "s", end("src", "amqp10", uri, "in"), end("dest", "amqp10", uri, "out"))
	if d := out.Take(); !bytes.HasSuffix(samples[1], d.Bare()) {
		t.Errorf("the message arrives as %.300q", d.Payload)
	}
	s.API().AwaitText(t, "/api/connections", "auth_mechanism:EXTERNAL")
}

func TestRefusalsAreShownWithoutThePassword(t *testing.T) {
	t.Parallel()
	s := startAMQP10Site(t, server.Config{})
	s.client.DeclareQueue("q", nil)
	for _, c := range []struct{ uri, queue, cause string }{
		{"amqp://ann:hunter2@" + s.AMQP, "q2", "the login of user ann was refused"},
		{s.uri() + "?sasl=external", "q2", "does not offer the SASL mechanism EXTERNAL"},
		{s.uri(), "missing", "amqp:not-found"},
	} {
		s.addShovel(t, "s", end("src", "amqp10", c.uri, c.queue), end("dest", "amqp10", "amqp://", "q"))
		s.API().AwaitText(t, "/api/bridges", c.cause)
		var status any
		s.API().Call(t, http.MethodGet, "/api/bridges", nil, &status)
		if strings.Contains(fmt.Sprint(status), "hunter2") {
			t.Errorf("the status shows the password: %v", status)
		}
	}
}
