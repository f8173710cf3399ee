package amqp1_test

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	. "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// One section of each kind.
const (
	header                = "005370 45"
	deliveryAnnotations   = "005371 c10100"
	messageAnnotations    = "005372 c10100"
	properties            = "005373 45"
	applicationProperties = "005374 c10100"
	data                  = "005375 a00161"
	sequence              = "005376 45"
	value                 = "005377 40"
	footer                = "005378 c10100"
)

func TestMessageIsCutIntoSections(t *testing.T) {
	symbolic := "00 a310 616d71703a646174613a62696e617279 b00000000162" // amqp:data:binary
	for text, want := range map[string]Sections{
		"":                  {},
		properties:          {Properties: unhex(properties)},
		"005374 40":         {ApplicationProperties: unhex("005374 40")},
		value:               {Body: unhex(value), BodyCode: CodeValue, BodyCount: 1},
		sequence + sequence: {Body: unhex(sequence + sequence), BodyCode: CodeSequence, BodyCount: 2},
		header + deliveryAnnotations + messageAnnotations + properties + applicationProperties + data + symbolic + footer: {
			unhex(header), unhex(deliveryAnnotations), unhex(messageAnnotations), unhex(properties), unhex(applicationProperties),
			unhex(data + symbolic), CodeData, 2, unhex(footer),
		},
	} {
		got := Sections{Footer: Value("left from the last message")}
		if err := got.Parse(unhex(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %x (%v), want %x", text, got, err, want)
		}
	}
}

func TestMalformedMessagesAreRefused(t *testing.T) { // A1-XFER-21, A1-XFER-23
	for _, text := range []string{
		"ffff", "a00161", "005379 40", "005310 45", "005375", data + "00", "005375 a10161", "005375 40", "005370 c10100", "005372 45",
		header + header, properties + header, data + properties, footer + data, footer + footer,
		value + value, data + value, data + sequence, sequence + data,
		"005377 c00105", "005374 c1020140",
	} {
		wantCondition(t, text, new(Sections).Parse(unhex(text)), DecodeError)
	}
}

func TestHeaderSection(t *testing.T) {
	want := Header{Durable: true, Priority: Some[uint8](0), TTL: Some[uint32](2), FirstAcquirer: true, DeliveryCount: 3, HasDurable: true}
	encoded := Encode(composite(0x70, true, uint8(0), uint32(2), true, uint32(3)))
	var got Header
	if err := got.Decode(encoded); err != nil || got != want || !bytes.Equal(want.Append(nil), encoded) {
		t.Errorf("decoded as %+v (%v), encoded as %x", got, err, want.Append(nil))
	}
	for _, section := range []Value{nil, unhex(header)} {
		if got = want; got.Decode(section) != nil || got != (Header{}) {
			t.Errorf("%x is decoded as %+v", section, got)
		}
	}
	wantCondition(t, "a priority that is a string", got.Decode(Encode(composite(0x70, nil, "high"))), InvalidField)
}

func TestPropertiesSection(t *testing.T) {
	encoded := Encode(composite(0x73, "id", nil, "to", nil, nil, nil, nil, nil, nil, nil, "group", nil, "last"))
	want := Properties{MessageID: Encode("id"), To: Encode("to"), GroupID: Encode("group"), ReplyToGroupID: Encode("last")}
	got := Properties{Subject: Encode("left from the last message")}
	if err := got.Decode(encoded); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.Append(nil), encoded) {
		t.Errorf("decoded as %x (%v), encoded as %x", got, err, want.Append(nil))
	}
	wantCondition(t, "14 fields", got.Decode(Encode(composite(0x73, slices.Repeat([]any{nil}, 14)...))), DecodeError)
}
