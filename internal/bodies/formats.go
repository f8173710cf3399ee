package bodies

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// format is a binary format, by the name that users type.
type format string

const (
	formatProtobuf format = "protobuf"
	formatAvro     format = "avro"
	formatMsgpack  format = "msgpack"
	formatCBOR     format = "cbor"
)

// Auto decodes only the messages that state their format.
const Auto = "auto"

// Choices lists what [NewFormats] accepts besides the name of a type.
func Choices() []string {
	return []string{Auto, string(formatProtobuf), string(formatAvro), string(formatMsgpack), string(formatCBOR)}
}

// Formats decides how each message is decoded.
type Formats struct {
	schemas *Schemas
	// These apply to a message that does not state its own.
	format format
	types  []*messageType
}

// NewFormats takes one of [Choices] or the name of a type, for messages that do not state theirs. schemas may be nil.
func NewFormats(as string, schemas *Schemas) (*Formats, error) {
	f := &Formats{schemas: cmp.Or(schemas, new(Schemas))}
	switch {
	case as == Auto:
	case slices.Contains(Choices(), as):
		f.format = format(as)
	default:
		f.types = f.schemas.named(as)
		if len(f.types) == 0 {
			return nil, fmt.Errorf("%.100q is not %s or a type of the schemas%s", as, strings.Join(Choices(), ", "), f.schemas.fault)
		}
	}
	return f, nil
}

// typeNameOf returns the name that a message gives its type.
func typeNameOf(l *label, h *amqp.Header) string {
	if l.typeName != "" {
		return l.typeName
	}
	if h.Has(amqp.PropertyType) {
		return string(h.Shortstr(amqp.PropertyType))
	}
	table, _ := h.Headers()
	value, _, _ := table.Lookup("type") // MQTT 5 and AMQP 1.0 have no such property
	name, _ := value.Longstr()
	return string(name)
}

// isQualified tells the name of a type, such as shop.Order, from that of an event, such as order.created.
func isQualified(name string) bool {
	i := strings.LastIndexByte(name, '.') + 1
	return i > 0 && i < len(name) && 'A' <= name[i] && name[i] <= 'Z'
}

// formatOf recognizes the formats that begin with a signature.
func formatOf(data []byte) format {
	switch {
	case hasPrefix(data, avroContainer), hasPrefix(data, avroSingleObject) && len(data) >= avroSingleObjectBytes:
		return formatAvro
	case hasPrefix(data, cborSignature):
		return formatCBOR
	}
	return ""
}

// hasValidStart reports whether more than its signature shows that a body has a format. Otherwise it is plain bytes, unless it states one:
// one in 65,536 encrypted bodies begins as a single object of Avro does, and only its schema could tell them apart.
func hasValidStart(data []byte) bool {
	if hasPrefix(data, cborSignature) {
		err := cborMode().Wellformed(data)
		return err == nil || errors.As(err, new(*cbor.MaxNestedLevelError))
	}
	return hasPrefix(data, avroContainer) && bytes.Contains(data, []byte("avro.schema"))
}

func hasPrefix(data []byte, prefix string) bool {
	return len(data) >= len(prefix) && string(data[:len(prefix)]) == prefix
}

// isReadable reports whether a body without a binary format's content type is text. Many clients label every body text/plain.
func isReadable(l *label, data []byte) bool {
	start := bytes.TrimLeft(data, " \t\r\n")
	if (hasPrefix(start, "{") || hasPrefix(start, "[")) && (l.isJSON || json.Valid(data)) {
		return true
	}
	return l.isText && (isText(data) && (len(data) == 0 || data[0] < 0x80 || data[0] > 0xbf) || charsetOf(data) != nil || strings.Contains(l.contentType, "-16"))
}

// plan is how one body is decoded.
type plan struct {
	format     format
	types      []*messageType // that it may have
	missing    string         // the type that it names, if no schema has that
	named      bool           // the message names its type
	isSequence bool           // of CBOR values
}

// planFor returns a plan with neither format nor types for a body that is not decoded.
func (f *Formats) planFor(l *label, h *amqp.Header, data []byte) plan {
	p := plan{format: cmp.Or(l.format, formatOf(data)), isSequence: l.isSequence}
	stated := p.format != ""
	if !stated && (f.format == "" && len(f.schemas.types) == 0 || isReadable(l, data)) {
		return plan{}
	}
	name := typeNameOf(l, h)
	p.format = cmp.Or(p.format, f.format)
	if p.types = inFormat(f.schemas.named(name), p.format); len(p.types) > 0 {
		p.named = true
		return p
	}
	if p.types = inFormat(f.types, p.format); len(p.types) > 0 || p.format == "" {
		return p
	}
	if isQualified(name) {
		p.missing = name
	} else {
		p.types = f.schemas.roots[p.format]
	}
	return p
}

// inFormat returns the types of a format, or all if the format is unknown.
func inFormat(types []*messageType, f format) []*messageType {
	differs := func(t *messageType) bool { return f != "" && t.format != f }
	if slices.ContainsFunc(types, differs) {
		return slices.DeleteFunc(slices.Clone(types), differs)
	}
	return types
}

// needsFormats has the reasons why a body is not decoded without [Formats].
var needsFormats = map[format]string{
	formatProtobuf: "Protobuf needs --decode-as auto or --schema", formatAvro: "Avro needs --decode-as auto or --schema",
	formatMsgpack: "MessagePack needs --decode-as auto", formatCBOR: "CBOR needs --decode-as auto",
}

