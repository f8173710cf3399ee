package contract

import (
	"encoding/json"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// customer has a character that each sender escapes, and a number beside escapes. testdata/senders.py has it too.
const customer = `O'Brien&Müller+App\Jobs/«4711»`

// sample is a column: a body as a sender writes it. Unless its fields say otherwise, it has the customer and a currency.
type sample struct {
	Name, Type, Encoding, Compression string
	Body                              []byte
	Binary                            bool // it needs --decode-as

	value                         any // replaces Body in AMQP 1.0
	other, noCurrency, unreadable bool
	cutOff                        bool // it has the text of the customer, but a selector cannot read its fields
}

func everyOrder(t *testing.T) (all []sample) {
	recorded, err := os.ReadFile("testdata/senders.json")
	if err == nil {
		err = json.Unmarshal(recorded, &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	const text, pb = "application/json", "application/x-protobuf"
	fromGo, _ := json.Marshal(map[string]string{"customer": customer, "currency": "EUR"})
	confluent := func(index, name string) []byte {
		body := protowire.AppendString(append([]byte("\x00\x00\x00\x00\x07"+index), 0x0a), name)
		return protowire.AppendString(append(body, 0x12), "EUR")
	}
	return append(all,
		sample{Name: "go", Type: text, Body: fromGo},
		sample{Name: "like-dotnet", Type: text, Body: []byte(`{"customer":"O\u0027Brien\u0026M\u00FCller\u002BApp\\Jobs/\u00AB4711\u00BB","currency":"EUR"}`)},
		sample{Name: "jms-text", value: string(fromGo)},
		sample{Name: "jms-map", value: amqp1test.Strings("customer", customer, "currency", "EUR")},
		sample{Name: "amqp-binary-value", Type: text, value: fromGo},
		sample{Name: "confluent-second-type", Type: pb, Body: confluent("\x02\x02", customer), Binary: true},
		sample{Name: "confluent-first-type", Type: pb, Body: confluent("\x00", "Smith"), Binary: true, other: true, noCurrency: true},
		sample{Name: "another-customer", Type: text, Body: []byte(`{"customer":"O'Brien&Müller+App\\Jobs/«14711»","currency":"EUR"}`), other: true},
		sample{Name: "no-currency", Type: text, Body: []byte(`{"customer":"Smith"}`), other: true, noCurrency: true},
		sample{Name: "cut-off", Type: text, Body: []byte(`{"note":"O'Brien&Müller+App\\Jobs/«4711»","currency":"EU`), cutOff: true},
		sample{Name: "damaged-gzip", Type: text, Encoding: "gzip", Body: []byte("\x1f\x8b\x08 cut"), unreadable: true},
		sample{Name: "unsupported-compression", Type: text, Encoding: "lz4", Body: []byte("\x04\x22\x4d\x18"), unreadable: true},
	)
}

// writeShopSchema returns the path of a descriptor set whose two types fit the same bytes.
func writeShopSchema(t *testing.T) string {
	const text = `file { name: "shop.proto" package: "shop" syntax: "proto3"
		message_type { name: "Refund" field { name: "payee" number: 1 type: TYPE_STRING } field { name: "reason" number: 2 type: TYPE_STRING } }
		message_type { name: "Order" field { name: "customer" number: 1 type: TYPE_STRING } field { name: "currency" number: 2 type: TYPE_STRING } } }`
	var set descriptorpb.FileDescriptorSet
	if err := prototext.Unmarshal([]byte(text), &set); err != nil {
		t.Fatal(err)
	}
	data, err := proto.Marshal(&set)
	path := filepath.Join(t.TempDir(), "shop.desc")
	if err != nil || os.WriteFile(path, data, 0o600) != nil {
		t.Fatal("the schema could not be written")
	}
	return path
}

// publishEvery fills the queue orders. A message's id is its name between dots.
func (c *cell) publishEvery(orders []sample, exchange string) {
	c.must("PUT /api/queues/$vhost/orders {\"durable\":true}")
	c.must("PUT /api/queues/$vhost/chosen {\"durable\":true}")
	address, err := url.Parse(c.site.broker.URL)
	c.Must(err)
	socket, err := net.Dial("tcp", address.Host)
	c.Must(err)
	defer socket.Close()
	jms := amqp1test.Connect(c.t, socket, amqp1test.Options{VHost: c.vhost})
	sender := jms.Begin().Sender(amqp1test.Queue("orders"))
	for _, o := range orders {
		id := "." + o.Name + "."
		if o.value != nil {
			sender.Publish(amqp1test.Message{Header: &amqp1.Header{Durable: true}, Properties: map[int]any{amqp1.MessageID: id}, Value: o.value}.Encode())
			continue
		}
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, ContentType: o.Type, ContentEncoding: o.Encoding, Body: o.Body}
		if o.Compression != "" {
			m.Headers = amqp.Table{"compression": o.Compression}
		}
		c.SendConfirmed(exchange, "orders", m)
	}
}
