package selection

import (
	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message/msgfield"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// decodedBody decodes the body of the current message when a test first reads it. So a message that other tests reject is neither decoded
// nor counted.
type decodedBody struct {
	decoder   bodies.Decoder
	undecoded api.Undecoded
	evaluator selector.Evaluator[decodedMessage]

	lsn          segment.LSN
	header, data []byte
	done         bool
}

func (b *decodedBody) begin(lsn segment.LSN, p *segment.Publish) {
	b.lsn, b.header, b.data, b.done = lsn, p.Header, p.Body, false
}

func (b *decodedBody) bytes() []byte {
	if b.done {
		return b.data
	}
	b.done = true
	if header, err := amqp.ParseHeader(b.header); err == nil {
		body := b.decoder.Selectable(&header, b.data)
		if body.Failed {
			b.undecoded.Count(uint64(b.lsn), body.Note)
		}
		b.data = body.Data
	}
	return b.data
}

// decodedMessage gives a selector the decoded body.
type decodedMessage struct {
	msgfield.Message
	body *decodedBody
}

func (m decodedMessage) Body() []byte { return m.body.bytes() }

// bodyOf returns the body of the current message as the tests see it.
func (f *Filter) bodyOf(p *segment.Publish) []byte {
	if f.decoded == nil {
		return p.Body
	}
	return f.decoded.bytes()
}

// CountUndecoded counts a body that the caller needed for a test of its own. Decoding must be on.
func (f *Filter) CountUndecoded(lsn segment.LSN, reason string) {
	f.decoded.undecoded.Count(uint64(lsn), reason)
}

// Undecoded counts the bodies that a test needed, but that could not be decoded. The test saw them raw.
func (f *Filter) Undecoded() api.Undecoded {
	if f == nil || f.decoded == nil {
		return api.Undecoded{}
	}
	return f.decoded.undecoded
}
