package bodies

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// DefaultLimit is the default of [Decoder.Limit].
const DefaultLimit = 16 << 20

// Body is a message's text, as every tool shows and filters it. Its bytes are borrowed from the message or the decoder, until the decoder's
// next call.
type Body struct {
	Data []byte
	// Unpacked is the decompressed body, before Data was made from its binary format or character set.
	Unpacked []byte
	// From lists what was undone, such as "gzip, protobuf". It is empty if Data has the stored bytes.
	From string
	// Section names the section of AMQP 1.0 that held the body, unless that is a data section.
	Section string
	// Note says what could not be done, or was guessed.
	Note string
	// Unread says why Data may not be the whole text. It is empty for a binary body that states no format, which may have no text.
	Unread string
	// FromBinary is set if Data is the JSON form of a binary format.
	FromBinary bool

	madeJSON, labelledJSON bool
}

// IsJSON reports whether Data is valid JSON, and is labelled or was decoded as such.
func (b *Body) IsJSON() bool {
	return b.madeJSON || b.labelledJSON && b.Section == "" && utf8.Valid(b.Data) && json.Valid(b.Data)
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
	b.Note = strings.ToValidUTF8(note[:min(len(note), maxNote)], "")
	b.Unread = b.Note
}

// Decoder decodes one body at a time, and reuses its memory. The zero value decodes everything but the binary formats.
type Decoder struct {
	// Formats turns on the binary formats.
	Formats *Formats
	// Limit is the most bytes that a body may have after each step. It also sets the number of values: one for every 32 bytes. A text that
	// only needs another character set, or its escapes removed, may be four times as long.
	Limit int
	// Normalizes gives every reading the form of [AppendNormal], and adds the readings without the escapes of URLs and HTML. An erasure compares so.
	Normalizes bool
	// Loose also applies [Loosen] to those forms.
	Loose bool

	inflater  inflater
	out       writer
	labels    labels
	container containerSchema // of the last Avro container
	unescaped [2][]byte       // one is read while the other is written
	unquoted  [2][]byte       // without one and two layers of a URL's escapes
	normal    []byte
}

func (d *Decoder) limit() int     { return cmp.Or(d.Limit, DefaultLimit) }
func (d *Decoder) textLimit() int { return 4 * d.limit() }

// Decode returns a message's text. It does not allocate for a body that stays as it is.
func (d *Decoder) Decode(h *amqp.Header, data []byte) (b Body) {
	l := d.labels.of(h.Shortstr(amqp.PropertyContentType), h.Shortstr(amqp.PropertyContentEncoding))
	b.Data, b.labelledJSON = data, l.isJSON
	if string(h.Shortstr(amqp.PropertyType)) == sections.EncodedBody {
		b.takeSection(h)
	}
	if !b.madeJSON && b.Unread == "" {
		d.inflater.decompress(&b, l, h, d.limit())
	}
	b.Unpacked = b.Data
	if b.madeJSON || b.Unread != "" && b.From == "" { // a body that fails is shown raw
		return b
	}
	if b.Unread == "" {
		d.toJSON(&b, l, h)
	}
	if !b.madeJSON && (b.Unread == "" || b.From != "") {
		d.toUTF8(&b, l)
	}
	return b
}

// takeSection replaces the value or sequence sections of AMQP 1.0 by their content.
func (b *Body) takeSection(h *amqp.Header) {
	if value, ok := sections.BodyOf(h, b.Data); ok {
		b.Data, b.madeJSON, b.Section = value.Data, value.JSON, value.Section
	} else if len(b.Data) > sections.MaxShown && b.Data[0] == 0 { // a section begins with a descriptor
		b.fail(fmt.Sprintf("not decoded: a value of AMQP 1.0 has more than %d bytes", sections.MaxShown))
	}
}
