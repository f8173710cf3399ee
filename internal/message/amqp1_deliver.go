package message

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// Delivered is what a delivery adds to a stored message.
type Delivered struct {
	Count    uint32 // deliveries that have failed
	First    bool   // the queue has not handed the message out before
	Quorum   bool   // the counts also appear as annotations
	Acquired int64  // earlier deliveries, failed or not
	Retries  uint8

	Offset    uint64 // in a stream
	HasOffset bool
	// OmitNested leaves out the headers that would become x-opt-headers, as RabbitMQ does. Some stream clients cannot decode them.
	OmitNested bool

	// Time is that of the record, or 0. It gives the milliseconds of a dead letter's last death.
	Time int64
	// Annotations are those that consumers have added in outcomes: see [OutcomeAnnotations].
	Annotations wire.Value
}

// Encode converts a stored message of any protocol to AMQP 1.0. The message consists of head, same and tail. head is appended to dst. same
// is body, or nil if head contains it. tail borrows from header.
func (a *AMQP1) Encode(dst []byte, keys amqp.Keys, header, body []byte, flags segment.Flags, d *Delivered) (head, same, tail []byte, err error) {
	h, err := amqp.ParseHeader(header)
	if err != nil {
		return dst, nil, nil, err
	}
	table, _ := h.Headers()
	var s sections.Stored
	var encoded bool // the body consists of sections
	if flags&segment.FlagAMQP1 != 0 {
		if len(table) > 0 {
			s = sections.In(table)
		}
		encoded = !s.HasFraming && h.Has(amqp.PropertyType) && string(h.Shortstr(amqp.PropertyType)) == sections.EncodedBody
	} else {
		s, encoded = a.sectionsOf(keys, &h, body, flags)
		if d.OmitNested && bytes.Contains(s.Annotations, []byte(annotationHeaders)) {
			s.Annotations = withoutKeys(s.Annotations, func(name []byte) bool { return string(name) == annotationHeaders })
		}
	}

	first := wire.Header{
		Durable:       h.DeliveryMode == amqp.Persistent,
		Priority:      wire.Optional[uint8]{Value: h.Priority, Set: h.Has(amqp.PropertyPriority)},
		FirstAcquirer: d.First && flags&segment.FlagDeadLettered == 0,
		DeliveryCount: d.Count + uint32(d.Retries) + s.Failures, // each retry follows a rejection
	}
	if ms := ExpirationOf(&h); ms >= 0 {
		first.TTL = wire.Some(uint32(min(ms, math.MaxUint32)))
	}
	usual := flags&republished == 0 && len(d.Annotations) == 0 && !d.HasOffset && first.DeliveryCount == 0 && d.Acquired == 0 && d.Retries == 0
	if last := &a.delivered; usual && last.matches(&first, keys, s.Annotations) {
		dst = append(dst, last.encoded...)
	} else {
		start := len(dst)
		if dst = appendAnnotations(first.Append(dst), keys, table, &s, flags, d); usual {
			last.set(&first, keys, s.Annotations, dst[start:])
		}
	}
	if hasDied(&h, flags) {
		s.Properties = withoutPastExpiry(s.Properties)
	}
	dst = append(append(dst, s.Properties...), s.Application...)

	switch {
	case encoded:
	case !s.HasFraming:
		dst = appendDataHead(dst, len(body))
	default:
		dst, body = appendFramed(dst, s.Framing, body)
	}
	return dst, body, s.Footer, nil
}

// republished are the flags of a message that the broker has published again, and whose headers it may have edited.
const republished = segment.FlagDeadLettered | segment.FlagForwarded | segment.FlagMoved

// appendAnnotations appends the message annotations of a delivery: the message's own, and the broker's (A1-ANN-01 to A1-ANN-07).
func appendAnnotations(dst []byte, keys amqp.Keys, table amqp.RawTable, s *sections.Stored, flags segment.Flags, d *Delivered) []byte {
	w := beginMap(dst, wire.CodeMessageAnnotations)
	exchange, key := keys.Split()
	w.buf = appendText(w.symbol(annotationExchange), exchange, math.MaxUint8)
	w.buf = appendText(w.symbol(annotationRoutingKey), key, math.MaxUint8)
	own := s.Annotations
	if len(d.Annotations) > 0 {
		own = AddAnnotations(own, d.Annotations)
	}
	for it := own.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		if flags&republished == 0 || !w.addEdited(key, table) {
			w.add(key, value)
		}
	}
	if flags&segment.FlagDeadLettered != 0 {
		died := d.Time
		if flags&(segment.FlagMoved|segment.FlagForwarded) != 0 {
			died = 0
		}
		w.addDeaths(table, died)
	}
	if count := d.Count + s.Failures; d.Quorum && count > 0 { // A1-OUT-30
		w.buf = wire.AppendLong(w.symbol(headerDeliveryCount), int64(count))
	}
	if d.Quorum && d.Acquired > 0 {
		w.buf = wire.AppendLong(w.symbol(headerAcquiredCount), d.Acquired)
	}
	if d.Retries > 0 {
		w.buf = wire.AppendLong(w.symbol(headerRetryCount), int64(d.Retries))
	}
	if d.HasOffset {
		w.buf = wire.AppendLong(w.symbol(headerStreamOffset), int64(d.Offset))
	}
	return w.end()
}

