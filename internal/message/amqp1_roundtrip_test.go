package message_test

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// checkRoundTrips checks that a consumer of AMQP 1.0 gets the bare message and the footer as they were sent, on every way there.
func checkRoundTrips(t *testing.T, encoded []byte) {
	m, err := tryStore(new(message.AMQP1), encoded)
	if err != nil {
		return
	}
	var sent wire.Sections
	_ = sent.Parse(encoded)
	check := func(way string, m *message.Message) {
		got, sent := deliver(t, m, message.Delivered{}), sent
		var p wire.Properties
		if m.Flags&segment.FlagDeadLettered != 0 && !bytes.Equal(got.Properties, sent.Properties) && p.Decode(sent.Properties) == nil {
			p[wire.AbsoluteExpiryTime] = nil // a dead letter may lose that
			sent.Properties = p.Append(nil)
		}
		if !bytes.Equal(sealed(&got.Sections), sealed(&sent)) {
			t.Fatalf("%s:\nsent %x\n got %x\n all %x", way, sealed(&sent), sealed(&got.Sections), encoded)
		}
	}
	check("directly", m)
	dead := deadLetter(t, m, message.Destination{Exchange: "dlx"})
	check("as a dead letter", dead)

	for _, stored := range []*message.Message{m, dead} {
		imported := &message.Message{Keys: stored.Keys, Header: stored.Header, Body: stored.Body}
		imported.ScanHeaders()
		check("from an archive", imported)
		if sent.BodyCode == wire.CodeValue && imported.Flags&segment.FlagAMQP1 == 0 {
			t.Fatalf("after an import of %x, MQTT and the tools would not decode the body", encoded)
		}
		if !bytes.Equal(imported.VisibleHeader(), stored.VisibleHeader()) && stored == m && len(sent.MessageAnnotations) == 0 {
			t.Fatalf("an import of %x has changed what consumers of AMQP 0-9-1 get", encoded)
		}
	}

	p := visible(t, m)
	if _, leaked := p.Headers[sections.HeaderOrigin]; leaked {
		t.Fatal("consumers of AMQP 0-9-1 see the origin")
	}
	again := publish(t, p, m.Body[0])
	if slices.ContainsFunc(slices.Collect(maps.Keys(p.Headers)), func(name string) bool { return strings.HasPrefix(name, sections.Prefix) }) {
		check("through a client of AMQP 0-9-1", again)
	} else {
		deliver(t, again, message.Delivered{})
	}
}

// sampler makes random messages.
type sampler struct{ *rand.Rand }

func (r sampler) pick(values ...any) any { return values[r.IntN(len(values))] }

func (r sampler) value(depth int) any {
	switch n := r.IntN(12); {
	case depth > 0 && n == 0:
		return wire.List{r.value(depth - 1), r.value(depth - 1)}
	case depth > 0 && n == 1:
		return symbols("k", r.value(depth-1), "a", r.value(depth-1))
	}
	return r.pick(nil, true, uint8(200), int8(-3), uint16(300), int16(-300), r.Uint32(), r.Int32(), r.Uint64(), r.Int64(), int64(1), r.Float32(), math.NaN(),
		wire.Timestamp(r.Int64N(1<<42)-1<<40), wire.Char('é'), someID, wire.Decimal{1, 2, 3, 4}, "", "text", "a\x00", strings.Repeat("l", 300),
		wire.Symbol("symbol"), []byte{0xff, 0}, wire.Array{int32(1), int32(2)}, wire.Described{Descriptor: uint64(9), Value: "d"})
}

func (r sampler) entries(names ...any) (pairs []any) {
	for _, i := range r.Perm(len(names))[:r.IntN(4)] {
		pairs = append(pairs, names[i], r.value(2))
	}
	return pairs
}

