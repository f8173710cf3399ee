package amqp10

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

func section(code wire.Code, content any) []byte {
	return wire.Append(wire.AppendDescriptor(nil, code), content)
}

func annotations(code wire.Code, pairs ...any) []byte {
	var m wire.Map
	for pair := range slices.Chunk(pairs, 2) {
		m = append(m, wire.Entry{Key: wire.Symbol(pair[0].(string)), Value: pair[1]})
	}
	return section(code, m)
}

func TestEditsReplaceEntriesAndKeepTheRest(t *testing.T) {
	body := section(wire.CodeValue, "body")
	properties := wire.Properties{wire.MessageID: wire.Encode(uint64(7)), wire.UserID: wire.Encode([]byte("bob")), wire.Subject: wire.Encode("old")}
	message := slices.Concat(
		annotations(wire.CodeDeliveryAnnotations, "x-hop", true),
		annotations(wire.CodeMessageAnnotations, "x-cc", wire.List{"q"}, "x-a", "old", "x-b", "kept"), properties.Append(nil), body)
	e := editor{Edits: EditsOf(&spec.Destination{
		Properties:            amqp.Table{"subject": "new", "content_type": "a/b", "group_sequence": int64(3)},
		ApplicationProperties: amqp.Table{"k": int64(1)}, MessageAnnotations: amqp.Table{"x-a": "new"}, AddForwardHeaders: true,
	}, "feed", "edge")}
	e.OnlyUser, properties[wire.UserID] = "ann", nil
	properties[wire.Subject], properties[wire.ContentType] = wire.Encode("new"), wire.Encode(wire.Symbol("a/b"))
	properties[wire.GroupSequence] = wire.Encode(uint32(3))
	want := slices.Concat(
		annotations(wire.CodeMessageAnnotations, "x-b", "kept", "x-a", "new", "x-opt-shovel-name", "feed", "x-opt-shovel-type", "dynamic",
			"x-opt-shovelled-by", "edge", "x-original-cc", wire.List{"q"}),
		properties.Append(nil), section(wire.CodeApplicationProperties, wire.Map{{Key: "k", Value: int64(1)}}), body)
	if got, err := e.apply(message); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the edited message is\n%q, want\n%q; the error is %v", got, want, err)
	}
}

// lastSent is a destination that keeps the header of the last message.
type lastSent struct {
	forward.Destination
	header []byte
}

func (d *lastSent) Send(m *forward.Message) error {
	d.header = m.Header
	return nil
}

func TestOtherBrokersDoNotGetTheStoredForm(t *testing.T) {
	var m forward.Message
	properties := wire.Map{{Key: "short", Value: "v"}, {Key: "long", Value: strings.Repeat("v", 1000)}}
	if err := new(converter).store(&m, section(wire.CodeApplicationProperties, properties)); err != nil {
		t.Fatal(err)
	}
	stored, d := bytes.Clone(m.Header), new(lastSent)
	if err := ForOtherBroker(d, 500).Send(&m); err != nil || !bytes.Equal(m.Header, stored) {
		t.Fatalf("the message was changed, or not sent: %v", err)
	}
	if len(d.header) < 1000 || !bytes.Contains(d.header, []byte("short")) || bytes.Contains(d.header, []byte("x-amqp-1.0-")) {
		t.Errorf("the header is %q", d.header)
	}
}

func TestOtherBrokersDoNotGetAScheduleThatIsOver(t *testing.T) {
	d := destination{link: &link{attach: &wire.Attach{}}}
	for _, due := range []bool{true, false} {
		d.prepareHop(&forward.Message{Due: due})
		sent, err := d.editor.apply(annotations(wire.CodeMessageAnnotations, "x-opt-delivery-delay", int64(5)))
		if err != nil || bytes.Contains(sent, []byte("delay")) == due {
			t.Errorf("due %t: sent %q, %v", due, sent, err)
		}
	}
}

// Whatever a broker sends, the editor and the conversions do not panic, and what they accept stays a valid message.
func FuzzEditAndConvert(f *testing.F) {
	f.Add(slices.Concat(annotations(wire.CodeMessageAnnotations, "x-cc", wire.List{"q"}, "x-routing-key", "k"), section(wire.CodeValue, "v")))
	f.Add(slices.Concat(section(wire.CodeProperties, wire.List{"id", nil, nil, "subject"}), section(wire.CodeData, []byte("d"))))
	f.Fuzz(func(t *testing.T, payload []byte) {
		var s wire.Sections
		e := editor{Edits: Edits{Timestamp: true, Properties: wire.Properties{wire.To: wire.Encode("to")}}}
		if edited, err := e.apply(payload); err == nil && s.Parse(edited) != nil {
			t.Errorf("the edited message %q is malformed", edited)
		}
		var c converter
		var m forward.Message
		if c.store(&m, payload) != nil {
			return
		}
		if encoded, err := c.encode(&m); err != nil || s.Parse(encoded) != nil {
			t.Errorf("the message comes back as %q, with the error %v", encoded, err)
		}
	})
}
