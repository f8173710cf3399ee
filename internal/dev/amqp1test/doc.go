// Package amqp1test is a scripted AMQP 1.0 client for tests. It sends what the test says, valid or not, and waits for what the test expects.
//
//	c := amqp1test.Connect(t, nc, amqp1test.Options{}) // SASL and open
//	c.DeclareQueue("q", nil)
//	s := c.Begin()
//	s.Sender("/queues/q").Publish(amqp1test.Data("hello")) // waits for accepted
//	r := s.Receiver("/queues/q")
//	r.Credit(10)
//	r.Receive().Accept()
//	c.Close()
//
// A method fails the test if its answer does not come: after a timeout, or as soon as the broker ends the link, session or connection that
// it waits on. [Conn.Try] returns such a failure as an error instead. The client also fails the test if the broker exceeds its credit,
// window or frame size. It never answers a detach, end or close by itself.
//
// A Conn with its sessions and links belongs to one goroutine at a time, and handles frames only while that goroutine waits. Another
// goroutine buffers the input until the socket closes, so the broker is not held up unless the test calls [Conn.StopReading].
//
// The tests in frontend/protocoltest use this client, and cite the rules of docs/spec/conformance-amqp-1-0.md. TestT01… to TestT80… are
// the basic cases; the 73rd kills a process, and is in internal/e2e. -broker.amqp and -broker.http run those of AMQP 1.0 on another
// broker, where they leave virtual hosts and users behind. TestRandomFrames plays random and damaged frames, from the seed -random.first,
// and checks that no message is lost and nothing leaks.
package amqp1test
