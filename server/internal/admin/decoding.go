package admin

import (
	"cmp"
	"sync"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
)

const (
	// maxDecoded is the [bodies.Decoder.Limit] within the broker. The log commands have their own process, and a higher limit.
	maxDecoded = 1 << 20
	// sentSchemasCost estimates the memory of the largest schemas that a request can bring.
	sentSchemasCost = 8 << 20
)

// A decoder can take many times maxDecoded, so all requests of the process share two, one body at a time.
var (
	decoderTurns = make(chan struct{}, 2)
	decoders     = sync.Pool{New: func() any { return &bodies.Matcher{Decoder: bodies.Decoder{Limit: maxDecoded}} }}
)

// withDecoder lends a decoder to use, which must not wait for the client.
func withDecoder(formats *bodies.Formats, use func(*bodies.Matcher)) {
	decoderTurns <- struct{}{}
	d := decoders.Get().(*bodies.Matcher)
	defer func() {
		d.Formats, d.IncludeUnread = nil, false
		d.Begin(nil, nil)
		decoders.Put(d)
		<-decoderTurns
	}()
	d.Formats = formats
	use(d)
}

// formats reads decode_as and schema_data from a query or a body. It returns nil if decoding is off.
func (r *request) formats(field func(name string) string) (_ *bodies.Formats, err error) {
	var schemas *bodies.Schemas
	as, sent := field("decode_as"), field("schema_data")
	switch {
	case sent != "":
		if err := r.memory.reserve(sentSchemasCost); err != nil {
			return nil, err
		}
		withDecoder(nil, func(*bodies.Matcher) { schemas, err = bodies.UnpackSchemas(sent) })
		if err != nil {
			return nil, badRequest("schema_data: " + err.Error())
		}
	case as == "":
		return nil, nil
	default:
		if schemas, err = r.api.Schemas.Schemas(); err != nil {
			r.api.Logger.Warn("schema file skipped", "error", err)
		}
	}
	formats, err := bodies.NewFormats(cmp.Or(as, bodies.Auto), schemas)
	if err != nil {
		return nil, badRequest("decode_as: " + err.Error())
	}
	return formats, nil
}

// decodedPayload returns nil if decoding has nothing to add. formats may be nil. A negative truncate keeps the whole text.
func decodedPayload(formats *bodies.Formats, h *amqp.Header, stored []byte, truncate int64) (p *api.DecodedPayload) {
	withDecoder(formats, func(d *bodies.Matcher) {
		b := d.Decode(h, stored)
		if b.From == "" && b.Note == "" {
			return
		}
		p = &api.DecodedPayload{From: b.From, Note: b.Note}
		if truncate < 0 {
			truncate = int64(len(b.Data))
		}
		if text, isText := previewOf(b.Data, int(truncate)); isText && b.From != "" {
			p.Text, p.Truncated = new(string(text)), len(text) < len(b.Data)
		}
	})
	return p
}

// match applies the scan's filter. work is the number of bytes that decoding counts as.
func (s *queueScan) match(record segment.Record, now int64) (key triage.Key, chosen bool, work int) {
	if !s.filter.ReadsBodies() {
		key, chosen = s.filter.Match(record, now, nil)
		return key, chosen, 0
	}
	withDecoder(s.formats, func(m *bodies.Matcher) {
		m.IncludeUnread = s.includeUndecoded
		key, chosen = s.filter.Match(record, now, m)
		if reason := m.Unread(); reason != "" {
			s.line.Undecoded.Count(uint64(record.LSN()), reason)
		}
		work = m.Work()
	})
	return key, chosen, work
}
