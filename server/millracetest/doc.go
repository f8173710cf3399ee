// Package millracetest runs a broker inside a Go test.
//
//	func TestOrders(t *testing.T) {
//		broker := millracetest.Start(t)
//		conn, err := amqp.Dial(broker.URL)
//		...
//	}
//
// Each broker has its own ports and data folder, so tests can run in parallel. Its goroutines end when it is closed. It reads no
// configuration from the environment, handles no signals and changes no setting of the process. It has no memory alarm, which would count the
// test's own memory.
//
// The API routes that read the log are not available, because they run the millrace executable. Run 'millrace log' on [Broker.Data] instead.
package millracetest
