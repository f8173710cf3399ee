// Package node gives AMQP 1.0's addresses their meaning. It resolves the source or target of a link to a queue or an exchange, creates
// the queues that an address implies (named, temporary and subscriptions), and serves the management node. It knows no frames, sessions
// or credit, and moves no messages.
//
//	client, err := node.New(b).Connect(connection, node.Config{}, containerID, false)
//	target, err := client.OpenTarget(attach, detach)
//	route, err := target.Route(&sections) // for each message
//
// The package has no goroutines. Only a connection's reader calls its [Client], after it has flushed. Errors for clients are *amqp1.Error
// or *refusal.Error, which [Condition] converts.
//
// # What is stored
//
// Only ordinary queues and bindings. A durable subscription is a durable queue. All other subscriptions and temporary queues are
// transient, so a restart or a new leader deletes them like any transient queue. Temporary topics, container ids and the number of a
// subscription's links are kept in the [Registry], which lasts as long as the connections do.
package node
