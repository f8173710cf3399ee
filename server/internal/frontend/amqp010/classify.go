package amqp010

import (
	wire "github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Classify implements [frontend.Classifier]. A session numbers its commands as they arrive, so only other sessions overtake a transfer.
func (c *conn) Classify(input []byte) (channel uint16, class frontend.FrameClass, size int) {
	f, size, _ := wire.ParseFrame(input, c.assembler.MaxFrameSize) // the assembler reports the error
	a := wire.Assembly{Type: f.Type, Method: f.Payload}
	switch {
	case size == 0:
	case f.Type > wire.SegmentCommand || f.Flags&wire.FirstFrame == 0:
		class = frontend.Content
	case a.Code() == wire.CodeConnectionHeartbeat:
		class = frontend.Heartbeat
	case a.Code() == wire.CodeConnectionClose:
		class = frontend.Last
	case a.IsTransfer() || len(f.Payload) < 2: // a frame that is too short to tell may begin one
		m, _, _ := a.Decode()
		if t, ok := m.(*wire.MessageTransfer); !ok || t.Destination != router.TransactionExchange {
			class = frontend.Publish
		}
	}
	return f.Channel, class, size
}
