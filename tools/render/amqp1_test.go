package render_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

func TestSectionsOfAMQP1AreReadable(t *testing.T) {
	properties := amqp.Properties{MessageID: "id", Type: sections.EncodedBody, Headers: amqp.Table{
		"color":                    "red",
		sections.HeaderProperties:  amqp1test.Section(wire.CodeProperties, wire.List{"id", nil, nil, "order\x1b[2J"}),
		sections.HeaderApplication: amqp1test.Section(wire.CodeApplicationProperties, amqp1test.Strings("color", "red", "at", wire.Timestamp(1500))),
		sections.HeaderOrigin:      "publisher",
		sections.HeaderShown:       uint8(sections.Properties),
	}}
	const shown = `{"application_properties":{"at":"1970-01-01T00:00:01.500Z"},"properties":{"subject":"order\u001b[2J"}}`
	text, list := amqp1test.Section(wire.CodeValue, "hello"), amqp1test.Section(wire.CodeSequence, wire.List{int32(1), amqp1test.Symbols("k", "<v>")})
	for _, c := range []struct {
		config render.Config
		body   []byte
		want   string
	}{
		{render.Config{Decode: true}, text, "x-amqp-1.0: " + shown + "\n    message_id: \"id\"\n    type: \"amqp-1.0\"\n    hello\n"},
		{render.Config{Format: render.JSON}, text, `"headers":{"color":"red","x-amqp-1.0":` + shown + "}"},
		{render.Config{Format: render.JSON}, text, `"body_section":"amqp-value","body":"hello",`},
		{render.Config{Format: render.JSON}, append(list[:len(list):len(list)], list...), `"json":[1,{"k":"<v>"},1,{"k":"<v>"}],`},
		{render.Config{Format: render.Raw}, text, string(text)},
	} {
		var out strings.Builder
		entries := records(t, func(b *segment.Batch) {
			publish(b, message{properties: properties, body: c.body, flags: segment.FlagAMQP1}, 7)
		})
		if err := render.New(&out, c.config).Write(entries[0]); err != nil || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), sections.Prefix) {
			t.Errorf("%s: %v\n%s\nwant %s", c.config.Format, err, &out, c.want)
		}
	}
}
