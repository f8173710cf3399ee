package mqtt_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// unhex reads bytes as the tables below have them.
func unhex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// parse reads a packet into the struct that it has; for a PINGREQ and the like it is the Packet.
func parse(data []byte, v mqtt.Version) (any, error) {
	p, n, err := mqtt.ParsePacket(data, v, mqtt.MaxPacket)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, errors.New("more is needed")
	}
	switch p.Type {
	case mqtt.CONNECT:
		return result(mqtt.ParseConnect(p))
	case mqtt.CONNACK:
		return result(mqtt.ParseConnack(p, v))
	case mqtt.PUBLISH:
		return result(mqtt.ParsePublish(p, v))
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBREL, mqtt.PUBCOMP:
		return result(mqtt.ParseAck(p, v))
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE:
		return result(mqtt.ParseSubscribe(p, v))
	case mqtt.SUBACK, mqtt.UNSUBACK:
		return result(mqtt.ParseSuback(p, v))
	case mqtt.DISCONNECT, mqtt.AUTH:
		return result(mqtt.ParseDisconnect(p, v))
	}
	return p.Type, nil
}

func result[T any](packet T, err error) (any, error) { return packet, err }

// encode is the way back.
func encode(packet any, t mqtt.Type, v mqtt.Version) []byte {
	switch p := packet.(type) {
	case mqtt.Connect:
		return mqtt.AppendConnect(nil, &p)
	case mqtt.Connack:
		return mqtt.AppendConnack(nil, v, &p)
	case mqtt.Publish:
		return mqtt.AppendPublish(nil, v, &p)
	case mqtt.Ack:
		return mqtt.AppendAck(nil, v, p)
	case mqtt.Subscribe:
		return mqtt.AppendSubscribe(nil, v, t, &p)
	case mqtt.Suback:
		return mqtt.AppendSuback(nil, v, t, &p)
	case mqtt.Disconnect:
		return mqtt.AppendDisconnect(nil, v, &p)
	}
	return mqtt.AppendPing(nil, t)
}

