// Package amqp010 serves AMQP 0-10 on the port of AMQP 0-9-1. It holds the state machines of connections, sessions and subscriptions.
// Package entity executes the exchange and queue classes, package message converts messages, and internal/wire/amqp010 is the codec.
//
// A session is one broker.Session. A subscription is one queue.Consumer that uses credit, and whose tag is the destination.
//
//	amqp010.Serve(cfg, conn) // once the protocol header has asked for 0-10
//
// # Goroutines
//
// A connection has a reader and a writer. The reader owns all state unless a field says otherwise. It stages transfers and settlements,
// and flushes them once for each read, or before a command that must see their effects.
//
// Commands carry no ids: both sides count them. Only the writer knows which deliveries could be read from the log, so it counts the
// server's commands, and notes in ledgers what their ids stand for (send.go). The log's syncer turns confirms into completions
// (completion.go). Other goroutines ask the reader to end a session (requests.go).
//
// # Errors
//
// A command that fails ends its session with an exception; the commands before it take effect and are completed. Input that cannot be
// decoded, and a fault of the broker, close the connection.
//
// # Design notes
//
//   - Commands are completed in order, so the completed set is one range.
//   - The queue knows only credit that is used up. Window mode adds credit again when the client completes a transfer (flow.go).
//   - A publisher has no credit that could be withdrawn. During an alarm its connection is not read, as in AMQP 0-9-1.
package amqp010
