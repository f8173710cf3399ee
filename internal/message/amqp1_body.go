package message

import (
	"bytes"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// simpleValue returns the content of the value section of a message from AMQP 1.0 if that is simple, and otherwise the stored body. The
// kind is string for all text, binary, or described if the body stays encoded. It is 0 for data sections.
func simpleValue(h *amqp.Header, body []byte) ([]byte, wire.Kind) {
	if !h.Has(amqp.PropertyType) || string(h.Shortstr(amqp.PropertyType)) != sections.EncodedBody {
		return body, 0
	}
	if table, _ := h.Headers(); sections.In(table).HasFraming {
		return body, 0
	}
	section, rest, _ := wire.Split(body)
	code, v := section.Code()
	if code != wire.CodeValue || len(rest) > 0 {
		return body, wire.KindDescribed
	}
	switch v.Kind() {
	case wire.KindString, wire.KindSymbol, wire.KindBinary, wire.KindNull:
		if body = v.Data(); v.Kind() == wire.KindBinary || !utf8.Valid(body) {
			return body, wire.KindBinary
		}
		return body, wire.KindString
	case wire.KindList, wire.KindMap, wire.KindArray, wire.KindDescribed, wire.KindDecimal:
		return body, wire.KindDescribed
	}
	text, _ := sections.BodyOf(h, body)
	return bytes.Trim(text.Data, `"`), wire.KindString
}
