// Package frontend reads, writes, throttles and closes client connections. Each protocol is a package below it that
// keeps its own state machine and calls this one. Package frontend imports no codec.
//
// A protocol embeds a [Conn] in its connection and implements [Handler]:
//
//	c.Open(cfg, nc, c)
//	err := c.Handshake(timeout) // PROXY header, TLS, identity
//	n, err := c.Read(buffer)    // in a loop, with Login and Connect, then Throttle for each read
//	c.Close()                   // or Linger, or Reset
//
// AMQP, STOMP and the stream protocol share that loop, and the closing handshake: each embeds an [AMQPConn] and implements
// [Protocol]. Alarms stay with the protocol, because AMQP 1.0 keeps reading during one. MQTT has its own loop, which parks idle connections.
//
// # Goroutines
//
// Only [Writer.Start] starts one. One goroutine at a time is a connection's reader: it owns the Conn and does all the
// waiting. Other goroutines reach it through [Conn.Wake] and [Conn.Interrupt]. One goroutine at a time writes, through
// an [Output]. [Writer] adds an outbox and a write loop to that. MQTT has its own outbox, because packet identifiers
// decide its order and an idle device must not cost a goroutine.
//
// # TLS
//
// A connection from [AddTLS] works like a plain one: a read returns all the input that has arrived, a flush sends its
// records together, and a publisher may send a small delivery itself. WebSocket, with or without TLS, does none of this.
//
// # Other nodes
//
// A node that does not lead learns a client's [Origin] with [Identify], and passes its bytes on through two [Stream]s. The
// leader opens a Conn on a [Relayed] connection.
//
// With several raft groups, the node that accepts a client first runs the handshake without a broker: see [Reception] and [Arrival].
//
// # Back-pressure
//
// The broker slows a publisher down by not reading, so the client waits in TCP. The reader waits while light
// publishers have priority ([Conn.Throttle]), for a rate limit ([Conn.KeepRate]), for an alarm ([Conn.AwaitAlarms]),
// and for room in the log ([Conn.AwaitRoom]). Deliveries to a client that does not read stop at the broker's limit for
// a connection.
//
// # Adding a protocol
//
// Add a package below this one. Its connection embeds [Conn], implements [Handler] and broker.Sink, and sends through [Writer] with its own
// [Encoder]. Add its ports to server/listener.go and its call to role/term.go, and name it in role/relay and role/member_clients.go. Add it
// to TestEveryProtocol and to package permtest, and give it a smoke test. Its tests that start a server belong in package protocoltest.
package frontend
