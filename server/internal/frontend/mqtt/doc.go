// Package mqtt says what a client of MQTT may do now: it is the state machine of its connections and sessions. It turns packets into
// calls of package broker and what the broker says into packets. It knows no files and decides nothing about queues.
//
// A topic is a routing key of one topic exchange, a session has a queue, a subscription is a binding of that queue, and a packet
// identifier that must outlive the broker is client state (see package state). So an AMQP program and an MQTT client see each
// other's messages, and what was stored is found by the tools for any queue.
//
// # Sessions
//
// [Server] knows them all, those of clients that are away too. A session belongs to its connection as long as there is one, and to
// the server otherwise. Who comes with the same client identifier ends the connection before, waits for it, and takes the session
// over. What has to happen to a session whose client is away, a will or its end, is done by one timer of the server.
//
// # Goroutines
//
// Each connection has one, at first the caller of [Server.Serve], which reads and owns all state of the connection that says nothing
// else. When the client has been silent for a while it ends, and one goroutine waits for all such connections (see resting.go).
// Another one writes, and exists only while there is something to write.
//
// # Exactly once
//
// A message of QoS 2 comes to the log together with its packet identifier, and PUBREC follows the sync: so a repetition is known as
// one after any crash. PUBREL takes the identifier away, and PUBCOMP follows that sync, for the identifier may be used again behind
// it. To a subscriber, PUBREL follows the sync of the settlement and of the identifier that waits for PUBCOMP. Identifiers are made of
// record numbers: a message that is sent again has the one that it had, whatever has crashed meanwhile.
package mqtt