func (r sampler) message() (encoded []byte) {
	add := func(section []byte) {
		switch r.IntN(4) {
		case 0:
		case 1:
			encoded = append(encoded, long(section)...)
		default:
			encoded = append(encoded, section...)
		}
	}
	add((&wire.Header{Durable: r.IntN(2) == 0, TTL: wire.Optional[uint32]{Value: r.Uint32(), Set: r.IntN(2) == 0}}).Append(nil))
	add(annotations(r.entries("x-own", "plain", "x-both", "x-basic-type", "x-death", "x-exchange", "x-group-id", "x-correlation-id", "x-delay")...))
	f := fields{}
	for range r.IntN(5) {
		switch i := r.IntN(len(wire.PropertyNames)); i {
		case wire.UserID:
			f[i] = r.pick([]byte("guest"), []byte{})
		case wire.To, wire.ReplyTo:
			f[i] = r.pick("q", "/queues/q", "/queues/a%20b", "/queues/%", "/exchanges/x/k", "")
		default:
			f[i] = r.value(0)
		}
	}
	add(f.section())
	add(application(r.entries("a", "b", "", "CC", "x-both", "x-message-id", "x-cc", "x-death", sections.HeaderFooter, strings.Repeat("k", 256))...))
	longData := []byte{0, 0x80, 0, 0, 0, 0, 0, 0, 0, 0x75, 0xb0, 0, 0, 0, 1, 'x'}
	encoded = append(encoded, r.pick([]byte(nil), data(""), data("x"), data(strings.Repeat("x", 300)), longData, slices.Concat(data("a"), longData, data("")),
		section(wire.CodeValue, r.value(2)), bytes.Repeat(section(wire.CodeSequence, wire.List{r.value(1)}), 2)).([]byte)...)
	if r.IntN(4) == 0 {
		add(section(wire.CodeFooter, symbols(r.entries("x-signature", "b", "c")...)))
	}
	return encoded
}

func TestBareMessageSurvivesEveryWay(t *testing.T) {
	r := sampler{rand.New(rand.NewPCG(1, 2))}
	for range testsize.Pick(500, 2000, 200_000) {
		checkRoundTrips(t, r.message())
	}
}

func TestEarlierMessagesDoNotAffectAConversion(t *testing.T) {
	r := sampler{rand.New(rand.NewPCG(5, 6))}
	part := func(parts ...[]byte) []byte { return parts[r.IntN(len(parts))] }
	ttl := wire.Header{Durable: true, Priority: wire.Some[uint8](1), TTL: wire.Some[uint32](math.MaxUint32)}
	var reader, writer message.AMQP1
	for range 2000 {
		encoded := slices.Concat(
			part(nil, ttl.Append(nil), ttl.Append(nil), section(wire.CodeHeader, wire.List{"malformed"})),
			part(nil, nil, nil, annotations("x-a", r.IntN(2) == 0)), part(nil, nil, nil, fields{wire.MessageID: "id"}.section()),
			part(nil, data("a"), data(strings.Repeat("b", 256)), []byte{0, 0x53, 0x75, 0xb0, 0, 0, 0, 1, 'c'}))
		var s wire.Sections
		_ = s.Parse(encoded)
		keys, origin := amqp.MakeKeys("", r.pick("a", "a", "b").(string)), r.pick("", "", "origin").(string)
		d := r.pick(message.Delivered{}, message.Delivered{First: true}, message.Delivered{First: true, HasOffset: true}).(message.Delivered)
		convert := func(reader, writer *message.AMQP1) string {
			var m message.Message
			if err := reader.Message(&m, &s, keys, origin, 0); err != nil {
				return err.Error()
			}
			head, _, _, err := writer.Encode(nil, keys, m.Header.Raw, m.Body[0], m.Flags, &d)
			return fmt.Sprint(m.Header, m.Body, head, err)
		}
		if got, want := convert(&reader, &writer), convert(new(message.AMQP1), new(message.AMQP1)); got != want {
			t.Fatalf("%x:\n got %s\nwant %s", encoded, got, want)
		}
	}
}

