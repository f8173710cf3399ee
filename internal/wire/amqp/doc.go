// Package amqp encodes and decodes AMQP 0-9-1 with RabbitMQ's extensions: frames, methods, field tables, content headers,
// reply codes and errors, for both clients and servers.
//
// It handles syntax only. The caller tracks which frame is expected, which limits were negotiated and what a method does.
// The package does no I/O, starts no goroutines and keeps no state. Its values are not safe for concurrent use.
//
// Encoders append to the caller's slice and cannot fail. Decoders check every length against the input before using it,
// and return an *Error with RabbitMQ's text. A result that borrows from the input says so in its comment, and is valid
// until the caller overwrites the input.
//
// Parse frames in place in a read buffer:
//
//	for {
//		frame, n, err := amqp.ParseFrame(buf, frameMax)
//		if err != nil || n == 0 {
//			return buf, err // n == 0: read more, until buf has amqp.FrameSize(buf) bytes
//		}
//		buf = buf[n:]
//		if frame.Type == amqp.FrameMethod && amqp.PeekMethod(frame.Payload) == amqp.BasicAckID {
//			err = ack.Decode(frame.Payload) // no allocation
//		}
//		…
//	}
//
// Append frames to a write buffer:
//
//	start := len(out)
//	out = amqp.BeginFrame(out, amqp.FrameMethod, channel)
//	out = amqp.AppendDeliver(out, tag, deliveryTag, redelivered, publish.Keys)
//	out = amqp.EndFrame(out, start)
//	out = amqp.AppendContent(out, channel, header, body, frameMax)
//
// Data that is stored or sent with every message stays in wire format: exchange and routing key as Keys, the content
// header as Header.Raw, and tables as RawTable.
package amqp
