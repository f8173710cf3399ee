// Package reception learns a client's virtual host, so that a cluster with several raft groups can choose the client's broker.
//
// AMQP names the virtual host only after the login. So [Desk.Receive] runs the protocol's own front end without a broker, up to the frame
// that names it, and checks the login against the node's copy of the directory. For MQTT it only reads CONNECT. The result has the
// client's bytes so far. The broker's front end reads those first, checks the login itself, and leaves out the replies that the client has.
//
//	if arrival := desk.Receive(control, settings, conn); arrival != nil {
//		// serve arrival here, or send arrival.Input and then the rest to another node
//	}
//
// A desk answers a malformed AMQP handshake itself. It leaves the refusal of a login or a virtual host to a broker, which has the events
// and the counters. It neither chooses that broker nor reaches it; package role does.
//
// Receive runs on the connection's goroutine. For AMQP it starts a writer, which has ended when it returns.
package reception
