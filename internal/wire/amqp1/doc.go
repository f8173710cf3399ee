// Package amqp1 encodes and decodes AMQP 1.0: types, frames, performatives and the sections of a message. It keeps no state and knows no
// semantics.
//
// A [Value] is one encoded value, which is read in place without allocating. [Value.Decode] and [Append] convert between values and Go
// types, for data that is not on the path of every message.
//
//	frame, n, err := amqp1.ParseFrame(input, maxSize) // n is 0 until the frame is complete
//	performative, payload, err := amqp1.Decode(frame.Body)
//	output = amqp1.AppendFrame(output, channel, &amqp1.Detach{Handle: 1, Closed: true})
//
// Transfers and dispositions can also be decoded into a struct of the caller's. Byte slices and Values in results borrow from the input.
// Errors are of type *[Error], with the condition that the standard gives the fault.
//
// No memory is allocated for a length or count until it has been compared with the input. Values nest at most [MaxDepth] deep.
package amqp1