// toJSON decodes a binary format, if the body has one.
func (d *Decoder) toJSON(b *Body, l *label, h *amqp.Header) {
	if d.Formats == nil {
		if stated := cmp.Or(l.format, formatOf(b.Data)); stated != "" && !beginsAnObject(b.Data) && (l.format != "" || hasValidStart(b.Data)) {
			b.Unread = needsFormats[stated]
		}
		return
	}
	p := d.Formats.planFor(l, h, b.Data)
	if p.format == "" && len(p.types) == 0 {
		return
	}
	d.out.reset(d.limit())
	err := d.follow(&p, b.Data)
	if p.format == formatProtobuf && errors.Is(err, errNoType) {
		if s := d.Formats.schemas; len(s.roots[formatProtobuf]) > 0 || s.fault != "" { // the user expects names
			b.fail("fields are numbered: " + err.Error())
		}
		d.out.reset(d.limit())
		err = d.out.numberedMessage(withoutProtobufFrame(b.Data), 0)
	}
	if err = cmp.Or(err, d.out.check()); err != nil {
		b.fail(fmt.Sprintf("not decoded: %s: %s", p.format, err))
		if l.format == "" && d.Formats.format == "" && len(d.Formats.types) == 0 && !p.named && formatOf(b.Data) != "" && !hasValidStart(b.Data) {
			b.Unread = ""
		}
		return
	}
	b.FromBinary, b.madeJSON = true, true
	b.undid(string(p.format), d.out.json)
}

// follow writes a body as JSON. It sets the plan's format if only a type was known.
func (d *Decoder) follow(p *plan, data []byte) error {
	if p.format == "" {
		p.format = p.types[0].format
	}
	switch {
	case len(data) > d.limit():
		return limitError{"bytes", d.limit()}
	case p.format == formatMsgpack:
		return whole(d.out.msgpack(data, 0))
	case p.format == formatCBOR && p.isSequence:
		return d.out.cborSequence(data)
	case p.format == formatCBOR:
		return whole(d.out.cborChecked(data))
	case p.format == formatAvro && hasPrefix(data, avroContainer):
		return d.avroContainer(data)
	case p.format == formatAvro && formatOf(data) == formatAvro:
		if t := d.Formats.schemas.fingerprints[string(data[len(avroSingleObject):avroSingleObjectBytes])]; t != nil {
			return whole(d.out.avro(t, data[avroSingleObjectBytes:], 0))
		}
		if d.tryTypes(p, data) != nil { // a plain body may begin with the same bytes
			return fmt.Errorf("no schema has the fingerprint %x", data[len(avroSingleObject):avroSingleObjectBytes])
		}
		return nil
	case p.format == formatProtobuf && !p.named && len(p.types) > 0:
		if err := p.followIndex(data); err != nil {
			return err
		}
	}
	return d.tryTypes(p, data)
}

// followIndex replaces each type by the one that Confluent's prefix chooses in the same file. It does nothing without that prefix.
func (p *plan) followIndex(data []byte) error {
	index, _ := splitProtobufFrame(data)
	if index == nil {
		return nil
	}
	var chosen []*messageType
	for _, t := range p.types {
		if t.format != formatProtobuf {
			continue
		}
		if other := t.beside[typeAt(t.descriptor.ParentFile(), index)]; other != nil && !slices.Contains(chosen, other) {
			chosen = append(chosen, other)
		}
	}
	if chosen == nil {
		return fmt.Errorf("%w: no schema has a message at Confluent's index %v", errNoType, index)
	}
	p.types = chosen
	return nil
}

var errNoType = errors.New("unknown type")

// tryTypes writes a body with the one type that it fits. Of several versions of a type, the first that fits counts. All attempts share the
// limit on values.
func (d *Decoder) tryTypes(p *plan, data []byte) error {
	differs := func(t *messageType) bool { return t.name != p.types[0].name }
	switch fault := d.Formats.schemas.fault; {
	case p.missing != "":
		return fmt.Errorf("%w: no schema has %.100q%s", errNoType, p.missing, fault)
	case len(p.types) == 0:
		return fmt.Errorf("%w: no schema is loaded%s", errNoType, fault) // the console shows this too, so it names no flag
	case p.format == formatProtobuf && slices.ContainsFunc(p.types, differs): // nearly any message fits a Protobuf type
		return fmt.Errorf("%w: the schemas have several, so name one to decode it as", errNoType)
	}
	var found *messageType
	var first error
	for _, t := range p.types {
		if found != nil && found.name == t.name {
			continue
		}
		start := len(d.out.json)
		switch err := t.write(&d.out, data); {
		case errors.As(err, new(limitError)):
			return err
		case err != nil:
			d.out.undo(start)
			first = cmp.Or(first, fmt.Errorf("does not match %s: %w", t.name, err))
		case found != nil:
			return fmt.Errorf("it fits both %s and %s, so name one to decode it as", found.name, t.name)
		default:
			found, p.format = t, t.format
		}
	}
	if found == nil {
		return first
	}
	return nil
}

// whole fails unless a value has taken all of a body.
func whole(rest []byte, err error) error {
	if err == nil && len(rest) > 0 {
		return fmt.Errorf("the value is followed by %s", units.Count(len(rest), "byte"))
	}
	return err
}
