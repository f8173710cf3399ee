package render

import (
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// body is a message's body as it is shown: see [bodies.Body].
type body struct {
	data                []byte
	json                bool
	note, section, from string
}

// body returns a message's body as it is shown. JSON shows a value of AMQP 1.0 even without decoding, because no reader could use its bytes.
func (r *Renderer) body(p *segment.Publish, flags segment.Flags) body {
	if !r.cfg.Decode && (r.cfg.Format != JSON || flags&segment.FlagAMQP1 == 0) {
		return body{data: p.Body}
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return body{data: p.Body, note: "not decoded: " + err.Error()}
	}
	if !r.cfg.Decode {
		if value, ok := sections.BodyOf(&header, p.Body); ok {
			return body{data: value.Data, json: value.JSON, section: value.Section}
		}
		return body{data: p.Body}
	}
	b := r.decoder.Decode(&header, p.Body)
	if r.cfg.Format == Hex || r.cfg.Format == Raw && !r.cfg.Terminal && !b.FromBinary { // these are about bytes
		if b.Note != b.Unread {
			b.Note = ""
		}
		return body{data: b.Unpacked, note: b.Note}
	}
	return body{data: b.Data, json: b.IsJSON(), note: b.Note, section: b.Section, from: b.From}
}
