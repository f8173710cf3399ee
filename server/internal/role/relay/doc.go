// Package relay passes the clients of a node that does not lead on to the leader.
//
// The node that accepts a client terminates TLS, WebSocket and the PROXY protocol, and describes the client in a [Client]. The leader
// trusts that description, so it reads one only from a connection that another node has authenticated, and it never relays such a
// connection again.
//
// # AMQP and MQTT
//
// The clients of a node share one connection to each leading node, so they need no port, handshake or file descriptor there. Each has a
// yamux stream with its own flow control, so a slow client holds up no other. The window shrinks as more streams have unread bytes, which
// bounds the memory of blocked clients: see window.go. The leader calls [Host.ServeShared]. Each end runs yamux's goroutines and two for
// notices.
//
// [Relay.Connect] sends a preamble: the length of the description in four bytes,
// and the description as JSON. The leader reads it with [ReadPreamble], and calls [Welcome] when its broker takes the client. Until
// then no byte of the client is read, so after a failure the caller may try another leader. [Link.Copy] then copies bytes both ways. It
// holds one read at most in each direction, so back-pressure reaches the sender.
//
// With several raft groups the caller has read the start of the handshake in order to choose the leader, and gives it to [Link.Prepend].
//
// # Stopping
//
// [Relay.Drain] tells the leaders that this node stops. They wait for the jobs of its clients, and close each client in its own
// protocol. A leader does not count that as the client's failure, nor the loss of the shared connection.
//
// # Silence
//
// A link outlasts 15 s in which its node knows no leader, and ends when another is known. A leader closes the shared connection of a node
// that has answered nothing for a minute, although its kernel does.
//
// # HTTP
//
// Requests share connections, so [Relay.Forward] puts the description into a header of each request. The leader calls [Unwrap].
package relay
