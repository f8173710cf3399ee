// Package amqp1 serves AMQP 1.0 on the port of AMQP 0-9-1. It holds the state machines of connections, sessions and links. Package node
// says what an address means, package message converts messages, and internal/wire/amqp1 is the codec.
//
// A session is one broker.Session. A link on which the client receives is one queue.Consumer, whose tag is the link's handle.
//
// # Goroutines
//
// A connection has a reader and a writer. The reader owns all state unless a field says otherwise. It stages publishes and settlements,
// and flushes them once for each read, or before a frame that must see their effects.
//
// The writer owns the outgoing half of each session (send.go): only there is it known how many frames a message takes, and so what is left
// of the client's window. Flow frames state those counts, so the reader has the writer encode them. When a window is closed, the writer
// copies the session's deliveries aside and stalls the session in the broker. Other sessions go on.
//
// The log's syncer turns confirms into dispositions (confirm.go). Other goroutines ask the reader to end a link or a session (requests.go).
//
// # Errors
//
// A fault ends the smallest scope that contains it (A1-ERR-30): a message is rejected, link.fail detaches, and session.fail ends. An
// error that a handler returns closes the connection.
//
// # Design notes
//
//   - The front end keeps nothing for each unsettled delivery. Delivery ids follow the broker's tags, and ids.go records where they differ.
//   - Settlements in a transaction stay in its list until the discharge. So a session needs only one set of reservations in the broker,
//     however many transactions it has.
//   - An alarm withdraws credit instead of stopping the reader, so that the connection's consumers can still settle (alarm.go).
package amqp1
