package lines

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

// properties builds the content header of a line.
type properties struct {
	values [len(message.NamedProperties)]node
	before amqp.Header // of exact_properties
	flags  segment.Flags
	body   *body
}

func propertiesOf(object *node, b *body) (p properties, err error) {
	p.body = b
	if kept := object.member("exact_properties"); kept.isSet() {
		data, err := kept.base64()
		if err == nil {
			p.before, p.flags, err = lossless.ParseProperties(data)
		}
		if err != nil {
			return p, fmt.Errorf("exact_properties is damaged: %w", err)
		}
	}
	given := object.member("properties")
	if !given.isSet() {
		*p.named("delivery_mode") = node{kind: '0', text: []byte("2")}
	} else if given.kind != '{' && (given.kind != '[' || len(given.items) > 0) { // RabbitMQ prints [] for none
		return p, fmt.Errorf("properties: %w", given.mustBe("an object"))
	}
	for _, value := range given.items {
		place := p.named(string(value.name))
		if place == nil {
			return p, unknownProperty(value.name)
		}
		*place = value
	}
	p.restoreTexts()
	if kind := p.named("type"); b.section != "" {
		if kind.isSet() && string(kind.text) != sections.EncodedBody {
			return p, fmt.Errorf("properties.type must be %q for a body in a section of AMQP 1.0", sections.EncodedBody)
		}
		*kind = node{kind: '"', text: []byte(sections.EncodedBody)}
	}
	if headers := p.named("headers"); p.flags != 0 && !headers.isSet() { // it may have only hidden ones
		*headers = node{kind: '{'}
	}
	return p, nil
}

// restoreTexts completes exact_properties with the texts of the line's headers.
func (p *properties) restoreTexts() {
	if p.flags == 0 {
		return
	}
	headers := p.named("headers").items
	byName := make(map[string]*node, len(headers))
	for i := range headers {
		byName[string(headers[i].name)] = &headers[i]
	}
	lossless.RestoreTexts(&p.before, p.flags, func(name string) []byte {
		text, _ := cmp.Or(byName[name], &absent).bytes() // a value of another kind is an edit
		return text
	})
}

func unknownProperty(name []byte) error {
	var known []string
	for _, property := range &message.NamedProperties {
		known = append(known, property.Name)
	}
	return fmt.Errorf("unknown property %.40q; choose from %s", name, strings.Join(known, ", "))
}

func (p *properties) named(name string) *node {
	for i, property := range &message.NamedProperties {
		if property.Name == name {
			return &p.values[i]
		}
	}
	return nil
}

// appendHeader appends the content header, with a body size of 0.
func (p *properties) appendHeader(dst []byte) (_ []byte, err error) {
	dst = amqp.AppendHeader(dst, 0, &amqp.Properties{})
	flagsAt, present := len(dst)-2, amqp.Property(0)
	for i, property := range &message.NamedProperties {
		if value := &p.values[i]; value.isSet() {
			present |= property.Bit
			if dst, err = p.appendOne(dst, property.Bit, value); err != nil {
				return nil, fmt.Errorf("properties.%s: %w", property.Name, err)
			}
		}
	}
	binary.BigEndian.PutUint16(dst[flagsAt:], uint16(present))
	return dst, nil
}

func (p *properties) appendOne(dst []byte, which amqp.Property, value *node) ([]byte, error) {
	switch which {
	case amqp.PropertyHeaders:
		return p.appendHeaders(dst, *value)
	case amqp.PropertyDeliveryMode, amqp.PropertyPriority:
		n, err := value.count(math.MaxUint8)
		return append(dst, byte(n)), err
	case amqp.PropertyTimestamp:
		before, _ := p.before.Timestamp()
		seconds, err := value.seconds(uint64(before))
		return binary.BigEndian.AppendUint64(dst, seconds), err
	}
	text, err := value.shortBytes()
	return append(append(dst, byte(len(text))), text...), err
}

func (p *properties) appendHeaders(dst []byte, headers node) ([]byte, error) {
	if headers.kind != '{' {
		return nil, headers.mustBe("an object")
	}
	before, _ := p.before.Headers()
	if p.flags != 0 {
		if err := p.restoreStoredForm(&headers, before); err != nil {
			return nil, err
		}
	} else if i := slices.IndexFunc(headers.items, isSummary); i >= 0 && len(before) == 0 {
		return nil, fmt.Errorf("%q needs exact_properties; keep that field, or delete this header too", headers.items[i].name)
	}
	if len(before) == 0 && headers.member("x-death").isSet() {
		before = deathTypes
	}
	return appendTable(dst, headers.items, before, 1)
}

// isSummary reports whether a header only shows the fields of another protocol.
func isSummary(header node) bool {
	return header.kind == '{' && lossless.IsSummaryName(header.name)
}

// deathTypes types x-death in a line without exact_properties. Brokers and clients rely on these types.
var deathTypes = amqp.Table{"x-death": []any{amqp.Table{"count": int64(0), "time": amqp.Timestamp(0)}}}.Raw()

// restoreStoredForm replaces the readable summaries of another protocol's headers by those headers. If the user has deleted a summary, the
// message becomes one of AMQP 0-9-1. The broker applies edits of the other headers to the stored form.
func (p *properties) restoreStoredForm(headers *node, before amqp.RawTable) error {
	name, hidden := xnative.Name, func(key []byte) bool { return string(key) == xnative.Name }
	if p.flags&segment.FlagAMQP1 != 0 {
		name, hidden = sections.ShownAs, sections.IsHeader
	}
	switch summary := headers.member(name); {
	case !summary.isSet() && p.hadSummary():
		p.flags = 0
		return nil
	case summary.isSet() && !p.isUnedited(summary):
		return fmt.Errorf("%q cannot be edited; edit the other properties and headers, or delete it whole", name)
	}
	headers.items = slices.DeleteFunc(slices.Clone(headers.items), func(n node) bool { return string(n.name) == name || hidden(n.name) })
	for fields := before.Scan(); fields.Next(); {
		if key := fields.Key(); hidden(key) && (string(key) != sections.HeaderFraming || uint64(len(p.body.data)) == p.before.BodySize) {
			headers.items = append(headers.items, node{name: key})
		}
	}
	return nil
}

func (p *properties) hadSummary() bool {
	if p.flags&segment.FlagAMQP1 != 0 {
		return len(sections.Show(&p.before)) > 0
	}
	return p.body.field != "payload" // a download hides x-native
}

func (p *properties) isUnedited(summary *node) bool {
	if p.flags&segment.FlagAMQP1 != 0 {
		shown := amqp.Value{Type: 'F', Data: sections.Show(&p.before).Raw()}
		now, err := appendValue(nil, summary, shown, 0)
		return err == nil && bytes.Equal(now, lossless.AppendValue(nil, shown))
	}
	printed, _ := render.PropertiesJSON(&segment.Publish{Header: p.before.Raw}, p.flags, false) // after an error nothing matches
	shown, _ := parseAll(printed)
	return summary.same(shown.member("headers").member(xnative.Name))
}
