package message

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// Message fills p with the stored form of a message (A1-CONV-01 to A1-CONV-14). p borrows from s, keys and a until the next call. Unless
// origin is empty, it is stored in [sections.HeaderOrigin]. Errors are *wire.Error.
func (a *AMQP1) Message(p *Message, s *wire.Sections, keys amqp.Keys, origin string, now int64) error {
	*p = Message{Keys: keys, Body: p.Body[:0], Time: now, Flags: segment.FlagAMQP1}
	last := &a.published
	if err := last.decode(s.Header); err != nil {
		return err
	}
	payload, plain := plainPayload(s)
	if plain = plain && origin == ""; plain && last.plain.Raw != nil {
		p.Header, p.Body = last.plain, append(p.Body, payload)
		p.Header.BodySize = uint64(len(payload))
		binary.BigEndian.PutUint64(p.Header.Raw[bodySizeAt:], p.Header.BodySize)
		return nil
	}
	if err := a.convertSections(p, s, &last.head, origin); err != nil {
		return err
	}
	if plain {
		last.plain = p.Header
		last.plain.Raw = append(last.buffer[:0], p.Header.Raw...)
	}
	return nil
}

// Where the body size and the property flags are in a content header.
const bodySizeAt, flagsAt = 4, 12

// convertSections sets the header and the body of p.
func (a *AMQP1) convertSections(p *Message, s *wire.Sections, head *wire.Header, origin string) error {
	c := conversion{text: a.text[:0], stored: sections.Stored{
		Annotations: s.MessageAnnotations, Properties: s.Properties, Application: s.ApplicationProperties, Footer: s.Footer,
	}}
	if len(s.Properties) > 0 {
		if err := c.fields.Decode(s.Properties); err != nil {
			return err
		}
	}
	c.buf = append(a.header[:0], 0, byte(amqp.ClassBasic), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	c.shortText(amqp.PropertyContentType, c.fields[wire.ContentType])
	c.shortText(amqp.PropertyContentEncoding, c.fields[wire.ContentEncoding])

	c.buf = append(c.buf, 0, 0, 0, 0)
	table := len(c.buf)
	if err := c.headers(p.Keys); err != nil {
		return err
	}
	c.body(p, s)
	if !a.OmitSections {
		c.stored.Shown = c.lost
	}
	if origin != "" {
		c.stored.Origin = c.note(append(c.text, origin...))
	}
	if c.buf = appendStored(c.buf, &c.stored, string(c.kind) == sections.EncodedBody); len(c.buf) == table {
		c.buf = c.buf[:table-4]
	} else {
		c.flags |= amqp.PropertyHeaders
		binary.BigEndian.PutUint32(c.buf[table-4:], uint32(len(c.buf)-table))
	}

	c.rest(head, head.Durable || a.DurableDefault && !head.HasDurable)
	binary.BigEndian.PutUint64(c.buf[bodySizeAt:], uint64(p.Size()))
	binary.BigEndian.PutUint16(c.buf[flagsAt:], uint16(c.flags))
	keep(&a.header, c.buf)
	keep(&a.text, c.text)
	var err error
	p.Header, err = amqp.ParseHeader(c.buf)
	return err
}

// conversion writes the content header of one message.
type conversion struct {
	fields wire.Properties
	values valueConverter
	stored sections.Stored
	lost   sections.Set // the sections of which the conversion loses something

	idInHeader bool // a message-id or correlation-id has become a header
	fromJMS    bool

	buf   []byte
	flags amqp.Property
	text  []byte // holds the values below that had to be converted

	// The properties that follow the headers table; nil if absent.
	correlationID, replyTo, messageID, kind, userID, appID, clusterID []byte
	timestamp                                                         wire.Optional[uint64]
}

// note returns what has been appended to c.text, and keeps it there.
func (c *conversion) note(text []byte) []byte {
	start := len(c.text)
	c.text = text
	return text[start:]
}

// short returns a string or a symbol that fits a property. Any other value is lost.
func (c *conversion) short(v wire.Value, from sections.Set) []byte {
	text, ok := v.Text()
	if ok && len(text) <= math.MaxUint8 {
		return text
	}
	if !v.IsNull() {
		c.lost |= from
	}
	return nil
}

func (c *conversion) shortText(p amqp.Property, v wire.Value) {
	if v != nil {
		c.property(p, c.short(v, sections.Properties))
	}
}

func (c *conversion) property(p amqp.Property, value []byte) {
	if value != nil {
		c.flags |= p
		c.buf = append(append(c.buf, byte(len(value))), value...)
	}
}

// headers appends the fields of the headers table that consumers see. Of two with the same name, the last one counts: an annotation wins
// over an application property, and that over a field of the properties.
func (c *conversion) headers(keys amqp.Keys) error {
	if len(c.stored.Properties) > 0 {
		if err := c.readProperties(keys); err != nil {
			return err
		}
	}
	for it := c.stored.Application.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		name, ok := key.Text()
		if !ok || !c.header(name, value) {
			c.lost |= sections.Application
		}
		if isExtension(name) || value.Kind() >= wire.KindList { // the header would come back as an annotation
			c.lost |= sections.Application | sections.Annotations
		}
	}
	if len(c.stored.Footer) > 0 {
		c.lost |= sections.Footer
	}
	if len(c.stored.Annotations) == 0 {
		return nil
	}
	forged := false
	for it := c.stored.Annotations.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		name, _ := key.Text()
		c.fromJMS = c.fromJMS || string(name) == "x-opt-jms-msg-type"
		if isBrokerOnly(name) {
			forged = true
		} else if err := c.annotation(name, value); err != nil {
			return err
		}
	}
	if forged {
		c.stored.Annotations = withoutKeys(c.stored.Annotations, isBrokerOnly)
	}
	return nil
}

