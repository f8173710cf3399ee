package lossless

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

// A user who deletes a header from a line expects its text to be gone. So exact_properties has no text that the line shows as a header.
// In a whole content header the text is overwritten, since the stored forms of other protocols have lengths that must stay valid.

// filler overwrites text. It is valid in the strings of every protocol.
const filler = '*'

func isFiller(text []byte) bool { return bytes.Count(text, []byte{filler}) == len(text) }

// hideTexts overwrites the texts of a header's fields, and their copies in the stored form of another protocol.
func hideTexts(h *amqp.Header, flags segment.Flags) {
	for _, t := range textsOf(h, flags) {
		if t.ambiguous {
			continue
		}
		overwrite(t.copies)
	}
}

func overwrite(texts [][]byte) {
	for _, text := range texts {
		for i := range text {
			text[i] = filler
		}
	}
}

// RestoreTexts puts the texts of a line's headers back into the result of [ParseProperties]. shown returns nil for a missing header. A text
// of another length has been edited; the broker applies that edit.
func RestoreTexts(h *amqp.Header, flags segment.Flags, shown func(name string) []byte) {
	for name, t := range textsOf(h, flags) {
		if text := shown(name); isFiller(t.copies[0]) && len(text) == len(t.copies[0]) {
			for _, place := range t.copies {
				copy(place, text)
			}
		} else if !bytes.Equal(text, t.copies[0]) {
			overwrite(t.others)
		}
	}
}

// text is where a header's value is stored: first in the header itself.
type text struct {
	copies    [][]byte
	others    [][]byte // the other values of a user property that is repeated
	ambiguous bool     // another value of that name looks overwritten
}

func textsOf(h *amqp.Header, flags segment.Flags) map[string]*text {
	table, _ := h.Headers()
	texts := make(map[string]*text)
	for s := table.Scan(); s.Next(); {
		stored := flags&segment.FlagAMQP1 != 0 && sections.IsHeader(s.Key()) || string(s.Key()) == xnative.Name
		if v := s.Value(); !stored && needsOnlyItsType(v) && len(v.Data) > 0 {
			texts[string(s.Key())] = &text{copies: [][]byte{v.Data}}
		}
	}
	eachStoredText(h, flags, func(name, value []byte) {
		switch t := texts[string(name)]; {
		case t == nil:
		case bytes.Equal(value, t.copies[0]):
			t.copies = append(t.copies, value)
		default:
			t.others, t.ambiguous = append(t.others, value), t.ambiguous || len(value) == len(t.copies[0]) && isFiller(value)
		}
	})
	return texts
}

// needsOnlyItsType reports whether v is a text or bytes that JSON gives back if the type is known.
func needsOnlyItsType(v amqp.Value) bool {
	return (v.Type == 'S' || v.Type == 'x') && !bytes.HasPrefix(v.Data, []byte(NotText))
}

// eachStoredText calls visit with the named texts in the stored form of another protocol.
func eachStoredText(h *amqp.Header, flags segment.Flags, visit func(name, value []byte)) {
	if table, _ := h.Headers(); flags&segment.FlagAMQP1 != 0 {
		s := sections.In(table)
		s.Check()
		for _, section := range []wire.Value{s.Application, s.Annotations} {
			for it := section.Content().Items(); it.Len() > 0; {
				key, value := it.Next(), it.Next()
				if k := value.Kind(); k == wire.KindString || k == wire.KindSymbol || k == wire.KindBinary {
					name, _ := key.Text()
					visit(name, value.Data())
				}
			}
		}
	}
	_, data, _ := xnative.Of(h, flags)
	if rest := new(amqp010.Header); !xnative.IsAMQP010(data) {
		for p := range mqtt.Properties(xnative.MQTTProperties(data)).All() {
			if p.ID == mqtt.UserProperty {
				visit(p.Text, p.Value)
			}
		}
	} else if rest.Decode(data[1:]) == nil {
		for name, v := range rest.Message.ApplicationHeaders.All() {
			visit(name, v.Data)
		}
	}
}

// appendWithoutTexts is [AppendValue], but empties the texts within v.
func appendWithoutTexts(dst []byte, v amqp.Value, depth int) []byte {
	var inner []byte
	switch {
	case needsOnlyItsType(v):
	case v.Type == 'F' && depth < maxDepth:
		for s := amqp.RawTable(v.Data).Scan(); s.Next(); {
			inner = appendWithoutTexts(amqp.AppendShortstr(inner, string(s.Key())), s.Value(), depth+1)
		}
	case v.Type == 'A' && depth < maxDepth:
		for items, _ := v.Array(); items.Next(); {
			inner = appendWithoutTexts(inner, items.Value(), depth+1)
		}
	default:
		inner = v.Data
	}
	return AppendValue(dst, amqp.Value{Type: v.Type, Data: inner})
}
