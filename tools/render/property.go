package render

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
)

// PropertiesJSON returns the properties of a publish record as the JSON format shows them. With asDelivered it omits the headers that
// consumers do not get.
func PropertiesJSON(p *segment.Publish, flags segment.Flags, asDelivered bool) ([]byte, error) {
	return appendProperties(nil, p.Header, flags, asDelivered)
}

func appendProperties(dst, raw []byte, flags segment.Flags, asDelivered bool) ([]byte, error) {
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil, err
	}
	o := object{buffer: dst}
	o.open()
	for _, p := range &message.NamedProperties {
		switch {
		case !header.Has(p.Bit):
		case p.Bit == amqp.PropertyHeaders:
			if err := o.headers(&header, flags, asDelivered); err != nil {
				return nil, err
			}
		default:
			o.key(p.Name)
			o.buffer = appendProperty(o.buffer, &header, p.Bit)
		}
	}
	o.close()
	return o.buffer, nil
}

// appendProperty appends the value of any property but the headers.
func appendProperty(dst []byte, header *amqp.Header, p amqp.Property) []byte {
	switch p {
	case amqp.PropertyDeliveryMode:
		return appendValue(dst, header.DeliveryMode)
	case amqp.PropertyPriority:
		return appendValue(dst, header.Priority)
	case amqp.PropertyTimestamp:
		t, _ := header.Timestamp()
		return appendValue(dst, t)
	}
	return appendBytes(dst, header.Shortstr(p))
}

func (o *object) headers(header *amqp.Header, flags segment.Flags, asDelivered bool) (err error) {
	if flags&(segment.FlagAMQP1|segment.FlagNative|segment.FlagBlindCopies) == 0 {
		table, _ := header.Headers()
		o.key("headers")
		o.buffer, err = appendRawTable(o.buffer, table)
		return err
	}
	headers, err := decodeHeaders(*header, flags)
	if headers == nil {
		return err
	}
	if asDelivered && flags&segment.FlagBlindCopies != 0 {
		delete(headers, "BCC")
	}
	if asDelivered && flags&segment.FlagNative != 0 {
		delete(headers, xnative.Name)
	}
	o.key("headers")
	o.buffer = appendTable(o.buffer, headers)
	return nil
}

// appendRawTable is like appendTable, but builds no map and copies no text.
func appendRawTable(dst []byte, table amqp.RawTable) ([]byte, error) {
	type field struct {
		key, text []byte
		isText    bool
		value     any // unless it is text
	}
	fields := make([]field, 0, 8)
	s := table.Scan()
	for s.Next() {
		f := field{key: s.Key()}
		if f.text, f.isText = s.Value().Longstr(); !f.isText {
			var err error
			if f.value, err = s.Value().Decode(); err != nil {
				return nil, err
			}
		}
		fields = append(fields, f)
	}
	slices.SortStableFunc(fields, func(a, b field) int { return bytes.Compare(a.key, b.key) })
	dst = append(dst, '{')
	for i, f := range fields {
		more := i+1 < len(fields)
		if more && bytes.Equal(f.key, fields[i+1].key) { // the last one counts
			continue
		}
		dst = append(appendText(dst, f.key), ':')
		if f.isText {
			dst = appendBytes(dst, f.text)
		} else {
			dst = appendValue(dst, f.value)
		}
		if more {
			dst = append(dst, ',')
		}
	}
	return append(dst, '}'), s.Err()
}

// decodeHeaders returns a message's headers, or nil if it has none to show. It turns the packed fields of other protocols
// (docs/spec/format.md) into tables.
func decodeHeaders(header amqp.Header, flags segment.Flags) (amqp.Table, error) {
	table, ok := header.Headers()
	if !ok {
		return nil, nil
	}
	headers, err := table.Decode()
	if err != nil {
		return nil, err
	}
	if flags&segment.FlagAMQP1 != 0 {
		sections.Replace(headers, &header)
		if len(headers) == 0 {
			return nil, nil
		}
	}
	packed, _ := headers[xnative.Name].(string)
	switch _, data, _ := xnative.Split([]byte(packed)); {
	case flags&segment.FlagNative == 0 || len(data) == 0:
	case xnative.IsAMQP010(data):
		headers[xnative.Name] = native010(data[1:])
	default:
		headers[xnative.Name] = nativeMQTT(data)
	}
	return headers, nil
}

func nativeMQTT(data []byte) amqp.Table {
	bits, topic := data[0], 1
	shown := amqp.Table{"protocol": "mqtt", "qos": int32(bits & 3), "retain": bits&4 != 0}
	if bits&16 != 0 {
		topic += 8
	}
	if bits&8 != 0 && topic < len(data) && topic+int(data[topic]) < len(data) {
		shown["topic"] = string(data[topic+1:][:data[topic]])
	}
	return shown
}

// native010 shows the properties of AMQP 0-10 that the content header lacks.
func native010(segment []byte) amqp.Table {
	shown := amqp.Table{"protocol": "amqp-0-10"}
	var h amqp010.Header
	if h.Decode(segment) != nil {
		return shown
	}
	for name, n := range map[string]amqp010.Optional[uint64]{"timestamp": h.Delivery.Timestamp, "expiration": h.Delivery.Expiration} {
		if n.Set {
			shown[name] = int64(n.Value)
		}
	}
	for name, text := range map[string][]byte{
		"correlation_id": h.Message.CorrelationID, "app_id": h.Message.AppID, "reply_to_exchange": h.Message.ReplyTo.Value.Exchange,
	} {
		if len(text) > 0 {
			shown[name] = string(text)
		}
	}
	return shown
}
