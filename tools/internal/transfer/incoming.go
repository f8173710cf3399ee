package transfer

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
)

// incoming reads the messages that a broker sends: answers to basic.get, and deliveries to consumers.
type incoming struct {
	conn      *client.Conn
	cancelled int  // consumers whose cancellation the broker has confirmed
	ended     int  // consumers that the broker has cancelled
	empty     bool // basic.get has found no message
	closed    bool // the broker has closed the channel, and answers nothing on it
}

// next reads the next message into m. It reports false when the broker says something else: that a queue is empty, or that a consumer
// is cancelled.
//
// Once a message has begun to come, the connection's read timeout is [client.CallTimeout].
func (in *incoming) next(m *forward.Message) (bool, error) {
	var assembler forward.Assembler
	for {
		f, ok, err := in.conn.Next()
		if err != nil {
			return false, err
		}
		if !ok {
			if assembler.Begun() {
				in.conn.SetReadTimeout(client.CallTimeout)
			}
			if err := in.conn.Fill(); err != nil && assembler.Begun() { // not wrapped, so that it does not look like an idle timeout
				return false, fmt.Errorf("in the middle of a message: %v", err)
			} else if err != nil {
				return false, err
			}
			continue
		}
		if complete, err := assembler.Add(f, m); complete || err != nil {
			return complete, err
		}
		if f.Type == amqp.FrameMethod && !assembler.Begun() {
			return false, in.other(f)
		}
	}
}

// other handles a method without content.
func (in *incoming) other(f amqp.Frame) error {
	switch amqp.PeekMethod(f.Payload) {
	case amqp.BasicGetEmptyID:
		in.empty = true
	case amqp.BasicCancelOkID:
		in.cancelled++
	case amqp.BasicCancelID: // a queue was deleted, or browsed to its end; the others go on
		in.ended++
		return nil
	}
	err := client.CloseOf(f)
	in.closed = in.closed || err != nil
	return err
}

// archived returns a message of a queue in the form of archives. The two share their header and body.
func archived(m *forward.Message, vhost, queue string) *archive.Message {
	exchange, key := m.Keys.Split()
	return &archive.Message{VHost: vhost, Exchange: string(exchange), Key: string(key), Queues: []string{queue}, Header: m.Header, Body: m.Body}
}
