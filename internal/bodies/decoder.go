package bodies

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/server/amqp"
)

// DefaultLimit is the default of [Decoder.Limit].
const DefaultLimit = 16 << 20

// Body is a decoded body. Its bytes are borrowed from the message or the decoder, until the decoder's next call.
type Body struct {
	Data []byte
	// Binary is the decompressed body if Data is the JSON form of a binary format, and otherwise nil.
	Binary []byte
	// From lists what was undone, such as "gzip, protobuf". It is empty if Data has the stored bytes.
	From string
	// Section names the section of AMQP 1.0 that held the body, unless that is a data section.
	Section string
	// Note says what could not be done, or was guessed.
	Note   string
	JSON   bool // Data is known to be valid JSON
	Failed bool // a filter cannot see the body's fields, for the reason in Note
}

func (b *Body) undid(step string, data []byte) {
	if b.From != "" {
		step = b.From + ", " + step
	}
	b.From, b.Data = step, data
}

// maxNote bounds a note, which may quote the message.
const maxNote = 400

func (b *Body) fail(note string) {
	note = strings.ReplaceAll(note, "\u00a0", " ") // the Protobuf library varies its spaces between builds
	b.Note, b.Failed = strings.ToValidUTF8(note[:min(len(note), maxNote)], ""), true
}

// Decoder decodes one body at a time, and reuses its memory. The zero value only decompresses and converts text.
type Decoder struct {
	// Formats turns on the binary formats.
	Formats *Formats
	// Limit is the most bytes that a body may have after each step. It also sets the number of values: one for every 32 bytes.
	Limit int

	inflater  inflater
	out       writer
	label     label           // of the last message; the next usually has the same
	container containerSchema // of the last Avro container
}

func (d *Decoder) limit() int { return cmp.Or(d.Limit, DefaultLimit) }

// Unpack only decompresses a body, or extracts a value of AMQP 1.0.
func (d *Decoder) Unpack(h *amqp.Header, data []byte) (b Body) {
	d.unpack(&b, h, data)
	return b
}

func (d *Decoder) unpack(b *Body, h *amqp.Header, data []byte) {
	b.Data = data
	if h.Has(amqp.PropertyType) {
		if value, ok := sections.BodyOf(h, data); ok {
			b.Data, b.JSON, b.Section = value.Data, value.JSON, value.Section
		}
	}
	if encoding := h.Shortstr(amqp.PropertyContentEncoding); len(encoding) > 0 && b.Section == "" && !bytes.EqualFold(encoding, []byte("utf-8")) {
		d.inflater.undoAll(b, d.encodings(h), d.limit())
	}
	if d.Formats != nil && b.From == "" && !b.Failed {
		if encoding := compressionOf(b.Data); encoding != "" { // MQTT has no content encoding
			d.inflater.undoAll(b, encoding, d.limit())
		}
	}
}

// encodings returns the content encodings, separated by commas.
func (d *Decoder) encodings(h *amqp.Header) string {
	list := string(h.Shortstr(amqp.PropertyContentEncoding))
	if d.Formats != nil {
		return strings.ReplaceAll(list, ":", ",") // Spring AMQP sends gzip:UTF-8
	}
	return list
}

// Decode is Unpack, followed by the binary formats. It leaves text in its character set.
func (d *Decoder) Decode(h *amqp.Header, data []byte) (b Body) {
	d.unpack(&b, h, data)
	if d.Formats != nil && !b.Failed && !b.JSON {
		d.toJSON(&b, h)
	}
	return b
}

// Searchable is Decode, and converts UTF-16. It does not allocate for a body that stays as it is.
func (d *Decoder) Searchable(h *amqp.Header, data []byte) Body {
	b := d.Decode(h, data)
	marker := []byte("-16")
	if bytes.Contains(h.Shortstr(amqp.PropertyContentType), marker) || bytes.Contains(h.Shortstr(amqp.PropertyContentEncoding), marker) {
		d.toUTF8(&b, h)
	}
	return b
}

// Selectable is Searchable, and converts any other text that is not valid UTF-8.
func (d *Decoder) Selectable(h *amqp.Header, data []byte) Body {
	b := d.Searchable(h, data)
	if !b.JSON && !utf8.Valid(b.Data) {
		d.toUTF8(&b, h)
	}
	return b
}

// Show is Decode, converts all text to UTF-8, and recognizes JSON by its content type.
func (d *Decoder) Show(h *amqp.Header, data []byte) Body {
	b := d.Decode(h, data)
	if !b.JSON && b.Section == "" {
		d.toUTF8(&b, h)
		b.JSON = d.labelOf(h).isJSON && utf8.Valid(b.Data) && json.Valid(b.Data)
	}
	return b
}

func (d *Decoder) toUTF8(b *Body, h *amqp.Header) {
	if b.JSON || b.Section != "" || b.Failed && b.From == "" && d.Formats != nil { // a body that fails is shown raw
		return
	}
	text, note := inUTF8(d.labelOf(h).contentType, d.encodings(h), b.Data)
	if !bytes.Equal(text, b.Data) {
		b.undid("charset", text)
	}
	b.Note = cmp.Or(b.Note, note)
}
