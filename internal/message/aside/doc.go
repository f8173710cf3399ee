// Package aside is the convention for a message that the destination of a bridge or a move will never take. Its carrier copies it to an
// ordinary durable queue, and only then acknowledges the original. The package does no I/O and has no goroutines.
//
//	header, err := aside.Note{Cause: refusal.Error(), Queue: "orders", Key: key}.AppendTo(nil, header)
//	publish(aside.Queue("to-cloud"), header, body)
//
// Any publisher can write a note, so a retry follows it only with its own user's permission to publish.
package aside
