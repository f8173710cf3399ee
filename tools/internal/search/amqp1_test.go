package search

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

func TestTermsAreFoundInSectionsOfAMQP1(t *testing.T) {
	p := message("k", amqp.Properties{MessageID: "id17", Type: sections.EncodedBody, Headers: amqp.Table{
		sections.HeaderProperties: amqp1test.Section(wire.CodeProperties, wire.List{"id17", nil, nil, "invoice"}),
		sections.HeaderOrigin:     "publisher",
	}}, string(amqp1test.Section(wire.CodeValue, amqp1test.Strings("order", int32(4711)))))
	for text, want := range map[string]string{
		"id17":      "message_id: <id17>",
		"invoice":   "header x-amqp-1.0.properties.subject: <invoice>",
		"4711":      `body: {"order":<4711>}`,
		"publisher": "",
	} {
		if got := where(t, text, Options{}, p, segment.FlagAMQP1); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
