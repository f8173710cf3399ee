// Package mqtt implements the state machines of MQTT connections and sessions. It turns packets into calls to package broker,
// and the results into packets. It does not access files or make decisions about queues. Package frontend does the I/O.
//
// A topic is a routing key of one topic exchange, a session has a queue, and a subscription is a binding of that queue.
// Packet identifiers that must survive a restart are client state (see package state). So AMQP and MQTT clients see each
// other's messages, and the usual queue tools work on stored MQTT messages.
//
// # Sessions
//
// [Server] tracks all sessions, including offline ones. A session is owned by its connection, or by the server if it has none.
// A new connection with the same client identifier closes the old one, waits for it, and takes over the session. One
// server timer publishes the delayed wills of offline sessions and expires them. lifecycle.go says how a session follows
// the imports, deletions and undos of its queue. late_will.go says when a will is too old to be retained.
// sensor.go has what the session of an MQTT-SN client adds. overlap.go says how a message is sent once for each matching subscription.
//
// # Clusters
//
// Each term has a Server of its own, which loads the sessions in a goroutine (load.go). term.go says what the end of a term does to
// connections and wills.
//
// # Memory
//
// Whatever a client can make grow counts towards the memory of its virtual host: sessions and retained messages in limits.go, a
// connection's buffers in buffers.go. Retained messages are found while they are sent; see backlog.go and owed.go.
//
// # Goroutines
//
// Each connection has a reader, initially the caller of [Server.Serve], which owns its state unless noted otherwise. The
// reader exits when the client has been silent for a while, and one goroutine waits for all such parked connections (see
// parking.go). A writer goroutine exists only while the outbox has something to send.
//
// # Exactly once
//
// A QoS 2 message is logged with its packet identifier, and PUBREC follows the sync, so a duplicate is recognized after any
// crash. PUBREL deletes the identifier, and PUBCOMP follows that sync, because the client may then reuse the identifier.
// Towards a subscriber, PUBREL follows the sync of the ack and of the identifier that waits for PUBCOMP. Identifiers are
// derived from LSNs, so a resent message keeps its identifier across any crash.
package mqtt