// header appends a field, and reports whether the conversion is lossless.
func (c *conversion) header(name []byte, v wire.Value) (exact bool) {
	if mayBeHeader(name) {
		c.buf, exact = c.values.appendField(c.buf, name, v)
	}
	return exact
}

func (c *conversion) readProperties(keys amqp.Keys) error {
	f := &c.fields
	c.messageID = c.id(f[wire.MessageID], headerMessageID)
	c.correlationID = c.id(f[wire.CorrelationID], headerCorrelationID)
	if user := f[wire.UserID]; user != nil {
		// Every name must reach the property, because that is where the broker compares it with the login (A1-MSG-14).
		if _, isText := user.Text(); !isText && user.Kind() != wire.KindBinary {
			return wire.Errorf(wire.InvalidField, "user-id must be binary, not %s", user.Kind())
		}
		if name := user.Data(); len(name) > math.MaxUint8 {
			return wire.Errorf(wire.UnauthorizedAccess, "user-id has %d bytes; it must be the name of the authenticated user", len(name))
		} else if len(name) > 0 {
			c.userID = name
		}
	}
	if v := f[wire.ReplyTo]; v != nil {
		address, _ := v.Text()
		if text, ok := appendQueueName(c.text, address); ok {
			c.replyTo = c.note(text)
		} else {
			c.replyTo = c.short(v, sections.Properties)
		}
	}
	if v := f[wire.GroupID]; v != nil {
		c.appID = c.short(v, sections.Properties)
		if group, ok := v.Text(); ok {
			c.buf = sections.AppendBytes(c.buf, HeaderGroupID, 'S', group)
		}
	}
	if ms, ok := f[wire.CreationTime].Int(); ok && ms >= 0 {
		c.timestamp = wire.Some(uint64(ms / 1000))
	} else if f[wire.CreationTime] != nil {
		c.lost |= sections.Properties
	}
	if f[wire.Subject] != nil || f[wire.AbsoluteExpiryTime] != nil || f[wire.GroupSequence] != nil || f[wire.ReplyToGroupID] != nil {
		c.lost |= sections.Properties
	} else if to, _ := f[wire.To].Text(); f[wire.To] != nil && !isAddressOf(to, keys) {
		c.lost |= sections.Properties
	}
	return nil
}

// id returns the text of a message-id or a correlation-id. If it has none that fits the property, id appends a header instead.
func (c *conversion) id(v wire.Value, header string) []byte {
	switch v.Kind() {
	case wire.KindNull:
	case wire.KindBinary:
		c.buf, c.idInHeader = sections.AppendBytes(c.buf, header, 'x', v.Data()), true
	case wire.KindString, wire.KindSymbol:
		if len(v.Data()) <= math.MaxUint8 {
			return v.Data()
		}
		c.buf, c.idInHeader = sections.AppendBytes(c.buf, header, 'S', v.Data()), true
	case wire.KindUUID:
		return c.note(sections.AppendUUID(append(c.text, sections.UUIDPrefix...), v.Data()))
	case wire.KindUlong:
		n, _ := v.Uint()
		return c.note(strconv.AppendUint(c.text, n, 10))
	default: // the standard has no such ids, but some clients send signed integers
		c.lost |= sections.Properties
		if n, ok := v.Int(); ok {
			return c.note(strconv.AppendInt(c.text, n, 10))
		}
	}
	return nil
}

// annotation converts one message annotation (A1-CONV-08). name is nil for a key that is not text.
func (c *conversion) annotation(name []byte, v wire.Value) error {
	exact := true
	switch string(name) {
	case annotationCopies:
		return c.copies(v)
	case HeaderDeliveryTime, HeaderDeliveryDelay:
		return c.schedule(name, v)
	case annotationType:
		c.kind = c.short(v, sections.Annotations)
	case annotationClusterID:
		c.clusterID = c.short(v, sections.Annotations)
	case headerMessageID, headerCorrelationID: // it may hide an id, or come back as one
		exact = c.header(name, v) && len(v.Data()) <= math.MaxUint8 && !c.idInHeader
	case HeaderGroupID: // so would this
		c.header(name, v)
		exact = false
	case annotationHeaders: // A1-CONV-28
		exact = v.Kind() == wire.KindMap
		for it := v.Items(); v.Kind() == wire.KindMap && it.Len() > 0; {
			key, value := it.Next(), it.Next()
			name, ok := key.Text()
			if !ok || isExtension(name) || value.Kind() < wire.KindList || !c.header(name, value) {
				exact = false
			}
		}
	default:
		exact = isExtension(name) && !hasPrefix(name, "x-basic-") && c.header(name, v)
	}
	if !exact {
		c.lost |= sections.Annotations
	}
	return nil
}

