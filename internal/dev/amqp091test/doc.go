// Package amqp091test is a scripted AMQP 0-9-1 client for tests and rigs. It sends what the caller says, valid or not, and never
// answers a frame by itself. Use a stock client unless the test needs control over frames.
//
//	c := amqp091test.New(socket, timeout)
//	err := c.Write(amqp091test.Handshake(amqp091test.Plain("guest", "guest", nil), tuneOk, "/"))
//	err = c.Write(amqp091test.Methods(1, &amqp.ChannelOpen{}))
//	err = c.Await(amqp.ChannelOpenOkID)
//
// A Conn reads only while its caller waits, so a test can play a client that has stopped reading. [Conn.ReadAhead] starts the package's
// only goroutine. The package imports only the codec, so the front end's own tests can use it.
package amqp091test
