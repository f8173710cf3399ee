package admin

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// absentIfEmpty are the properties whose empty value in a request means none, because it is not a valid value.
const absentIfEmpty = amqp.PropertyExpiration | amqp.PropertyUserID | amqp.PropertyDeliveryMode | amqp.PropertyHeaders

// textProperties returns the properties that are strings, by their names in the API.
func textProperties(p *amqp.Properties) map[string]*string {
	return map[string]*string{
		"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding, "correlation_id": &p.CorrelationID, "reply_to": &p.ReplyTo,
		"expiration": &p.Expiration, "message_id": &p.MessageID, "type": &p.Type, "user_id": &p.UserID, "app_id": &p.AppID, "cluster_id": &p.ClusterID,
	}
}

func (b *body) property(name string) amqp.Property {
	p := message.PropertyNamed(name)
	if p == 0 {
		b.fail(badRequest(fmt.Sprintf("%.100q is not a message property", name)))
	}
	return p
}

// properties parses message properties.
func (b *body) properties() (p amqp.Properties) {
	b.setProperties(&p)
	return p
}

// setProperties sets the properties that the body names, and leaves the others.
func (b *body) setProperties(p *amqp.Properties) {
	of, texts := b.nested("properties"), textProperties(p)
	for name := range of.fields {
		property := of.property(name)
		if p.Present &^= property; of.has(name) {
			p.Present |= property &^ absentIfEmpty
		}
		switch property {
		case 0: // unknown
		case amqp.PropertyHeaders:
			p.Headers = of.table(name)
		case amqp.PropertyDeliveryMode:
			p.DeliveryMode = of.octet(name)
		case amqp.PropertyPriority:
			p.Priority = of.octet(name)
		case amqp.PropertyTimestamp:
			p.Timestamp = amqp.Timestamp(of.number(name, 0))
		default:
			if *texts[name] = of.text(name); len(*texts[name]) > 255 {
				of.wrong(name, "a string of up to 255 bytes")
			}
		}
	}
	b.fail(of.fault)
}

func (b *body) octet(name string) uint8 {
	n := b.number(name, 0)
	if n < 0 || n > 255 {
		b.wrong(name, "a number from 0 to 255")
	}
	return uint8(n)
}

// propertiesObject returns the properties that are present, empty ones too.
func propertiesObject(p *amqp.Properties) object {
	o := object{"delivery_mode": p.DeliveryMode, "priority": p.Priority, "timestamp": uint64(p.Timestamp)}
	for name, text := range textProperties(p) {
		o[name] = exactText(*text)
	}
	maps.DeleteFunc(o, func(name string, _ any) bool { return p.Present&message.PropertyNamed(name) == 0 })
	if p.Headers != nil {
		o["headers"] = exact(p.Headers)
	}
	return o
}

// exact is like [plain] for the value of a header, but loses no byte or digit. A whole float gets a fraction, so that it is published as a
// float again.
func exact(v any) any {
	switch v := v.(type) {
	case amqp.Table:
		o := make(object, len(v))
		for name, value := range v {
			o[exactText(name)] = exact(value)
		}
		return o
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = exact(v[i])
		}
		return list
	case []byte:
		return exactText(string(v))
	case string:
		return exactText(v)
	case amqp.Decimal:
		digits := fmt.Sprintf("%0*d", int(v.Scale)+1, v.Value)
		point := len(digits) - int(v.Scale)
		return json.Number(strings.TrimSuffix(digits[:point]+"."+digits[point:], "."))
	case float32:
		return exact(float64(v))
	case float64:
		if text, err := json.Marshal(v); err == nil && !bytes.ContainsAny(text, ".e") {
			return json.Number(text) + ".0"
		}
	}
	return plain(v)
}

// exactText returns text that JSON can hold.
func exactText(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	return "Not UTF-8, base64 is: " + base64.StdEncoding.EncodeToString([]byte(text))
}
