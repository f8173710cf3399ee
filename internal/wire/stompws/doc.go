// Package stompws carries STOMP over a WebSocket. It starts no goroutines.
//
//	conn := stompws.New(ctx, socket, below)
//
// Input is a stream of bytes, in messages of either type. Each frame of the output is one message, because many clients rely on that. It
// is text if it is valid UTF-8, since a browser closes the socket after any other text. A large frame is passed on as it comes: see
// [stompwire.MarkText].
package stompws