// samples are packets as brokers and clients exchange them.
var samples = []struct {
	v    mqtt.Version
	what string
	wire string
	want any
}{
	{mqtt.V311, "CONNECT", "10 0D 00 04 4D 51 54 54 04 02 00 3C 00 01 61", mqtt.Connect{Version: mqtt.V311, Clean: true, KeepAlive: 60, ClientID: []byte("a")}},
	{mqtt.V5, "CONNECT", "10 0E 00 04 4D 51 54 54 05 02 00 3C 00 00 01 61", mqtt.Connect{Version: mqtt.V5, Clean: true, KeepAlive: 60, ClientID: []byte("a")}},
	{mqtt.V31, "CONNECT", "10 0F 00 06 4D 51 49 73 64 70 03 02 00 3C 00 01 61", mqtt.Connect{Version: mqtt.V31, Clean: true, KeepAlive: 60, ClientID: []byte("a")}},
	{mqtt.V311, "CONNECT of a bridge", "10 0D 00 04 4D 51 54 54 84 00 00 3C 00 01 61", mqtt.Connect{Version: mqtt.V311, Bridge: true, KeepAlive: 60, ClientID: []byte("a")}},
	{mqtt.V5, "CONNECT with session expiry", "10 13 00 04 4D 51 54 54 05 02 00 3C 05 11 00 00 0E 10 00 01 61", mqtt.Connect{
		Version: mqtt.V5, Clean: true, KeepAlive: 60, ClientID: []byte("a"), Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 3600),
	}},
	{mqtt.V5, "CONNECT with will and login", "10 21 00 04 4D 51 54 54 05 F4 00 00 00 00 01 61 05 18 00 00 00 02 00 01 77 00 02 68 69 00 01 75 00 01 70", mqtt.Connect{
		Version: mqtt.V5, ClientID: []byte("a"), HasUser: true, HasPassword: true, User: []byte("u"), Password: []byte("p"),
		Will: &mqtt.Will{QoS: 2, Retain: true, Topic: []byte("w"), Payload: []byte("hi"), Properties: mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, 2)},
	}},
	{mqtt.V311, "CONNACK", "20 02 00 00", mqtt.Connack{}},
	{mqtt.V311, "CONNACK that refuses", "20 02 00 05", mqtt.Connack{Code: mqtt.NotAuthorized}},
	{mqtt.V5, "CONNACK", "20 09 00 00 06 22 00 0A 21 00 14", mqtt.Connack{Properties: mqtt.Properties(nil).AppendNumber(mqtt.TopicAliasMaximum, 10).AppendNumber(mqtt.ReceiveMaximum, 20)}},
	{mqtt.V311, "SUBSCRIBE", "82 08 00 01 00 03 61 2F 23 01", mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{[]byte("a/#"), mqtt.Options{QoS: 1}}}}},
	{mqtt.V5, "SUBSCRIBE", "82 09 00 01 00 00 03 61 2F 23 2D", mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{
		[]byte("a/#"), mqtt.Options{QoS: 1, NoLocal: true, RetainAsPublished: true, RetainHandling: 2},
	}}}},
	{mqtt.V311, "SUBACK", "90 03 00 01 01", mqtt.Suback{ID: 1, Codes: []mqtt.ReasonCode{mqtt.GrantedQoS1}}},
	{mqtt.V5, "SUBACK", "90 04 00 01 00 8F", mqtt.Suback{ID: 1, Codes: []mqtt.ReasonCode{mqtt.TopicFilterInvalid}}},
	{mqtt.V311, "PUBLISH with QoS 0", "30 07 00 03 61 2F 62 68 69", mqtt.Publish{Topic: []byte("a/b"), Payload: []byte("hi")}},
	{mqtt.V5, "PUBLISH with QoS 0", "30 08 00 03 61 2F 62 00 68 69", mqtt.Publish{Topic: []byte("a/b"), Payload: []byte("hi")}},
	{mqtt.V311, "PUBLISH with QoS 1", "32 09 00 03 61 2F 62 00 0A 68 69", mqtt.Publish{QoS: 1, ID: 10, Topic: []byte("a/b"), Payload: []byte("hi")}},
	{mqtt.V5, "PUBLISH again with QoS 1", "3B 0A 00 03 61 2F 62 00 0A 00 68 69", mqtt.Publish{Dup: true, Retain: true, QoS: 1, ID: 10, Topic: []byte("a/b"), Payload: []byte("hi")}},
	{mqtt.V311, "PUBACK", "40 02 00 0A", mqtt.Ack{Type: mqtt.PUBACK, ID: 10}},
	{mqtt.V5, "PUBACK that nobody has subscribed", "40 03 00 0A 10", mqtt.Ack{Type: mqtt.PUBACK, ID: 10, Code: mqtt.NoMatchingSubscribers}},
	{mqtt.V5, "PUBREC with a reason", "50 08 00 0A 87 04 1F 00 01 78", mqtt.Ack{Type: mqtt.PUBREC, ID: 10, Code: mqtt.NotAuthorized, Properties: mqtt.Properties(nil).AppendText(mqtt.ReasonString, []byte("x"))}},
	{mqtt.V5, "PUBREC", "50 02 00 0A", mqtt.Ack{Type: mqtt.PUBREC, ID: 10}},
	{mqtt.V311, "PUBREL", "62 02 00 0A", mqtt.Ack{Type: mqtt.PUBREL, ID: 10}},
	{mqtt.V31, "PUBCOMP", "70 02 00 0A", mqtt.Ack{Type: mqtt.PUBCOMP, ID: 10}},
	{mqtt.V311, "UNSUBSCRIBE", "A2 07 00 02 00 03 61 2F 23", mqtt.Subscribe{ID: 2, Filters: []mqtt.Filter{{Name: []byte("a/#")}}}},
	{mqtt.V5, "UNSUBSCRIBE", "A2 08 00 02 00 00 03 61 2F 23", mqtt.Subscribe{ID: 2, Filters: []mqtt.Filter{{Name: []byte("a/#")}}}},
	{mqtt.V311, "UNSUBACK", "B0 02 00 02", mqtt.Suback{ID: 2}},
	{mqtt.V5, "UNSUBACK", "B0 04 00 02 00 11", mqtt.Suback{ID: 2, Codes: []mqtt.ReasonCode{mqtt.NoSubscriptionExisted}}},
	{mqtt.V311, "PINGREQ", "C0 00", mqtt.PINGREQ},
	{mqtt.V5, "PINGRESP", "D0 00", mqtt.PINGRESP},
	{mqtt.V311, "DISCONNECT", "E0 00", mqtt.Disconnect{}},
	{mqtt.V5, "DISCONNECT with will", "E0 01 04", mqtt.Disconnect{Code: mqtt.DisconnectWithWill}},
	{mqtt.V5, "DISCONNECT with session expiry", "E0 07 00 05 11 00 00 00 00", mqtt.Disconnect{Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 0)}},
}

