package render

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// TimeFormat is how times are shown: RFC 3339 with milliseconds, the precision of the log.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// object appends a JSON object's fields in the order in which they are given.
type object struct {
	buffer []byte
	fields int
}

func (o *object) open() { o.buffer, o.fields = append(o.buffer, '{'), 0 }

func (o *object) close() { o.buffer = append(o.buffer, '}') }

// key begins a field. The name must need no escapes.
func (o *object) key(name string) {
	if o.fields > 0 {
		o.buffer = append(o.buffer, ',')
	}
	o.fields++
	o.buffer = append(append(append(o.buffer, '"'), name...), '"', ':')
}

func (o *object) number(name string, n uint64) {
	o.key(name)
	o.buffer = strconv.AppendUint(o.buffer, n, 10)
}

func (o *object) text(name, value string) {
	o.key(name)
	o.buffer = appendString(o.buffer, value)
}

func (o *object) bytes(name string, value []byte) {
	o.key(name)
	o.buffer = appendBytes(o.buffer, value)
}

func (o *object) flag(name string) {
	o.key(name)
	o.buffer = append(o.buffer, "true"...)
}

func (o *object) time(name string, t time.Time) {
	o.key(name)
	o.buffer = appendTime(o.buffer, t)
}

func appendBase64(dst, data []byte) []byte {
	dst = append(dst, '"')
	dst = base64.StdEncoding.AppendEncode(dst, data)
	return append(dst, '"')
}

// Text is a value of a field table as people see it: JSON with nothing that a terminal would obey.
func Text(value any) string { return string(appendValue(nil, value)) }

// appendValue appends a value of a field table.
func appendValue(dst []byte, value any) []byte {
	if n, ok := amqp.Int(value); ok {
		return strconv.AppendInt(dst, n, 10)
	}
	switch v := value.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case float32:
		return appendFloat(dst, float64(v), 32)
	case float64:
		return appendFloat(dst, v, 64)
	case amqp.Decimal:
		return appendDecimal(dst, v)
	case amqp.Timestamp:
		return append(append(append(dst, '"'), timestampText(v)...), '"')
	case string:
		return appendString(dst, v)
	case []byte:
		return append(appendBase64(append(dst, `{"base64":`...), v), '}')
	case amqp.Table:
		return appendTable(dst, v)
	case []any:
		dst = append(dst, '[')
		for i, element := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendValue(dst, element)
		}
		return append(dst, ']')
	}
	return append(dst, "null"...)
}

func appendTable(dst []byte, t amqp.Table) []byte {
	dst = append(dst, '{')
	for i, key := range slices.Sorted(maps.Keys(t)) {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(appendText(dst, []byte(key)), ':')
		dst = appendValue(dst, t[key])
	}
	return append(dst, '}')
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(strconv.AppendFloat(append(dst, '"'), f, 'g', -1, bits), '"')
	}
	start := len(dst)
	if dst = strconv.AppendFloat(dst, f, 'g', -1, bits); !bytes.ContainsAny(dst[start:], ".e") {
		dst = append(dst, ".0"...) // not an integer
	}
	return dst
}

// appendDecimal writes Value divided by ten to the power of Scale, exactly.
func appendDecimal(dst []byte, d amqp.Decimal) []byte {
	digits := strconv.FormatUint(uint64(d.Value), 10)
	if d.Scale == 0 {
		return append(dst, digits...)
	}
	if missing := int(d.Scale) + 1 - len(digits); missing > 0 {
		digits = string(bytes.Repeat([]byte{'0'}, missing)) + digits
	}
	point := len(digits) - int(d.Scale)
	return append(append(append(dst, digits[:point]...), '.'), digits[point:]...)
}

// timestampText returns t in TimeFormat, or in seconds if it is after the year 9999.
func timestampText(t amqp.Timestamp) string {
	if const9999 := amqp.Timestamp(253402300799); t > const9999 {
		return strconv.FormatUint(uint64(t), 10)
	}
	return t.Time().Format(TimeFormat)
}

