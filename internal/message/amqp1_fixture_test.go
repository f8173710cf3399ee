package message_test

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

var (
	section = amqp1test.Section
	symbols = amqp1test.Symbols
	toQueue = amqp.MakeKeys("", "q")
	someID  = wire.UUID{0: 0xab, 15: 1}
)

const someIDText = "ab000000-0000-0000-0000-000000000001"

func annotations(pairs ...any) []byte { return section(wire.CodeMessageAnnotations, symbols(pairs...)) }

func application(pairs ...any) []byte {
	return section(wire.CodeApplicationProperties, amqp1test.Strings(pairs...))
}

func data(payload string) []byte { return section(wire.CodeData, []byte(payload)) }

// fields are those of a properties section, by index.
type fields map[int]any

func (f fields) section() []byte {
	var p wire.Properties
	for i, v := range f {
		p[i] = wire.Encode(v)
	}
	return p.Append(nil)
}

// long gives a section that holds a short list or map the 32-bit encoding, as some clients do.
func long(section []byte) []byte {
	if section[3] != 0xc0 && section[3] != 0xc1 {
		return section
	}
	out := binary.BigEndian.AppendUint32(append(section[:3:3], section[3]|0x10), uint32(section[4])+3)
	return append(binary.BigEndian.AppendUint32(out, uint32(section[5])), section[6:]...)
}

func tryStore(a *message.AMQP1, encoded []byte) (*message.Message, error) {
	var s wire.Sections
	if err := s.Parse(encoded); err != nil {
		return nil, err
	}
	m := new(message.Message)
	if err := a.Message(m, &s, toQueue, "origin", 1000); err != nil {
		return nil, err
	}
	return m.Clone(), nil
}

// store returns the stored form of a message of AMQP 1.0.
func store(t testing.TB, parts ...[]byte) *message.Message {
	t.Helper()
	m, err := tryStore(new(message.AMQP1), slices.Concat(parts...))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// publish returns the message that a client of AMQP 0-9-1 publishes.
func publish(t testing.TB, p amqp.Properties, body []byte) *message.Message {
	t.Helper()
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(body)), &p))
	if err != nil {
		t.Fatal(err)
	}
	m := &message.Message{Keys: toQueue, Header: header, Body: [][]byte{body}}
	m.ScanHeaders()
	return m
}

func decodeHeader(t testing.TB, raw []byte) amqp.Properties {
	t.Helper()
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		t.Fatal(err)
	}
	p, err := header.Properties()
	if err != nil {
		t.Fatal(err)
	}
	p.Present &= amqp.PropertyMessageID | amqp.PropertyCorrelationID | amqp.PropertyContentType | amqp.PropertyContentEncoding |
		amqp.PropertyReplyTo | amqp.PropertyAppID | amqp.PropertyTimestamp
	return p
}

// visible returns the properties that a consumer of AMQP 0-9-1 gets.
func visible(t testing.TB, m *message.Message) amqp.Properties {
	return decodeHeader(t, m.VisibleHeader())
}

// delivery is a message as a consumer of AMQP 1.0 gets it.
type delivery struct {
	wire.Sections
	header wire.Header
}

func deliver(t testing.TB, m *message.Message, d message.Delivered) (got delivery) {
	t.Helper()
	var a message.AMQP1
	head, same, tail, err := a.Encode([]byte("frame"), m.Keys, m.Header.Raw, m.Body[0], m.Flags, &d)
	if err == nil {
		err = got.Parse(slices.Concat(head[len("frame"):], same, tail))
	}
	if err == nil {
		err = got.header.Decode(got.Header)
	}
	if err != nil {
		t.Fatalf("delivering %x: %v", m.Header.Raw, err)
	}
	return got
}

// sealed returns the bare message and the footer.
func sealed(s *wire.Sections) []byte {
	return slices.Concat(s.Properties, s.ApplicationProperties, s.Body, s.Footer)
}

func decodeMap(section wire.Value) map[string]any {
	decoded, _ := section.Content().Decode()
	m, _ := decoded.(wire.Map)
	entries := map[string]any{}
	for _, e := range m {
		entries[fmt.Sprint(e.Key)] = e.Value
	}
	return entries
}

// annotations returns the annotations without the two that every delivery has.
func (d *delivery) annotations() map[string]any {
	entries := decodeMap(d.MessageAnnotations)
	delete(entries, "x-exchange")
	delete(entries, "x-routing-key")
	return entries
}

func (d *delivery) fields() fields {
	var p wire.Properties
	_ = p.Decode(d.Properties)
	f := fields{}
	for i, v := range p {
		if v != nil {
			f[i], _ = v.Decode()
		}
	}
	return f
}

func deadLetter(t testing.TB, m *message.Message, to message.Destination) *message.Message {
	t.Helper()
	letter, err := message.NewDeadLetter(m, "q", message.Rejected, to, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return &letter.Message
}

func same[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s:\n got %#v\nwant %#v", what, got, want)
	}
}