// copies turns x-cc into the header CC (A1-ADDR-09).
func (c *conversion) copies(v wire.Value) error {
	if v.IsNull() {
		return nil
	}
	decoded := c.values.decode(v)
	list, ok := decoded.(wire.List)
	if array, isArray := decoded.(wire.Array); isArray {
		list, ok = wire.List(array), true
	}
	keys := make([]any, len(list))
	for i := 0; ok && i < len(list); i++ {
		key, isText := wire.Text(list[i])
		keys[i], ok = key, isText && len(key) <= math.MaxUint8
	}
	if c.values.items += len(list); !ok {
		return wire.Errorf(wire.InvalidField, "the annotation x-cc must be a list of strings of at most 255 bytes each, and %d KiB in all", maxNested>>10)
	}
	c.buf = amqp.AppendField(c.buf, HeaderCopies, keys)
	return nil
}

// schedule converts a delivery time or delay (A1-DELAY-01). It becomes an integer, because a timestamp of AMQP 0-9-1 has no milliseconds.
func (c *conversion) schedule(name []byte, v wire.Value) error {
	if v.IsNull() {
		return nil
	}
	ms, ok := v.Int()
	switch isTime := string(name) == HeaderDeliveryTime; {
	case isTime && !ok:
		return wire.Errorf(wire.InvalidField, "the annotation %s must be a timestamp or a long with milliseconds since 1970, not %s", name, v.Kind())
	case !isTime && (!ok || v.Kind() == wire.KindTimestamp):
		return wire.Errorf(wire.InvalidField, "the annotation %s must be an integer with milliseconds, not %s", name, v.Kind())
	}
	c.buf = binary.BigEndian.AppendUint64(append(append(append(c.buf, byte(len(name))), name...), 'l'), uint64(ms))
	return nil
}

var encodedBody = []byte(sections.EncodedBody)

// body sets p.Body, and notes how to restore the sections from it (A1-CONV-09, A1-CONV-10).
func (c *conversion) body(p *Message, s *wire.Sections) {
	if s.BodyCode == wire.CodeValue || s.BodyCode == wire.CodeSequence {
		if c.kind != nil {
			c.lost |= sections.Annotations
		}
		p.Body, c.kind = append(p.Body, s.Body), encodedBody
		return
	}
	if s.BodyCount == 1 {
		payload := wire.Value(s.Body).Content().Data()
		p.Body, c.stored.Framing = append(p.Body, payload), s.Body[:len(s.Body)-len(payload)]
		var usual [8]byte
		c.stored.HasFraming = !bytes.Equal(c.stored.Framing, appendDataHead(usual[:0], len(payload))) || string(c.kind) == sections.EncodedBody
		return
	}
	var joined []byte
	c.stored.HasFraming = true
	for rest := s.Body; len(rest) > 0; {
		var section wire.Value
		section, rest, _ = wire.Split(rest)
		payload := section.Content().Data()
		c.stored.Framing = append(c.stored.Framing, section[:len(section)-len(payload)]...)
		joined = append(joined, payload...)
	}
	p.Body = append(p.Body, joined)
}

// appendDataHead appends the shortest form of what precedes the payload of a data section.
func appendDataHead(dst []byte, size int) []byte {
	return wire.AppendBinaryHead(wire.AppendDescriptor(dst, wire.CodeData), size)
}

// rest appends the properties that follow the headers table.
func (c *conversion) rest(head *wire.Header, durable bool) {
	mode := byte(1)
	if durable {
		mode = amqp.Persistent
	}
	c.buf, c.flags = append(c.buf, mode), c.flags|amqp.PropertyDeliveryMode
	// JMS clients omit their default priority. A classic queue would take that for 0, and deliver priorities 1 to 3 first.
	if head.Priority.Set || c.fromJMS {
		const defaultPriority = 4
		c.buf, c.flags = append(c.buf, head.Priority.Or(defaultPriority)), c.flags|amqp.PropertyPriority
	}
	c.property(amqp.PropertyCorrelationID, c.correlationID)
	c.property(amqp.PropertyReplyTo, c.replyTo)
	if head.TTL.Set {
		c.property(amqp.PropertyExpiration, c.note(strconv.AppendUint(c.text, uint64(head.TTL.Value), 10)))
	}
	c.property(amqp.PropertyMessageID, c.messageID)
	if c.timestamp.Set {
		c.buf, c.flags = binary.BigEndian.AppendUint64(c.buf, c.timestamp.Value), c.flags|amqp.PropertyTimestamp
	}
	c.property(amqp.PropertyType, c.kind)
	c.property(amqp.PropertyUserID, c.userID)
	c.property(amqp.PropertyAppID, c.appID)
	c.property(amqp.PropertyClusterID, c.clusterID)
}