// FuzzAMQP1 reads its input as a message of AMQP 1.0, and as what a client of AMQP 0-9-1 may put into headers.
func FuzzAMQP1(f *testing.F) {
	r := sampler{rand.New(rand.NewPCG(3, 4))}
	for range 20 {
		f.Add(r.message())
	}
	f.Add(fields{wire.UserID: []byte("admin")}.section())
	f.Add([]byte(amqp.Table{"x-a": []any{amqp.Table{"k": amqp.Decimal{Scale: 2}}}, "g": amqp.Table{}}.Raw()))
	f.Fuzz(func(t *testing.T, input []byte) {
		checkRoundTrips(t, input)

		claims := amqp.Table{}
		for _, name := range []string{sections.HeaderAnnotations, sections.HeaderProperties, sections.HeaderApplication, sections.HeaderFooter, sections.HeaderFraming} {
			claims[name] = input
		}
		marked := maps.Clone(claims)
		marked[sections.HeaderShown] = uint8(0xff)
		for _, table := range []amqp.RawTable{input, claims.Raw(), marked.Raw()} {
			m := publish(t, amqp.Properties{Type: sections.EncodedBody}, input)
			m.Header, _ = amqp.ParseHeader(m.Header.AppendWithHeaders(nil, table))
			m.ScanHeaders()
			got := deliver(t, m, message.Delivered{})
			if user, _ := got.fields()[wire.UserID].([]byte); len(user) > 0 || got.annotations()["x-opt-deaths"] != nil {
				t.Fatalf("the client has forged user %q or annotations %v", user, got.annotations())
			}
			m.VisibleHeader()
			sections.Show(&m.Header)
			sections.BodyOf(&m.Header, input)
		}
	})
}

// usual is a message as Go clients send it.
func usual() []byte {
	return slices.Concat(
		long((&wire.Header{Durable: true}).Append(nil)),
		long(fields{wire.MessageID: "order-1234567", wire.ContentType: wire.Symbol("application/json"), wire.CreationTime: wire.Timestamp(1 << 40)}.section()),
		long(application("tenant", "north", "attempt", int64(1), "urgent", true)),
		data(strings.Repeat("x", 1024)))
}

// hotPaths returns the conversions that a usual message pays for.
func hotPaths(t testing.TB) map[string]func() {
	var a message.AMQP1
	var s wire.Sections
	var p message.Message
	var head []byte
	encoded, plain := usual(), slices.Concat(long((&wire.Header{Durable: true}).Append(nil)), data(strings.Repeat("x", 1024)))
	stored := store(t, encoded)
	foreign := publish(t, visible(t, stored), stored.Body[0])
	encode := func(m *message.Message) func() {
		return func() {
			head, _, _, _ = a.Encode(head[:0], m.Keys, m.Header.Raw, m.Body[0], m.Flags, &message.Delivered{First: true})
		}
	}
	decode := func(encoded []byte) func() {
		return func() {
			if s.Parse(encoded) != nil || a.Message(&p, &s, toQueue, "", 0) != nil {
				t.Fatal("the message is refused")
			}
		}
	}
	return map[string]func(){
		"publish":            decode(encoded),
		"publish-plain":      decode(plain),
		"deliver-plain":      encode(store(t, plain)),
		"deliver":            encode(stored),
		"deliver-from-0-9-1": encode(foreign),
	}
}

func TestUsualAMQP1MessagesNeedNoAllocation(t *testing.T) {
	for name, f := range hotPaths(t) {
		if n := testing.AllocsPerRun(10, f); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func BenchmarkAMQP1(b *testing.B) {
	paths, stored := hotPaths(b), store(b, usual())
	paths["deliver-to-0-9-1"] = func() { stored.VisibleHeader() }
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for f := paths[name]; b.Loop(); {
				f()
			}
		})
	}
}
