// Package amqp010test is a small AMQP 0-10 client for tests. It sends what the test says, valid or not, and returns failures as errors, so
// it also serves tests that kill the broker.
//
//	c, err := amqp010test.Dial(address, amqp010test.Options{})
//	s, err := c.Attach("work")
//	err = s.Run(&amqp010.QueueDeclare{Queue: "q"})
//	err = s.Publish(amqp010test.Persistent("", "q", "hello")) // waits for the completion
//	err = s.Subscribe("q", "mine", 10)
//	d, err := s.Receive()
//	err = s.Accept(d.ID)
//	err = c.Close()
//
// A method that waits fails after a timeout, or as soon as its session or connection ends. The error is then an
// *[amqp010.ExecutionException], a *[DetachError], a *[CloseError] or the socket's. The client answers a detach and a close by itself, but
// completes the broker's transfers only when the test says so.
//
// A Conn with its sessions belongs to one goroutine at a time, and handles input only while that goroutine waits. Another goroutine
// buffers the input until the socket closes, so the broker is never held up.
package amqp010test