func TestPacketsAreReadAndWrittenAsOthersDo(t *testing.T) {
	for _, s := range samples {
		wire := unhex(t, s.wire)
		got, err := parse(wire, s.v)
		if err != nil {
			t.Errorf("%s of %s: %v", s.what, s.v, err)
			continue
		}
		if fmt.Sprintf("%+v", plain(got)) != fmt.Sprintf("%+v", plain(s.want)) {
			t.Errorf("%s of %s: got %+v, want %+v", s.what, s.v, got, s.want)
		}
		if again := encode(got, mqtt.Type(wire[0]>>4), s.v); !bytes.Equal(again, wire) {
			t.Errorf("%s of %s: written as % X, want % X", s.what, s.v, again, wire)
		}
		for n := range wire {
			if _, size, err := mqtt.ParsePacket(wire[:n], s.v, mqtt.MaxPacket); size != 0 || err != nil {
				t.Errorf("%s of %s: the first %d bytes are taken for a packet of %d, %v", s.what, s.v, n, size, err)
			}
		}
	}
}

func TestLengthsTakeAsManyBytesAsTheyNeed(t *testing.T) {
	for _, size := range []int{0, 127, 128, 16_383, 16_384, 2_097_151, 2_097_152} {
		for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
			m := mqtt.Publish{Topic: []byte("t"), Payload: bytes.Repeat([]byte{'x'}, size)}
			wire := mqtt.AppendPublish([]byte("before"), v, &m)[len("before"):]
			got, err := parse(wire, v)
			if err != nil || !reflect.DeepEqual(got.(mqtt.Publish).Payload, m.Payload) {
				t.Errorf("payload of %d bytes in %s: %v", size, v, err)
			}
			if mqtt.PublishSize(v, &m, size) != len(wire) {
				t.Errorf("payload of %d bytes in %s: %d bytes expected, %d written", size, v, mqtt.PublishSize(v, &m, size), len(wire))
			}
		}
		codes := mqtt.Suback{ID: 1, Codes: make([]mqtt.ReasonCode, min(size, 70_000))}
		if got, err := parse(mqtt.AppendSuback(nil, mqtt.V5, mqtt.SUBACK, &codes), mqtt.V5); err != nil || len(got.(mqtt.Suback).Codes) != len(codes.Codes) {
			t.Errorf("SUBACK with %d codes: %v", len(codes.Codes), err)
		}
	}
}

// faults are packets that end a connection, and with which code.
var faults = []struct {
	v    mqtt.Version
	what string
	wire string
	want mqtt.ReasonCode
}{
	{mqtt.V5, "length of five bytes", "10 FF FF FF FF 7F", mqtt.MalformedPacket},
	{mqtt.V311, "type 0", "00 00", mqtt.MalformedPacket},
	{mqtt.V311, "type 15", "F0 00", mqtt.MalformedPacket},
	{mqtt.V311, "SUBSCRIBE with wrong flags", "80 08 00 01 00 03 61 2F 23 01", mqtt.MalformedPacket},
	{mqtt.V311, "QoS 3", "36 07 00 03 61 2F 62 00 0A", mqtt.MalformedPacket},
	{mqtt.V5, "reserved connect flag", "10 0E 00 04 4D 51 54 54 05 03 00 3C 00 00 01 61", mqtt.MalformedPacket},
	{mqtt.V311, "flags of a will without one", "10 0D 00 04 4D 51 54 54 04 22 00 3C 00 01 61", mqtt.MalformedPacket},
	{mqtt.V311, "password without a user", "10 10 00 04 4D 51 54 54 04 42 00 3C 00 01 61 00 01 70", mqtt.MalformedPacket},
	{mqtt.V5, "another protocol", "10 0A 00 04 48 54 54 50 05 02 00 3C", mqtt.ProtocolError},
	{mqtt.V311, "U+0000 in a topic", "30 05 00 03 61 00 62", mqtt.MalformedPacket},
	{mqtt.V311, "surrogate in a topic", "30 05 00 03 ED A0 80", mqtt.MalformedPacket},
	{mqtt.V311, "control character in a topic", "30 05 00 03 61 07 62", mqtt.MalformedPacket},
	{mqtt.V311, "topic beyond the packet", "30 04 00 05 61 62", mqtt.MalformedPacket},
	{mqtt.V311, "identifier 0", "32 07 00 03 61 2F 62 00 00", mqtt.MalformedPacket},
	{mqtt.V311, "SUBSCRIBE without a filter", "82 02 00 01", mqtt.ProtocolError},
	{mqtt.V311, "subscription with QoS 3", "82 06 00 01 00 01 61 03", mqtt.ProtocolError},
	{mqtt.V5, "reserved bits of options", "82 07 00 01 00 00 01 61 40", mqtt.MalformedPacket},
	{mqtt.V5, "retain handling 3", "82 07 00 01 00 00 01 61 30", mqtt.ProtocolError},
	{mqtt.V5, "two content types", "30 0C 00 01 61 08 03 00 01 78 03 00 01 78", mqtt.ProtocolError},
	{mqtt.V5, "receive maximum in a PUBLISH", "30 07 00 01 61 03 21 00 01", mqtt.MalformedPacket},
	{mqtt.V5, "unknown property", "30 06 00 01 61 02 7E 01", mqtt.MalformedPacket},
	{mqtt.V5, "receive maximum 0", "10 11 00 04 4D 51 54 54 05 02 00 3C 03 21 00 00 00 01 61", mqtt.ProtocolError},
	{mqtt.V5, "payload format 2", "30 06 00 01 61 02 01 02", mqtt.ProtocolError},
	{mqtt.V5, "authentication data without a method", "F0 06 18 04 16 00 01 78", mqtt.ProtocolError},
	{mqtt.V5, "subscription identifier 0", "82 09 00 01 02 0B 00 00 01 61 00", mqtt.ProtocolError},
	{mqtt.V5, "properties beyond the packet", "30 05 00 01 61 7F 01", mqtt.MalformedPacket},
	{mqtt.V311, "bytes behind the last field", "40 03 00 0A 00", mqtt.MalformedPacket},
	{mqtt.V5, "DISCONNECT with more than it has", "E0 03 00 00 00", mqtt.MalformedPacket},
}