// addEdited handles an annotation whose header the broker may have changed or removed when it published the message again. It reports false
// if the annotation is unchanged.
func (w *mapWriter) addEdited(key wire.Value, table amqp.RawTable) bool {
	switch name, _ := key.Text(); string(name) {
	case annotationCopies:
		_, found, _ := table.Lookup(HeaderCopies)
		return !found
	case headerDelay:
		value, _, _ := table.Lookup(headerDelay)
		if ms, _ := value.Int(); ms < 0 {
			w.buf = wire.AppendLong(w.symbol(headerDelay), ms)
			return true
		}
	}
	return false
}

// addDeaths adds the annotations of a dead letter. died is the time of its last death, or 0.
func (w *mapWriter) addDeaths(table amqp.RawTable, died int64) {
	for s := table.Scan(); s.Next(); {
		switch name := string(s.Key()); name {
		case "x-first-death-queue", "x-first-death-reason", "x-first-death-exchange",
			"x-last-death-queue", "x-last-death-reason", "x-last-death-exchange":
			w.buf = appendText(w.symbol(name), s.Value().Data, math.MaxUint8)
		case headerDeaths:
			decoded, _ := s.Value().Decode() // the broker has encoded it
			entries, _ := decoded.([]any)
			deaths := make(wire.Array, len(entries))
			for i := range entries {
				entry, _ := entries[i].(amqp.Table)
				deaths[i], died = deathOf(entry, died), 0
			}
			w.buf = wire.Append(w.symbol(annotationDeaths), deaths)
		}
	}
}

// deathOf converts an entry of x-death (A1-ANN-04). The entry has only the time of the first death; last is that of the last, or 0.
func deathOf(entry amqp.Table, last int64) wire.Map {
	text := func(value any) string {
		s, _ := value.(string)
		return strings.ToValidUTF8(s, "\uFFFD")
	}
	count, _ := amqp.Int(entry["count"])
	seconds, _ := entry["time"].(amqp.Timestamp)
	first := milliseconds(uint64(seconds))
	if last = max(last, first); count == 1 {
		first = last
	}
	stored, _ := entry["routing-keys"].([]any)
	keys := make(wire.Array, len(stored))
	for i := range stored {
		keys[i] = text(stored[i])
	}
	var death wire.Map
	add := func(key wire.Symbol, value any) { death = append(death, wire.Entry{Key: key, Value: value}) }
	if ttl, reason := parseExpiration(text(entry["original-expiration"])); reason == "" {
		add("ttl", uint32(min(ttl, math.MaxUint32)))
	}
	add("queue", text(entry["queue"]))
	add("reason", wire.Symbol(text(entry["reason"])))
	add("count", uint64(count))
	add("first-time", wire.Timestamp(first))
	add("last-time", wire.Timestamp(last))
	add("exchange", text(entry["exchange"]))
	add("routing-keys", keys)
	return death
}

// appendFramed appends the data sections of a body, and returns the last one's payload instead of appending it if it is the only one.
func appendFramed(dst, framing, body []byte) (_, same []byte) {
	for first := true; len(framing) > 0; first = false {
		n, size := dataHead(framing)
		if n == 0 || size > len(body) {
			break
		}
		if dst = append(dst, framing[:n]...); first && n == len(framing) {
			return dst, body
		}
		dst, framing, body = append(dst, body[:size]...), framing[n:], body[size:]
	}
	return dst, nil
}

// fitsBody reports whether framing describes data sections that have size bytes of payload.
func fitsBody(framing []byte, size int) bool {
	for len(framing) > 0 {
		n, payload := dataHead(framing)
		if n == 0 || payload > size {
			return false
		}
		framing, size = framing[n:], size-payload
	}
	return size == 0
}

// dataHead returns the length of the head of a data section at the start of framing, and the size of its payload. n is 0 if there is none.
func dataHead(framing []byte) (n, size int) {
	const described, binary8, binary32 = 0x00, 0xa0, 0xb0
	if framing[0] != described {
		return 0, 0
	}
	_, rest, err := wire.Split(framing[1:])
	if err != nil || len(rest) < 2 {
		return 0, 0
	}
	n = len(framing) - len(rest)
	switch code, _ := wire.Value(framing).Code(); {
	case code != wire.CodeData:
	case rest[0] == binary8:
		return n + 2, int(rest[1])
	case rest[0] == binary32 && len(rest) >= 5:
		return n + 5, int(min(binary.BigEndian.Uint32(rest[1:]), math.MaxInt32))
	}
	return 0, 0
}

// withoutPastExpiry returns a dead letter's properties without an absolute-expiry-time that has passed. JMS clients would not show the
// message to their application.
func withoutPastExpiry(section wire.Value) wire.Value {
	var p wire.Properties
	if len(section) == 0 || p.Decode(section) != nil {
		return section
	}
	if at, ok := p[wire.AbsoluteExpiryTime].Int(); !ok || at <= 0 || at > time.Now().Add(clockTolerance).UnixMilli() {
		return section
	}
	p[wire.AbsoluteExpiryTime] = nil
	return p.Append(nil)
}

// clockTolerance is how far the clocks of clients may be ahead of the broker's.
const clockTolerance = time.Minute
