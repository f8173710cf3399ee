// Package stomp speaks STOMP 1.0 to 1.2, with RabbitMQ's destinations, headers and error texts.
//
//	stomp.Serve(front, cfg, conn)
//
// It makes the same calls to the broker as a channel of AMQP 0-9-1, and gives messages an ordinary content header, so nothing in the log is
// specific to STOMP. The receipt for a SEND is its confirm. Receipts keep the order of their frames.
//
// A connection has the reader and the writer of package frontend, and one session.
package stomp