func TestFaultsHaveTheCodesOfTheStandard(t *testing.T) {
	for _, f := range faults {
		_, err := parse(unhex(t, f.wire), f.v)
		if fault, ok := errors.AsType[*mqtt.Error](err); !ok || fault.Code != f.want {
			t.Errorf("%s in %s: %v, want %s", f.what, f.v, err, f.want)
		}
	}
}

func TestAPacketThatIsTooLargeIsRefusedBeforeItIsThere(t *testing.T) {
	_, _, err := mqtt.ParsePacket(unhex(t, "30 FF FF FF 7F"), mqtt.V5, 1<<20)
	if fault, ok := errors.AsType[*mqtt.Error](err); !ok || fault.Code != mqtt.PacketTooLarge {
		t.Errorf("got %v", err)
	}
}

func TestUnknownLevelsTellWhichAnswerTheirClientsUnderstand(t *testing.T) {
	for wire, want := range map[string]mqtt.UnsupportedLevel{
		"10 0D 00 04 4D 51 54 54 09 02 00 3C 00 01 61":       {9, true},
		"10 0D 00 04 4D 51 54 54 03 02 00 3C 00 01 61":       {3, false},
		"10 0F 00 06 4D 51 49 73 64 70 04 02 00 3C 00 01 61": {4, false},
		"10 0D 00 04 4D 51 54 54 85 02 00 3C 00 01 61":       {0x85, false},
	} {
		_, err := parse(unhex(t, wire), mqtt.V311)
		if got, ok := errors.AsType[*mqtt.UnsupportedLevel](err); !ok || *got != want {
			t.Errorf("%s: %v, want %+v", wire, err, want)
		}
	}
}

// FuzzPacket looks for panics, for packets that are read otherwise than they are written, and for memory taken from a length that a
// peer only claims.
func FuzzPacket(f *testing.F) {
	for _, s := range samples {
		f.Add(uint8(s.v), unhex(f, s.wire))
	}
	for _, s := range faults {
		f.Add(uint8(s.v), unhex(f, s.wire))
	}
	f.Fuzz(func(t *testing.T, level uint8, data []byte) {
		v := mqtt.V31 + mqtt.Version(level%3)
		packet, err := parse(data, v)
		if err != nil {
			return
		}
		kind := mqtt.Type(data[0] >> 4)
		if c, ok := packet.(mqtt.Connect); ok {
			v = c.Version
		}
		wire := encode(packet, kind, v)
		again, err := parse(wire, v)
		if err != nil {
			t.Fatalf("%s % X is written as % X, which is no packet: %v", kind, data, wire, err)
		}
		if fmt.Sprintf("%+v", plain(again)) != fmt.Sprintf("%+v", plain(packet)) {
			t.Fatalf("%s % X is read as %+v and written as % X, which is read as %+v", kind, data, packet, wire, again)
		}
	})
}

// plain is a packet without pointers, for comparison.
func plain(packet any) any {
	if c, ok := packet.(mqtt.Connect); ok && c.Will != nil {
		return []any{c.ClientID, c.Properties, c.User, c.Password, *c.Will}
	}
	return packet
}