func (r *Renderer) json(e *Entry) {
	o := &object{buffer: r.buffer}
	o.open()
	record := e.Record
	o.number("lsn", uint64(record.LSN()))
	if len(r.timeText) == 0 || !e.Time.Equal(r.time) {
		r.time, r.timeText = e.Time, appendTime(r.timeText[:0], e.Time)
	}
	o.key("time")
	o.buffer = append(o.buffer, r.timeText...)
	o.text("kind", e.kind(record.Kind().String()))
	if id := record.VHost(); id != 0 {
		o.text("vhost", r.vhostName(id))
	}
	if e.VHostDeleted {
		o.flag("vhost_deleted")
	}
	if e.Bookkeeping != "" {
		o.text("subject", e.Bookkeeping)
	} else if err := r.fields(o, e); err != nil {
		o.text("error", err.Error())
		o.key("payload_base64")
		o.buffer = appendBase64(o.buffer, maskedPayload(record))
	}
	o.close()
	r.buffer = append(o.buffer, '\n')
}

// fields appends the fields that depend on the record's kind. After an error it has appended nothing.
func (r *Renderer) fields(o *object, e *Entry) error {
	switch record := e.Record; record.Kind() {
	case segment.KindPublish:
		return r.publishFields(o, e)
	case segment.KindSettle:
		s, err := record.Settle()
		if err != nil {
			return err
		}
		r.queueFields(o, s.Queue)
		o.text("reason", s.Reason.String())
		if s.Reason.Removes() && s.Mark != 0 {
			o.text("cause", s.Cause().String())
		}
		o.key("ranges")
		o.buffer = append(o.buffer, '[')
		span, first := uint64(0), true
		for at := range s.Ranges() {
			if !first {
				o.buffer = append(o.buffer, ',')
			}
			first = false
			o.buffer = strconv.AppendUint(append(o.buffer, '['), uint64(at.From), 10)
			o.buffer = append(strconv.AppendUint(append(o.buffer, ','), uint64(at.To), 10), ']')
			span += uint64(at.To-at.From) + 1
		}
		o.buffer = append(o.buffer, ']')
		o.number("span", span)
		if s.Consumer != 0 {
			o.number("consumer", uint64(s.Consumer))
		}
		if s.Successor != 0 {
			o.number("successor", uint64(s.Successor))
		}
		if s.Reason == segment.SettleWait {
			waitFields(o, history.WaitOf(record, &s))
		}
	case segment.KindRestore:
		restore, err := record.Restore()
		if err != nil {
			return err
		}
		r.queueFields(o, restore.Queue)
		o.number("messages", uint64(restore.Messages.Len()))
		o.number("from", uint64(restore.Messages.Span().From))
		o.number("to", uint64(restore.Messages.Span().To))
	case segment.KindHorizon:
		h, err := record.Horizon()
		if err != nil {
			return err
		}
		r.queueFields(o, h.Queue)
		o.number("to", uint64(h.LSN))
	case segment.KindTopology, segment.KindConsumer, segment.KindStart, segment.KindMembers:
		change, err := decodeChange(record.Payload())
		if err != nil {
			return err
		}
		o.key("change")
		o.buffer = appendTable(o.buffer, change)
	case segment.KindTopologySnapshot:
		entries, err := decodeCatalogue(record.Payload())
		if err != nil {
			return err
		}
		o.key("entries")
		o.buffer = appendValue(o.buffer, entries)
	case segment.KindPublishers:
		return o.publishers(record)
	case segment.KindErasure:
		listed, err := record.Erasure()
		if err != nil {
			return err
		}
		records := make([]any, len(listed))
		for i, e := range listed {
			records[i] = int64(e.LSN)
		}
		o.key("records")
		o.buffer = appendValue(o.buffer, records)
	case segment.KindRouteSet:
		id, err := record.RouteSetID()
		if err != nil {
			return err
		}
		queues, err := record.AppendRouteSet(nil)
		if err != nil {
			return err
		}
		o.number("set", id)
		r.queuesField(o, queues)
	}
	return nil
}

func waitFields(o *object, w history.Wait) {
	o.text("wait", string(w.What))
	if !w.Until.IsZero() {
		o.time("due", w.Until)
	}
	if w.Retries > 0 {
		o.number("retries", uint64(w.Retries))
	}
}

func (r *Renderer) queueFields(o *object, id segment.QueueID) {
	o.text("queue", r.queueName(id))
	o.number("queue_id", uint64(id))
}

