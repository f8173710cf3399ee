package amqp010

import (
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Classify implements [frontend.Classifier].
func (c *conn) Classify(input []byte) (channel uint16, class frontend.FrameClass, size int) {
	f, size, _ := wire.ParseFrame(input, c.assembler.MaxFrameSize) // the assembler reports the error
	switch {
	case size == 0:
	case f.Type > wire.SegmentCommand || f.Flags&wire.FirstFrame == 0:
		class = frontend.Content
	case f.Type == wire.SegmentCommand:
		class = c.classOf(f) | frontend.Numbered
	default:
		class = c.classOf(f)
	}
	return f.Channel, class, size
}

// classOf classifies the first frame of a control or a command.
func (c *conn) classOf(f wire.Frame) frontend.FrameClass {
	const last = wire.LastFrame | wire.LastSegment
	a := wire.Assembly{Type: f.Type, Method: f.Payload}
	switch a.Code() {
	case wire.CodeConnectionHeartbeat:
		return frontend.Heartbeat
	case wire.CodeConnectionClose:
		return frontend.Last
	case wire.CodeExecutionSync, wire.CodeSessionFlush, wire.CodeSessionKnownCompleted:
		return frontend.Content
	case wire.CodeMessageAccept, wire.CodeMessageRelease, wire.CodeMessageReject, wire.CodeMessageFlow, wire.CodeSessionCompleted:
		if f.Flags&last == last && c.assembler.Pending() == 0 { // it must not interrupt an assembly
			return frontend.Settlement
		}
	}
	if !a.IsTransfer() && len(f.Payload) >= 2 { // a frame that is too short to tell may begin a transfer
		return frontend.Command
	}
	m, _, _ := a.Decode()
	if t, ok := m.(*wire.MessageTransfer); ok && t.Destination == router.TransactionExchange {
		return frontend.Content // a decision takes no space
	}
	return frontend.Publish
}

// executedEarly counts a command that has overtaken postponed transfers. A command's id is its position, so an execution.sync takes
// its place among them. If the client waits for the command, it is also completed out of order.
func (s *session) executedEarly(wanted bool) error {
	c, p := s.conn, &s.completion
	id := p.next + uint32(c.KeepPlace(s.Number, s.framer.Append(nil, &wire.ExecutionSync{})))
	if !wanted {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.send(s.Number, &wire.SessionCompleted{Commands: p.setLocked().Add(id)})
	return nil
}
