package tools

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/archive"
)

// incoming reads the messages that a broker sends: answers to basic.get, and deliveries to consumers whose tags are the names
// of their queues.
type incoming struct {
	conn      *client.Conn
	vhost     string
	cancelled int  // consumers that get nothing any more
	ended     int  // consumers that the broker has cancelled
	closed    bool // the broker has closed the channel, and answers nothing on it
}

// next returns the next message with its delivery tag, or nil when the broker says something else: that a queue is empty, or
// that a consumer is cancelled. If it is not to wait, it also returns nil when no message has begun to come.
//
// Once a message has begun to come, the connection's timeout is [client.CallTimeout].
func (in *incoming) next(wait bool) (*archive.Message, uint64, error) {
	var message *archive.Message
	tag, missing := uint64(0), uint64(0)
	for {
		f, ok, err := in.conn.Next()
		if err != nil {
			return nil, 0, err
		}
		if !ok {
			if message == nil && !wait {
				return nil, 0, nil
			}
			if err := in.conn.Fill(); err != nil {
				if message != nil { // not to be taken for a broker that has nothing to say
					err = fmt.Errorf("in the middle of a message: %v", err)
				}
				return nil, 0, err
			}
			continue
		}
		switch {
		case f.Type == amqp.FrameMethod:
			if message, tag, err = in.begin(f); message == nil || err != nil {
				return nil, 0, err
			}
			in.conn.SetTimeout(client.CallTimeout)
		case message == nil:
		case f.Type == amqp.FrameHeader:
			header, err := amqp.ParseHeader(f.Payload)
			if err != nil {
				return nil, 0, err
			}
			message.Header = append([]byte(nil), f.Payload...)
			if missing = header.BodySize; missing == 0 {
				return message, tag, nil
			}
		case f.Type == amqp.FrameBody:
			if uint64(len(f.Payload)) > missing {
				return nil, 0, errors.New("a body is longer than the size in its header")
			}
			message.Body = append(message.Body, f.Payload...)
			if missing -= uint64(len(f.Payload)); missing == 0 {
				return message, tag, nil
			}
		}
	}
}

// begin takes a method: nil is one that no message follows.
func (in *incoming) begin(f amqp.Frame) (*archive.Message, uint64, error) {
	switch amqp.PeekMethod(f.Payload) {
	case amqp.BasicGetOkID:
		var got amqp.BasicGetOk
		if err := got.Decode(f.Payload); err != nil {
			return nil, 0, err
		}
		exchange, key := got.Keys.Split()
		return &archive.Message{VHost: in.vhost, Exchange: string(exchange), Key: string(key)}, got.DeliveryTag, nil
	case amqp.BasicDeliverID:
		var got amqp.BasicDeliver
		if err := got.Decode(f.Payload); err != nil {
			return nil, 0, err
		}
		exchange, key := got.Keys.Split()
		return &archive.Message{
			VHost: in.vhost, Exchange: string(exchange), Key: string(key), Queues: []string{string(got.ConsumerTag)},
		}, got.DeliveryTag, nil
	case amqp.BasicCancelOkID:
		in.cancelled++
	case amqp.BasicCancelID: // a queue was deleted, or browsed to its end; the others go on
		in.ended++
		return nil, 0, nil
	}
	err := client.CloseOf(f)
	in.closed = in.closed || err != nil
	return nil, 0, err
}