func (r *Renderer) queuesField(o *object, queues []segment.QueueID) {
	o.key("queues")
	o.buffer = append(o.buffer, '[')
	for i, id := range queues {
		if i > 0 {
			o.buffer = append(o.buffer, ',')
		}
		o.buffer = appendString(o.buffer, r.queueName(id))
	}
	o.buffer = append(o.buffer, ']')
}

func (r *Renderer) publishFields(o *object, e *Entry) error {
	if e.Branch {
		return r.branchFields(o, e)
	}
	p, err := e.Record.Publish()
	if err != nil {
		return err
	}
	if err := r.messageFields(o, &p, e.Record.Flags(), e.Queues); err != nil {
		return err
	}
	o.importFields(e, &p)
	return nil
}

// messageFields appends a published or held message.
func (r *Renderer) messageFields(o *object, p *segment.Publish, flags segment.Flags, queues []segment.QueueID) error {
	var err error
	if r.properties, err = appendProperties(r.properties[:0], p.Header, flags, false); err != nil {
		return err
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	o.bytes("exchange", exchange)
	o.bytes("routing_key", key)
	r.queuesField(o, queues)
	if offset := OffsetOf(p); offset != nil {
		o.number("offset", *offset)
	}
	if flags&segment.FlagTransient != 0 {
		o.flag("transient")
	}
	if flags&segment.FlagDeadLettered != 0 {
		o.flag("dead_lettered")
	}
	if flags&segment.FlagUnroutable != 0 {
		o.flag("unroutable")
	}
	if flags&segment.FlagAMQP1 != 0 {
		o.text("protocol", "amqp-1.0")
	}
	if due := p.Due(); due != 0 {
		o.time("due", time.UnixMilli(due))
	}
	o.key("properties")
	o.buffer = append(o.buffer, r.properties...)
	o.number("size", uint64(len(p.Body)))
	b := r.body(p, flags)
	if b.from != "" {
		o.text("decoded_from", b.from)
	}
	if b.section != "" {
		o.text("body_section", b.section)
	}
	if b.json {
		o.key("json")
		var line bytes.Buffer
		if json.Compact(&line, b.data) == nil { // it is valid
			o.buffer = append(o.buffer, withoutControls(line.Bytes())...)
		}
	} else {
		o.body(b.data)
	}
	if b.note != "" {
		o.text("body_note", b.note)
	}
	if kept := lossless.Numbers(b.data); kept != "" {
		o.text("exact_numbers", kept)
	}
	return nil
}

// body appends data as text if it is UTF-8, and otherwise as base64.
func (o *object) body(data []byte) {
	before := *o
	o.key("body")
	if text, ok := appendQuoted(o.buffer, data, true); ok {
		o.buffer = text
		return
	}
	*o = before
	o.key("body_base64")
	o.buffer = appendBase64(o.buffer, data)
}

// decodeChange decodes a change of the topology, and hides its secrets.
func decodeChange(payload []byte) (amqp.Table, error) {
	change, err := amqp.RawTable(payload).Decode()
	if err == nil {
		for _, packed := range []string{"removed", schema.Definition, schema.Routine, schema.Command, pins.Field} { // only an undo or a compaction can use these
			delete(change, packed)
		}
		if encoded, ok := change[cold.Field].(string); ok && change["op"] == schema.NoteCold {
			change[cold.Field] = describeCold(encoded)
		}
		for _, secret := range schema.SecretFields {
			if _, ok := change[secret]; ok {
				change[secret] = "hidden"
			}
		}
	}
	return change, err
}

func decodeCatalogue(payload []byte) ([]any, error) {
	entries := []any{}
	for raw, err := range history.Entries(payload) {
		if err != nil {
			return nil, err
		}
		entry, err := decodeChange(raw)
		if err != nil {
			return nil, err
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

func (o *object) publishers(record segment.Record) error {
	all, err := record.Publishers()
	var list []any
	for _, p := range all {
		var ranges []any
		for _, r := range p.Records {
			ranges = append(ranges, []any{int64(r.From), int64(r.To)})
		}
		list = append(list, amqp.Table{"user": p.User, "connection": p.Connection, "peer": p.Peer, "ranges": ranges})
	}
	o.key("publishers")
	o.buffer = appendValue(o.buffer, list)
	return err
}
